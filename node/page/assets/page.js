// Draws the overviews (api.Overview) that the agent sends. Text from the cluster enters the document
// only through textContent.

const HISTORY_SECONDS = 120; // also the width of the viewBox of curves and timeline
const MOST_FLIGHTS = 20; // animations for one update
const FEED = window.trustedTypes?.createPolicy("feed", { createScriptURL: () => "feed.js" }).createScriptURL("") ?? "feed.js";
const CAUSES = {
  balancer: "The balancer expected it to finish sooner there.",
  command: "A command asked for it.",
  "come-home": "It made a system call that works only at home.",
  owner: "The owner of its host came back.",
  lost: "Its host did not answer, so the process was killed.",
  shutdown: "An agent was stopped.",
  takeover: "Its host was lost, so it continued at home from its copy.",
};

const $ = (selector, root = document) => root.querySelector(selector);
const cards = new Map(); // by name of the node
const chips = new Map(); // by PID@home
const rows = new Map(); // by process and end of the move
const hues = new Map(); // by name of the node
let whole; // the last overview, as JSON
let highest = 0; // load in all curves, which have one scale
const clock = new Intl.DateTimeFormat(undefined, { timeStyle: "medium", hourCycle: "h23" });

const idOf = (p) => (p.id ??= `${p.pid}@${p.home}`);
const count = (n, one, many) => `${n} ${n === 1 ? one : many}`;
const size = (n) => (n >= 2 ** 30 ? `${(n / 2 ** 30).toFixed(1)} GiB` : `${(n / 2 ** 20).toFixed(1)} MiB`);
const fullLoad = (node) => 1 / (node.speed || 1); // one ready process for each processor
const repeated = (m) => m.cause === "takeover" && m.result === "moved" && `repeats ${(m.repeated_seconds ?? 0).toFixed(1)} s of work`;
const xOf = (ms, now) => (HISTORY_SECONDS - (now - ms) / 1000).toFixed(1);

