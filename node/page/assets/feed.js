// A worker that reads the overviews, so that the page need not parse and compare thousands of processes.
// It passes each on with only those processes whose chips change. null means that the agent is silent.

let shown = new Map(); // what each chip shows, by PID@home

// copyText returns what a chip says about the copy at home. The age has steps of 10 s, because each
// change of a chip costs a layout.
function copyText(p) {
  if (p.where === p.home || p.guest) return "";
  return p.copy?.exists ? `copy < ${10 * Math.floor(p.copy.age_seconds / 10 + 1)} s` : "no copy";
}

const source = new EventSource("events");
source.onerror = () => postMessage(null);
source.onmessage = ({ data }) => {
  const o = JSON.parse(data);
  const nodes = new Set(o.nodes.map((n) => n.name));
  const before = shown;
  shown = new Map();
  const processes = o.processes.filter((p) => {
    if (!nodes.has(p.where)) return false;
    p.id = `${p.pid}@${p.home}`;
    p.copyText = copyText(p);
    shown.set(p.id, JSON.stringify([p.copyText, p.where, p.moving_to, p.name, p.user, p.command]));
    return shown.get(p.id) !== before.get(p.id);
  });
  const gone = [...before.keys()].filter((id) => !shown.has(id));
  const away = o.processes.filter((p) => p.where !== p.home).length;
  postMessage({ ...o, processes, gone, away, total: o.processes.length, whole: data });
};
