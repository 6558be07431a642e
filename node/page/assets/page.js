// Draws the answers that feed.js sends. Text from the cluster enters the document only through setText.

import { count, printable } from "./words.js";

const MOST_FLIGHTS = 20; // animations for one update
const MOST_SHARED = 300; // percent
const FEED = window.trustedTypes?.createPolicy("feed", { createScriptURL: () => "feed.js" }).createScriptURL("") ?? "feed.js";

const $ = (selector, root = document) => root.querySelector(selector);
const clone = (template) => $(template).content.firstElementChild.cloneNode(true);
const make = (tag, properties) => Object.assign(document.createElement(tag), properties);
const cards = new Map(); // by name of the node
const chips = new Map(); // by PID@home
const jobRows = new Map(); // by PID@home
const queueRows = new Map(); // by user, name and node
const moveRows = new Map(); // by process and end of the move
const warnings = new Map(); // by text
let last; // the answers that are shown

// setText and setData leave equal values alone, because each change costs a new layout.
function setText(element, text) {
  text = printable(text);
  if (element.textContent !== text) element.textContent = text;
  return element;
}

function setData(element, key, value) {
  if (value === undefined) delete element.dataset[key];
  else if (element.dataset[key] !== value) element.dataset[key] = value;
}

// sync gives views one entry for each item, and returns these entries in the order of items.
function sync(views, items, keyOf, create) {
  const out = new Set();
  for (const item of items) {
    const key = keyOf(item);
    if (!views.has(key)) views.set(key, create(key));
    out.add(Object.assign(views.get(key), { item }));
  }
  views.forEach((view, key) => {
    if (out.has(view)) return;
    view.element.remove();
    views.delete(key);
  });
  return [...out];
}

// arrange moves only elements that are out of order, and keeps the focus.
function arrange(parent, views) {
  const focused = document.activeElement;
  let next = parent.firstChild;
  for (const { element } of views) {
    if (element === next) next = next.nextSibling;
    else parent.insertBefore(element, next);
  }
  if (focused !== document.activeElement) focused.focus({ preventScroll: true });
}

// clickable returns a view whose element opens the details of its item.
function clickable(element) {
  const view = { element };
  element.onclick = (event) => {
    event.stopPropagation();
    showDetails(view.item);
  };
  return view;
}

function showDetails({ title, facts, curve }) {
  setText($("#details-title"), title);
  $("#details-curve").replaceChildren();
  if (curve) plot($("#details-curve"), curve, scaleOf([curve]));
  const lines = Object.entries(facts).filter(([, value]) => value);
  $("dl").replaceChildren(...lines.flatMap(([name, value]) => [setText(make("dt"), name), setText(make("dd"), value)]));
  $("dialog").showModal();
}

// heightOf returns the percentage that a curve needs, in steps of 50. Earlier peaks that last less than a tenth
// of its time are cut off.
function heightOf({ step, percent }, minutes) {
  const shown = percent.slice(-1 - Math.ceil((60 * minutes) / step)).sort((a, b) => a - b);
  const usual = shown[Math.floor(0.9 * (shown.length - 1))] ?? 0;
  return 50 * Math.max(Math.ceil(Math.max(usual, percent.at(-1) ?? 0) / 50), 2);
}

// scaleOf returns one scale for curves: whole minutes that the longest one fills, and a height. A curve above
// MOST_SHARED would flatten the others, so plot gives it a height of its own.
function scaleOf(curves) {
  const minutes = Math.max(1, ...curves.map((c) => Math.floor(((c.percent.length - 1) * c.step) / 60)));
  return { minutes, shared: Math.max(100, ...curves.map((c) => heightOf(c, minutes)).filter((h) => h <= MOST_SHARED)) };
}

function plot(parent, { step, percent }, { minutes, shared }) {
  const top = Math.max(shared, heightOf({ step, percent }, minutes));
  if (!parent.firstChild) parent.append(clone("#plot"));
  const xOf = (i) => (100 - (100 * (percent.length - 1 - i) * step) / (60 * minutes)).toFixed(1);
  const yOf = (value) => (100 - (99 * Math.min(value, top)) / top).toFixed(1);
  const points = percent.map((value, i) => `${xOf(i)},${yOf(value)}`).join(" ");
  $("polyline", parent).setAttribute("points", points);
  $("polygon", parent).setAttribute("points", `${xOf(0)},100 ${points} 100,100`);
  $("path", parent).setAttribute("d", `M0 ${yOf(100)}H100`);
  setText($(".y span", parent), `${top} %`);
  setText($(".x span", parent), `${minutes} min ago`);
}

