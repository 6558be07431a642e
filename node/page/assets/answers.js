// Answers the page's three questions from an overview (api.Overview). It does not touch the document.
// A health is "good", "warn", "bad", or "" if there is nothing to judge.

import { clock, count, duration, isLoss, saving, size, some } from "./words.js";

const MOST_ROWS = 100; // in the list of jobs
const MOST_CHIPS = 40; // on the card of a node
const MOST_CARDS = 16; // with more nodes, no card has room for chips
const RANK = { bad: 2, warn: 1, good: 0, "": 0 };
const NODE_HEALTH = { alive: "good", suspect: "warn", "other-version": "warn", dead: "bad", expired: "bad" };
const CAUSES = {
  balancer: ["balancer", "The balancer expected it to finish sooner there."],
  command: ["by command", "A command asked for it."],
  "come-home": ["needs home", "It made a system call that works only at home."],
  owner: ["owner is back", "The owner of its host came back."],
  user: ["kept at home", "Its user keeps it at home."],
  watched: ["watched", "Another process polls its CPU time or memory in /proc."],
  lost: ["host failed", "Its host did not answer, so the process was killed."],
  shutdown: ["agent stopped", "An agent was stopped."],
  sleep: ["sleep", "A machine went to sleep."],
  battery: ["on battery", "Its host runs on battery."],
  hours: ["off hours", "Its host takes no guests at this hour."],
  takeover: ["takeover", "Its host was lost, so it continued at home from its copy."],
};

const idOf = (p) => `${p.pid}@${p.home}`;
const sum = (items, of) => items.reduce((total, item) => total + of(item), 0);
const worst = (items) => items.reduce((health, x) => (RANK[x.health] > RANK[health] ? x.health : health), "good");
const endangered = (jobs) => jobs.filter((j) => RANK[j.health]);
const byName = new Intl.Collator(undefined, { numeric: true }).compare;
const are = (n) => (n === 1 ? "is" : "are");

// safety says whether a process would survive the loss of its host: [health, in short, in full].
function safety(p, states) {
  const down = (node) => states.get(node) !== "alive" && (states.get(node) ?? "gone");
  if (p.where === p.home) return ["good", "at home", "It runs at home, and depends on no other node."];
  if (p.guest && down(p.home)) return ["bad", `home is ${down(p.home)}`, `It ends unless its home ${p.home} answers again.`];
  if (p.guest && !p.copy) return ["warn", "copy not known", `Its home ${p.home} does not answer.`];
  const trouble = down(p.where) || (p.silent_since_unix_ms && "silent");
  if (p.copy?.exists) {
    const age = duration(p.copy.age_seconds);
    if (trouble) return ["warn", `host ${trouble}, has copy`, `${p.where} does not answer. The process continues on ${p.home} from its copy, which is ${age} old.`];
    return ["good", `copy ${age} old`, `If ${p.where} is lost, the process continues on ${p.home} from its copy, which is ${age} old.`];
  }
  const until = p.returns_until_unix_ms ? ` by ${clock(p.returns_until_unix_ms)}` : "";
  if (trouble) return ["bad", `host ${trouble}, no copy`, `The process is lost unless ${p.where} answers${until}.`];
  return ["warn", "no copy", `If ${p.where} is lost, the process is lost too. ${p.copy?.why ?? ""}`];
}

function jobOf(p, states) {
  const [health, safe, why] = safety(p, states);
  return { id: idOf(p), name: p.name || p.command || p.user, mine: !p.hidden, health, safe, why, process: p };
}

// describeJob adds what only a visible job needs.
function describeJob({ process: p, ...job }) {
  const where = p.where + (p.moving_to && p.moving_to !== p.where ? ` → ${p.moving_to}` : "");
  const facts = {
    Command: p.hidden ? "(another user's)" : p.command,
    Container: p.container,
    Service: p.unit,
    User: p.user,
    "Runs on": where + (p.locked || p.pinned ? ", locked" : ""),
    Safety: job.why,
    Uses: `${duration(p.cpu_seconds)} of CPU time, ${size(p.rss_bytes)}, ${count(p.threads, "thread")}`,
    Moves: String(p.moves),
    More: `mosixctl explain ${job.id}`,
  };
  return { ...job, where, label: job.name + (p.container ? ` in ${p.container}` : ""), title: `Process ${job.id}`, facts };
}