// setText leaves equal text alone, because each change costs a new layout.
function setText(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

function paint(element, node) {
  if (!hues.has(node)) hues.set(node, (210 + 137.5 * hues.size) % 360); // the golden angle keeps neighbours apart
  element.style.setProperty("--hue", hues.get(node));
}

function make(tag, properties) {
  return Object.assign(document.createElement(tag), properties);
}

// sync gives views one entry for each item, and returns these entries in the order of items.
function sync(views, items, keyOf, create) {
  const round = Symbol();
  const out = [];
  for (const item of items) {
    const key = keyOf(item);
    let view = views.get(key);
    if (!view) views.set(key, (view = create(item, key)));
    if (view.round !== round) out.push(view);
    view.item = item;
    view.round = round;
  }
  views.forEach((view, key) => {
    if (view.round === round) return;
    view.element.remove();
    views.delete(key);
  });
  return out;
}

// arrange moves only elements that are out of order, so the others keep the focus.
function arrange(parent, views) {
  let next = parent.firstChild;
  for (const { element } of views) {
    if (element === next) next = next.nextSibling;
    else parent.insertBefore(element, next);
  }
}

function createCard(node) {
  const element = $("#card").content.firstElementChild.cloneNode(true);
  element.dataset.node = $("h3", element).textContent = node.name;
  paint(element, node.name);
  const card = { element, list: $(".processes", element), loads: [], onScreen: false };
  screen.observe(element);
  return card;
}

// Figures and curves are drawn only for cards on the screen.
const screen = new IntersectionObserver((changes) => {
  for (const { target, isIntersecting } of changes) {
    const card = cards.get(target.dataset.node);
    if (card && (card.onScreen = isIntersecting)) drawCard(card);
  }
});

function drawCard({ element, loads, item: n }) {
  const state = [n.self && "this node", n.state !== "alive" && n.state, n.blocked && "blocked", n.owner_present && "owner present", n.stay && "processes stay", n.cannot_protect && "cannot protect"];
  element.classList.toggle("down", n.state !== "alive");
  setText($(".state", element), state.filter(Boolean).join(", "));
  setText($(".figures", element), n.mem_total_bytes ? `load ${n.load.toFixed(2)} · ${count(n.cpus, "CPU", "CPUs")} · ${size(n.mem_free_bytes)} free` : "load not known");
  const now = loads.at(-1).ms;
  const top = 1.15 * highest;
  const yOf = (load) => (30 - (30 * load) / top).toFixed(1);
  const points = loads.map((l) => `${xOf(l.ms, now)},${yOf(l.load)}`).join(" ");
  $("polygon", element).setAttribute("points", `${xOf(loads[0].ms, now)},30 ${points} ${HISTORY_SECONDS},30`);
  $("path", element).setAttribute("d", `M0 ${yOf(fullLoad(n))}H${HISTORY_SECONDS}`);
}

function drawNodes(nodes, now) {
  const all = sync(cards, nodes, (n) => n.name, createCard);
  arrange($("#nodes"), all);
  highest = 0;
  for (const { loads, item: n } of all) {
    loads.push({ ms: now, load: n.load });
    while (xOf(loads[0].ms, now) < 0) loads.shift();
    highest = Math.max(highest, fullLoad(n), ...loads.map((l) => l.load));
  }
  all.filter((card) => card.onScreen || card.loads.length === 1).forEach(drawCard);
}

function createChip(p, key) {
  const element = make("button", { className: "process", tabIndex: -1, onclick: () => showProcess(JSON.parse(whole).processes.find((p) => idOf(p) === key)) });
  element.dataset.process = key;
  paint(element, p.home);
  return { element };
}

// placeOf returns the position of a chip. For a card outside of the screen, it avoids a layout of the card's content.
const placeOf = (chip) => (chip.card.onScreen ? chip : chip.card).element.getBoundingClientRect();

// departures returns the chips that will visibly change their card, with their present positions.
function departures(processes) {
  const out = [];
  if (matchMedia("(prefers-reduced-motion: reduce)").matches) return out;
  for (const p of processes) {
    const chip = chips.get(idOf(p));
    const to = cards.get(p.where);
    if (!chip || !to || chip.card === to || chip.element.hidden) continue;
    if ((chip.card.onScreen || to.onScreen) && out.length < MOST_FLIGHTS) out.push({ chip, from: placeOf(chip) });
  }
  return out;
}

// fly lets copies of the chips travel above the cards, which cut off their own content.
function fly(flights) {
  const timing = { duration: 800, easing: "ease-in-out" };
  for (const { chip, from, to } of flights.map((f) => ({ ...f, to: placeOf(f.chip) }))) {
    const copy = document.body.appendChild(chip.element.cloneNode(true));
    copy.classList.add("travels");
    copy.inert = true;
    copy.animate({ translate: [`${from.x}px ${from.y}px`, `${to.x}px ${to.y}px`] }, timing).onfinish = () => {
      copy.remove();
      chip.element.style.opacity = "";
    };
    chip.element.style.opacity = 0;
  }
}

function drawProcesses(changed, gone) {
  for (const key of gone) {
    chips.get(key).element.remove();
    chips.delete(key);
  }
  const focused = document.activeElement;
  for (const p of changed) {
    if (!chips.has(p.id)) chips.set(p.id, createChip(p, p.id));
    const chip = Object.assign(chips.get(p.id), { item: p });
    const { element } = chip;
    const label = `${p.name || p.user} ${p.where === p.home ? p.pid : idOf(p)}${p.moving_to ? ` → ${p.moving_to}` : ""}`;
    if (element.dataset.copy !== p.copyText) element.dataset.copy = p.copyText;
    if (chip.label !== label) element.textContent = chip.label = label;
    if (chip.card === cards.get(p.where)) continue;
    chip.card = cards.get(p.where);
    chip.card.list.append(element);
    if (element === focused) element.focus({ preventScroll: true });
  }
}

function createRow(m) {
  const moved = m.result === "moved";
  const outcome = repeated(m) || (moved ? `frozen for ${m.freeze_ms.toFixed(1)} ms` : m.result);
  const textContent = `${chips.get(idOf(m))?.item.name ?? ""} ${idOf(m)}: ${m.from} → ${m.to}\n${clock.format(m.ended_unix_ms)} · ${m.cause} · ${outcome}`;
  return { element: make("button", { textContent, className: moved ? "" : "failed", tabIndex: -1, onclick: () => showMove(m) }) };
}

function drawMoves(moves, now) {
  arrange($("#moves"), sync(rows, moves.toReversed(), (m) => `${idOf(m)} ${m.to} ${m.ended_unix_ms}`, createRow));
  $("#timeline path").setAttribute("d", moves.map((m) => `M${xOf(m.ended_unix_ms, now)} 2V10`).join(""));
}

function applySearch() {
  const words = $("#search").value.toLowerCase().split(/\s+/).filter(Boolean);
  const matches = (text) => words.every((word) => text.toLowerCase().includes(word));
  const show = ({ element }, yes) => !element.toggleAttribute("hidden", !yes);
  const found = new Set();
  for (const [key, chip] of chips) {
    const p = chip.item;
    if (show(chip, !words.length || matches(`${key} ${p.where} ${p.user} ${p.name ?? ""} ${p.container ?? ""} ${p.unit ?? ""} ${p.command}`))) found.add(chip.card);
  }
  for (const [name, card] of cards) if (show(card, found.has(card) || matches(name))) found.add(card);
  for (const row of rows.values()) show(row, matches(row.element.textContent) || chips.get(idOf(row.item))?.element.hidden === false);
  $("#nothing").hidden = found.size > 0;
}

function showDetails(title, facts) {
  setText($("#details-title"), title);
  const lines = Object.entries(facts).filter(([, value]) => value);
  $("dl").replaceChildren(...lines.flatMap(([name, value]) => [make("dt", { textContent: name }), make("dd", { textContent: value })]));
  $("dialog").showModal();
}

function copyOf(p) {
  if (p.where === p.home || p.guest) return "";
  if (p.copy?.exists) return `${p.copy.age_seconds.toFixed(1)} s old. If ${p.where} is lost, the process continues from it on ${p.home}.`;
  return `None. If ${p.where} is lost, the process is lost too. ${p.copy?.why ?? ""}`;
}

function showProcess(p) {
  showDetails(`Process ${idOf(p)}`, {
    Command: p.hidden ? "(another user's)" : p.command,
    Container: p.container,
    Service: p.unit,
    User: p.user,
    "Runs on": p.where + (p.locked || p.pinned ? ", locked" : ""),
    Uses: `${p.cpu_seconds.toFixed(1)} s of CPU time, ${size(p.rss_bytes)}, ${count(p.threads, "thread", "threads")}`,
    Copy: copyOf(p),
    Moves: String(p.moves),
    More: `mosixctl explain ${idOf(p)}`,
  });
}

function showMove(m) {
  showDetails(`${idOf(m)} from ${m.from} to ${m.to}`, {
    Reason: m.reason || CAUSES[m.cause] || m.cause,
    Result: `${m.result} at ${clock.format(m.ended_unix_ms)}`,
    Problem: m.error || m.refusals?.map((r) => r.why).join(" "),
    Cost: repeated(m) || (m.result === "moved" && `frozen for ${m.freeze_ms.toFixed(1)} ms, ${m.total_ms.toFixed(0)} ms in all, ${size(m.bytes)} sent`),
  });
}

// update draws a message of feed.js. The first one of a connection has all processes.
function update(event, first) {
  const start = performance.now();
  const o = event.data;
  if (!o) return reconnect();
  whole = o.whole;
  const flights = first ? [] : departures(o.processes);
  drawNodes(o.nodes, o.unix_ms);
  drawProcesses(o.processes, first ? [...chips.keys()] : o.gone);
  drawMoves(o.moves, o.unix_ms);
  if ($("#search").value) applySearch();
  setText($("#summary"), `${count(o.nodes.length, "node", "nodes")} · ${count(o.total, "process", "processes")} · ${o.away} away from home`);
  setText($("#warnings"), [...(o.warnings ?? []).map((w) => w.text), ...o.missing.map((m) => `Processes of ${m.node} are missing: ${m.error}`)].join("\n"));
  document.body.classList.remove("stale");
  fly(flights);
  measure(performance.now() - start);
}

// measure reports the time of an update to the browser's profiler: the script, and the next frame's layout and paint.
function measure(script) {
  requestAnimationFrame(() => {
    const start = performance.now() - script;
    setTimeout(() => {
      performance.clearMeasures("update");
      performance.measure("update", { start });
    });
  });
}

// Each overview costs a request to every node. So a hidden tab disconnects.
let feed;
function connect() {
  feed?.terminate();
  if (document.hidden) return;
  let messages = 0;
  feed = new Worker(FEED);
  feed.onmessage = (event) => update(event, messages++ === 0);
  feed.onerror = reconnect;
}

function reconnect() {
  document.body.classList.add("stale");
  setText($("#warnings"), "The agent does not answer. Trying again…");
  feed.terminate();
  setTimeout(connect, 2000);
}

// stepFocus moves the focus among the buttons of a group, which has only one stop for the Tab key.
function stepFocus(event) {
  const step = { ArrowRight: 1, ArrowDown: 1, ArrowLeft: -1, ArrowUp: -1 }[event.key];
  if (!step || event.altKey) return;
  const buttons = [...event.currentTarget.querySelectorAll("button:not([hidden])")];
  buttons[Math.max(buttons.indexOf(event.target) + step, 0)]?.focus();
  event.preventDefault();
}

const theme = document.documentElement.style;
theme.colorScheme = localStorage.theme ?? "";
$("#theme").onclick = () => {
  const dark = theme.colorScheme ? theme.colorScheme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  localStorage.theme = theme.colorScheme = dark ? "light" : "dark";
};
$("#search").oninput = applySearch;
$("#nodes").onkeydown = $("#moves").onkeydown = stepFocus;
$("dialog button").onclick = () => $("dialog").close();
document.onkeydown = (event) => {
  if (event.key !== "/" || event.target === $("#search")) return;
  event.preventDefault();
  $("#search").select();
};
document.onvisibilitychange = connect;
connect();