// fit chooses the columns with which n cards are large and leave few holes. It returns how much a card can show.
function fit(n) {
  const box = $("#nodes");
  const rem = parseFloat(getComputedStyle(document.documentElement).fontSize);
  const [width, height] = [box.offsetWidth / rem, box.offsetHeight / rem];
  const best = (leastWidth, leastHeight) => {
    const room = (columns) => Math.min(width / columns / leastWidth, height / Math.ceil(n / columns) / leastHeight);
    const filled = (columns) => n / (columns * Math.ceil(n / columns));
    const worth = (columns) => room(columns) * filled(columns) ** 2;
    const fitting = Array.from({ length: n }, (_, i) => i + 1).filter((columns) => room(columns) >= 1);
    return fitting.sort((a, b) => worth(b) - worth(a))[0];
  };
  const sizes = { large: best(17, 14), medium: best(10.5, 6.3), small: best(4.4, 2.1) ?? Math.floor(width / 4.4) };
  const size = Object.keys(sizes).find((s) => sizes[s]) ?? "small";
  box.style.setProperty("--columns", sizes[size] || 1);
  setData(box, "size", size);
  return size;
}

function createCard(name) {
  const card = clickable(clone("#card"));
  card.element.dataset.node = name;
  setText($("h3", card.element), name);
  return card;
}

function drawCard({ element, item: n }, size, scale) {
  const small = size === "small";
  // A bar has a figure only if it is overfull: hundreds of changing texts are slow to draw.
  const busy = n.busy === null || (small && n.busy <= 100) ? "" : `${n.busy} %`;
  setData(element, "health", n.health);
  setText($(".busy", element), size === "large" ? busy && `${busy} busy` : n.health === "good" ? busy : n.word);
  setData($(".risk", element), "health", n.risk?.health);
  setText($(".risk", element), n.risk ? `${n.risk.jobs}${small ? "" : " at risk"}` : "");
  element.style.backgroundSize = `${Math.min(n.busy ?? 0, 100)}% 100%`;
  if (small) return;
  setText($(".word", element), n.word);
  setText($(".figures", element), [n.machine, n.note].filter(Boolean).join(" · "));
  setText($(".today", element), n.today ? `today: ${n.today}` : "");
  setText($(".count span", element), count(n.jobs, "job"));
  setData($(".curve", element), "blank", n.curve ? undefined : n.blank);
  if (n.curve) plot($(".curve", element), n.curve, scale);
  else $(".curve", element).replaceChildren();
}

function drawNodes(nodes, size) {
  const all = sync(cards, nodes, (n) => n.name, createCard);
  const scale = scaleOf(nodes.map((n) => n.curve).filter(Boolean));
  arrange($("#nodes"), all);
  for (const card of all) drawCard(card, size, scale);
}

// departures returns the chips that will change their card, with their present positions.
function departures(nodes) {
  if (matchMedia("(prefers-reduced-motion: reduce)").matches) return [];
  const moving = nodes.flatMap((n) => n.chips.map((job) => chips.get(job.id)).filter((chip) => chip && chip.node !== n.name));
  return moving.slice(0, MOST_FLIGHTS).map(({ element }) => ({ element, from: element.getBoundingClientRect() }));
}

// fly lets copies of the chips travel above the cards, which cut off their own content.
function fly(flights) {
  for (const { element, from, to } of flights.map((f) => ({ ...f, to: f.element.getBoundingClientRect() }))) {
    const copy = document.body.appendChild(element.cloneNode(true));
    copy.classList.add("travels");
    copy.inert = true;
    copy.animate({ translate: [`${from.x}px ${from.y}px`, `${to.x}px ${to.y}px`] }, { duration: 800, easing: "ease-in-out" }).onfinish = () => {
      copy.remove();
      element.style.opacity = "";
    };
    element.style.opacity = 0;
  }
}

function drawChips(nodes) {
  sync(chips, nodes.flatMap((n) => n.chips), (job) => job.id, () => clickable(make("button", { className: "process", tabIndex: -1 })));
  for (const n of nodes) {
    const here = n.chips.map((job) => Object.assign(chips.get(job.id), { node: n.name }));
    for (const { element, item: job } of here) setData(setText(element, `${job.name} ${job.id}`), "health", job.health);
    arrange($(".processes", cards.get(n.name).element), here);
  }
}