function queueOf(q) {
  const name = `${q.name}@${q.node}`;
  const state = q.state === "moved" ? `moved to ${q.moved_to}` : q.state;
  const estimate = q.left_seconds ? duration(q.left_seconds) : "not known yet";
  const done = `${q.done} of ${q.total}`;
  const facts = {
    Command: q.command,
    User: q.user,
    State: state,
    Jobs: `${done} done, ${q.running} running, ${q.failed} failed`,
    More: `mosixctl jobs follow ${q.moved_as ?? q.name}, on ${q.moved_to ?? q.node}`,
  };
  return {
    id: `${q.user} ${name}`, label: `${name} ${q.command}`, title: `Queue ${name}`, facts,
    done, running: String(q.running), failed: String(q.failed), left: q.state === "running" ? estimate : state,
    health: q.failed || q.state === "interrupted" ? "warn" : "",
  };
}

// runningFirst orders queues. Among equals, the latest comes first.
const runningFirst = (a, b) => (b.state === "running") - (a.state === "running") || b.began_unix_ms - a.began_unix_ms;

function nodeOf(n, trend, gains, problems, jobs) {
  const alive = n.state === "alive";
  const cpus = trend?.cpus || n.cpus;
  // Gossip knows the loads of only some nodes of a large cluster. It serves for nodes whose trend is missing.
  const busy = trend?.busy_percent.at(-1) ?? (alive && n.mem_total_bytes ? Math.round(100 * n.load * n.speed) : null);
  const wishes = [n.self && "this node", n.blocked && "blocked", n.owner_present && "owner present", n.paused && "paused", n.off_hours && "off hours", n.on_battery && "on battery", n.asleep && "asleep", n.stay && "keeps its jobs"];
  const word = !alive ? n.state : n.unreachable ? "unreachable" : problems.length ? "warning" : "healthy";
  const down = !alive && n.state !== "other-version" && !n.mem_total_bytes && `${n.state} for ${duration(n.age_seconds)}`; // otherwise the age is that of its load
  const today = gains && [gains.today.borrowed_cpu_seconds && saving(gains.today.saved_seconds), gains.today.lent_cpu_seconds && `lent ${duration(gains.today.lent_cpu_seconds)} of CPU`].filter(Boolean).join(", ");
  const note = wishes.filter(Boolean).join(", ");
  const machine = [cpus && count(+cpus.toFixed(2), "CPU"), n.mem_total_bytes && `${size(n.mem_free_bytes)} free`].filter(Boolean).join(" · ");
  const risky = endangered(jobs);
  return {
    name: n.name, state: n.state, word, note, machine, today, cpus, busy,
    health: alive && (n.unreachable || problems.length) ? "warn" : NODE_HEALTH[n.state] ?? "",
    curve: trend?.busy_percent.length ? { step: trend.step_seconds, percent: trend.busy_percent } : null,
    blank: down || (alive ? "no curve" : n.state),
    jobs: jobs.length, risk: risky.length ? { health: worst(risky), jobs: risky.length } : null,
    title: `Node ${n.name}`,
    facts: { State: [down || word, note].filter(Boolean).join(", "), Problem: problems.join(" "), Address: n.address, Machine: machine, Busy: busy !== null && `${busy} %`,
      Jobs: `${jobs.length}${risky.length ? `, ${risky.length} at risk` : ""}`, Today: today },
  };
}

// clusterCurve returns the load of all processors whose nodes send a trend.
function clusterCurve(nodes) {
  const known = nodes.filter((n) => n.curve);
  if (!known.length) return null;
  const length = Math.max(...known.map((n) => n.curve.percent.length));
  const percent = Array.from({ length }, (_, i) => {
    const present = known.filter((n) => n.curve.percent.length >= length - i);
    return Math.round(sum(present, (n) => n.cpus * n.curve.percent.at(i - length)) / sum(present, (n) => n.cpus));
  });
  return { step: known[0].curve.step, percent };
}

