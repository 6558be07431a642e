// Counts to 3 in a worker thread, and waits for the test after each of the first two steps.
const fs = require("fs/promises"), { once } = require("events"), { setTimeout } = require("timers/promises");
const { Worker, parentPort } = require("worker_threads");

async function main() {
  const worker = new Worker(__filename);
  for (const [mark, gate] of [["ready", "go"], ["counted", "end"], ["done", "."]]) {
    worker.postMessage(0);
    console.log(...await once(worker, "message"));
    await fs.writeFile(mark, "");
    while (await fs.access(gate).catch(() => true)) await setTimeout(20);
  }
  worker.terminate();
}

let count = 0;
parentPort ? parentPort.on("message", () => parentPort.postMessage(++count)) : main();