// drawRows draws a table. The last cell of a row carries the mark of its health.
function drawRows(parent, views, items, cellsOf) {
  const rows = sync(views, items, (item) => item.id, () => clickable(make("button", { className: "row", tabIndex: -1 })));
  for (const { element, item } of rows) {
    const cells = cellsOf(item);
    if (!element.firstChild) element.append(...cells.map((_, i) => make("span", i === cells.length - 1 && { className: "judged" })));
    cells.forEach((text, i) => setText(element.children[i], text));
    setData(element, "health", item.health);
    element.classList.toggle("foreign", item.mine === false);
  }
  arrange(parent, rows);
}

function drawVerdict(section, { health, verdict, detail }) {
  setData($("hgroup", section), "health", health);
  setText($(".verdict", section), verdict);
  setText($(".detail", section), detail);
}

function drawWarnings(texts) {
  const create = (text) => {
    const element = setText(make("li"), text);
    setData(element, "health", "warn");
    return { element };
  };
  arrange($("#warnings"), sync(warnings, texts, (text) => text, create));
}

function draw(a) {
  const start = performance.now();
  const size = fit(a.nodes.length);
  const withChips = size === "large" ? a.nodes : [];
  const flights = departures(withChips);
  for (const question of ["health", "safety", "gains"]) drawVerdict($(`#${question}`), a[question]);
  drawWarnings(a.problems);
  setText($("#limits"), a.limits.join(" "));
  setText($("#load"), a.curve ? `All CPUs: ${a.curve.percent.at(-1)} % busy.` : "");
  if (a.curve) plot($("#cluster"), a.curve, scaleOf([a.curve]));
  $("#bars").hidden = size !== "small";
  setData($("#nodes"), "empty", "No node matches the search.");
  drawNodes(a.nodes, size);
  drawChips(withChips);
  $("#queue-table").hidden = !a.queues.length;
  drawRows($("#queues"), queueRows, a.queues, (q) => [q.label, q.done, q.running, q.failed, q.left]);
  drawRows($("#jobs"), jobRows, a.jobs, (j) => [j.label, j.id, j.where, j.safe]);
  setText($("#more"), a.moreJobs ? `The search finds the other ${count(a.moreJobs, "job")}.` : "");
  a.gains.costs.forEach((text, i) => setText($("#costs").children[i], text));
  drawRows($("#moves"), moveRows, a.moves, (m) => [m.time, m.label, m.way, m.cause, m.result]);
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

function showConnection(problem) {
  document.body.classList.toggle("stale", problem !== "");
  setData(setText($("#connection"), problem), "health", problem && "bad");
}

// Each overview costs a request to every node. So a hidden tab disconnects.
let feed;
function connect() {
  feed?.terminate();
  if (document.hidden) return;
  feed = new Worker(FEED, { type: "module" });
  feed.postMessage($("#search").value);
  feed.onerror = reconnect;
  feed.onmessage = ({ data }) => {
    if (!data) return reconnect();
    draw((last = data));
    showConnection("");
  };
}

function reconnect() {
  showConnection("The agent does not answer. Trying again…");
  feed.terminate();
  setTimeout(connect, 2000);
}

// stepFocus moves the focus among the buttons of a group, which has only one stop for the Tab key.
function stepFocus(event) {
  const step = { ArrowRight: 1, ArrowDown: 1, ArrowLeft: -1, ArrowUp: -1 }[event.key];
  if (!step || event.altKey) return;
  const buttons = [...event.currentTarget.querySelectorAll("button")];
  buttons[Math.max(buttons.indexOf(event.target) + step, 0)]?.focus();
  event.preventDefault();
}

const theme = document.documentElement.style;
theme.colorScheme = localStorage.theme ?? "";
$("#theme").onclick = () => {
  const dark = theme.colorScheme ? theme.colorScheme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  localStorage.theme = theme.colorScheme = dark ? "light" : "dark";
};
$("#search").oninput = () => feed?.postMessage($("#search").value);
$("#nodes").onkeydown = $("#queues").onkeydown = $("#jobs").onkeydown = $("#moves").onkeydown = stepFocus;
$("dialog button").onclick = () => $("dialog").close();
document.onkeydown = (event) => {
  if (event.key !== "/" || event.target === $("#search")) return;
  event.preventDefault();
  $("#search").select();
};
new ResizeObserver(() => last && draw(last)).observe($("#nodes"), { box: "border-box" });
document.onvisibilitychange = connect;
connect();