function healthAnswer(nodes, problems) {
  const members = nodes.filter((n) => n.health);
  const named = (state) => nodes.filter((n) => n.state === state).map((n) => n.name);
  const troubles = ["dead", "expired", "suspect"].filter((s) => named(s).length).map((s) => `${some(named(s))} ${are(named(s).length)} ${s}`);
  const alive = nodes.filter((n) => n.state === "alive");
  const fine = members.length === 1 ? "The only node is healthy" : `All ${members.length} nodes are healthy`;
  return {
    health: worst([...members, { health: problems.length ? "warn" : "good" }]),
    verdict: troubles.join("; ") || (problems.length ? count(problems.length, "warning") : fine),
    detail: `${alive.length} of ${count(members.length, "node")} alive · ${count(+sum(alive, (n) => n.cpus).toFixed(2), "CPU")}`,
  };
}

function jobsAnswer(jobs, { moves, missing, root, queues }) {
  const lost = moves.filter((m) => m.cause === "lost").length;
  const mine = jobs.filter((j) => j.mine);
  const others = jobs.filter((j) => !j.mine);
  const risky = endangered(mine).length;
  const away = mine.filter((j) => j.process.where !== j.process.home);
  const all = `${root ? "" : "your "}${mine.length} jobs`;
  let verdict = root ? "No job is running" : "You have no jobs running";
  const running = (queues ?? []).filter((q) => q.state === "running").length; // their jobs may be too short for the list
  if (running) verdict = `${count(running, "queue")} ${are(running)} running`;
  if (mine.length === 1) verdict = `${root ? "The only" : "Your"} job is ${risky ? "at risk" : "safe"}`;
  if (mine.length > 1) verdict = risky ? `${risky} of ${all} ${are(risky)} at risk` : `All ${all} are safe`;
  const detail = [
    mine.length && `${mine.length - away.length} at home`,
    away.length && `${away.length} away on ${count(new Set(away.map((j) => j.process.where)).size, "node")}`,
    others.length && `other users: ${count(others.length, "job")}${endangered(others).length ? `, ${endangered(others).length} at risk` : ""}`,
    lost && `${count(lost, "job")} lost in the latest moves`,
    missing.length && `no answer from ${some(missing.map((m) => m.node))}`,
  ];
  return { health: mine.length ? worst(mine) : "", verdict, detail: detail.filter(Boolean).join(" · ") };
}

function gainsAnswer(gains, members) {
  const total = (period, key) => sum(gains, (g) => g[period][key]);
  const [today, week, all] = ["today", "week", "all"].map((period) => total(period, "saved_seconds"));
  const time = (key) => duration(total("today", key));
  return {
    health: isLoss(today) ? "warn" : "",
    verdict: `${saving(today)} today`.replace(/^./, (c) => c.toUpperCase()),
    detail: `${saving(week)} this week · ${saving(all)} in all${gains.length < members ? ` · from ${gains.length} of ${members} nodes` : ""}`,
    costs: [`Borrowed today: ${time("borrowed_cpu_seconds")} of CPU time.`, `Costs, already deducted: moves ${time("moves_seconds")}, calls ${time("calls_seconds")}, repeated work ${time("repeated_seconds")}.`],
  };
}

// outcome says what a move has brought: [health, text].
function outcome(m) {
  if (m.cause === "lost") return ["bad", "job lost"];
  if (m.result !== "moved") return [m.result === "failed" ? "warn" : "", m.result];
  if (m.cause === "takeover") return ["warn", `repeats ${duration(m.repeated_seconds ?? 0)}`];
  if (m.saved_seconds === undefined) return ["", m.to === m.home ? "came home" : "moved"];
  return [isLoss(m.saved_seconds) ? "warn" : "", saving(m.saved_seconds)];
}

function moveOf(m, name) {
  const [health, result] = outcome(m);
  const [cause, reason] = CAUSES[m.cause] ?? [m.cause, m.cause];
  const facts = {
    Reason: m.reason || reason,
    "System call": m.call,
    Result: `${m.result} at ${clock(m.ended_unix_ms)}`,
    Problem: m.error || m.refusals?.map((r) => r.why).join(" "),
    Gain: m.saved_seconds !== undefined && `The stay on ${m.to} has ${result}.`,
    Cost: m.result === "moved" && (m.cause === "takeover" ? `${result} of work` : `frozen for ${m.freeze_ms.toFixed(1)} ms, ${m.total_ms.toFixed(0)} ms in all, ${size(m.bytes)} sent`),
  };
  return { id: `${idOf(m)} ${m.to} ${m.ended_unix_ms}`, job: idOf(m), label: name ? `${name} ${m.pid}` : idOf(m), time: clock(m.ended_unix_ms), way: `${m.from} → ${m.to}`, cause, health, result, title: `${idOf(m)} from ${m.from} to ${m.to}`, facts };
}

// answers returns all that the page shows. The search narrows the lists, but not the verdicts.
export function answers(o, search) {
  const words = search.toLowerCase().split(/\s+/).filter(Boolean);
  const matches = (...texts) => words.every((word) => texts.some((text) => text?.toLowerCase().includes(word)));
  const states = new Map(o.nodes.map((n) => [n.name, n.state]));
  const jobs = o.processes.map((p) => jobOf(p, states)).sort((a, b) => b.mine - a.mine || RANK[b.health] - RANK[a.health]);
  const found = jobs.filter(({ id, process: p }) => matches(id, p.where, p.user, p.name, p.container, p.unit, p.command));
  const warnings = (o.warnings ?? []).filter((w) => w.what !== "other-cluster"); // two clusters may share a network
  const problems = [...warnings, ...o.missing.map((m) => ({ node: m.node, text: `The jobs of ${m.node} are missing: ${m.error}` }))];

  const per = (items, key) => {
    const groups = Map.groupBy(items ?? [], key);
    return (name) => groups.get(name) ?? [];
  };
  const [trends, gains, problemsOf] = [o.trends, o.gains, problems].map((items) => per(items, (x) => x.node));
  const [jobsOn, foundOn] = [jobs, found].map((items) => per(items, (j) => j.process.where));
  const nodes = o.nodes.map((n) => nodeOf(n, trends(n.name)[0], gains(n.name)[0], problemsOf(n.name).map((w) => w.text), jobsOn(n.name)));
  const shown = nodes.filter((n) => matches(n.name) || foundOn(n.name).length).sort((a, b) => byName(a.name, b.name));
  for (const n of shown) n.chips = shown.length > MOST_CARDS ? [] : foundOn(n.name).slice(0, MOST_CHIPS).map(describeJob);

  // The moves keep the name of a job that has ended. A move that failed for that reason has none.
  const names = new Map([...o.moves.filter((m) => m.name).map((m) => [idOf(m), m.name]), ...jobs.map((j) => [j.id, j.name])]);
  const foundIDs = new Set(found.map((j) => j.id));
  const moves = o.moves.toReversed().map((m) => moveOf(m, m.name ?? names.get(idOf(m))));
  return {
    health: healthAnswer(nodes, problems),
    safety: jobsAnswer(jobs, o),
    gains: gainsAnswer(o.gains ?? [], nodes.filter((n) => n.health).length),
    problems: problems.map((w) => w.text),
    limits: (o.limits ?? []).filter((l) => matches(l.node) || found.some((j) => j.process.home === l.node)).concat(o.widen ?? []).map((l) => l.text),
    curve: clusterCurve(nodes),
    nodes: shown,
    queues: (o.queues ?? []).filter((q) => matches(`${q.name}@${q.node}`, q.user, q.command)).sort(runningFirst).slice(0, MOST_ROWS).map(queueOf),
    jobs: found.slice(0, MOST_ROWS).map(describeJob),
    moreJobs: Math.max(found.length - MOST_ROWS, 0),
    moves: moves.filter((m) => foundIDs.has(m.job) || matches(m.job, m.label, m.way, m.cause, m.result)),
  };
}
