// Draws a state: each node's log, the events and the verdict.
"use strict";

const CELL = 62;
const seconds = micros => (micros / 1e6).toFixed(3) + " s";

function notify(text, tone = "") {
  Object.assign($("notice"), { textContent: text, className: tone, hidden: !text });
}

// The indexes that get a column: the last entries of every log, so that a lagging one stays visible, and then the newest.
function columnsOf(looks, count) {
  const lasts = looks.map(look => look?.log.at(-1)?.[0] ?? 0).sort((a, b) => b - a), chosen = new Set();
  const choose = index => { if (index > 0 && chosen.size < count) chosen.add(index); };
  for (const depth of [0, 1, 2]) lasts.forEach(last => choose(last - depth));
  for (let index = lasts[0]; index > 0 && chosen.size < count; index -= 1) choose(index);
  return [...chosen].sort((a, b) => a - b);
}

// What fits into a box. Its tooltip has the whole text.
const brief = text => text.startsWith("put ") ? text.slice(4).replace("=", "=\u200b")
  : text.replace(/^(create|delete) topic /, "$1 ").replace(/:.*/, "").replace(/^((assign|attach) \S+).*/, "$1");

// `previous` is the index in the column before this one.
function drawEntry(look, index, previous) {
  const [, term, text] = look.log.find(entry => entry[0] === index) ?? [];
  const last = look.log.at(-1)?.[0] ?? 0;
  const gap = Math.min(index - 1, last) > previous ? "gap" : "";
  if (index > last) return make("div", { class: gap });
  if (text === undefined || index < look.first) return make("div", { class: `entry omitted ${gap}` }, make("small", {}, make("b", {}, String(index))), index < look.first ? "in snapshot" : "\u2026");
  const isCorrupt = look.corrupt.includes(index), isCommitted = index <= look.commit;
  const style = `entry term${term % 6} ${gap} ${index > look.durable ? "volatile" : ""} ${isCorrupt ? "corrupt" : ""} ${isCommitted ? "committed" : ""}`;
  return make("div", { class: style, title: `Entry ${index} of term ${term}: ${text}`, "data-index": index },
    make("small", {}, make("b", {}, String(index)), ` term ${term}`), make("span", {}, isCorrupt ? "corrupt" : brief(text)));
}

const BARS = [["durable", "on disk"], ["commit", "committed"], ["applied", "applied"], ["saved", "saved"]];

// `tracked` has the name, match index and next index of each leader that tracks this log.
function drawLog(look, columns, tracked, hasBroker) {
  // The saved index matters only to a broker.
  const shown = BARS.slice(0, hasBroker ? 4 : 3);
  const width = index => columns.filter(it => it <= index).length * CELL;
  const bars = shown.map(([name]) => {
    const bar = make("i", { class: name });
    bar.style.width = width(look[name] ?? 0) + "px";
    return bar;
  });
  const mark = (index, symbol) => {
    const element = make("b", {}, symbol);
    // The index after the last column may have no room for a column of its own.
    element.style.left = `min(${width(index - 1) + CELL / 2 - 6}px, 100% - 10px)`;
    return columns.includes(index) || index === columns.at(-1) + 1 ? element : [];
  };
  const marks = tracked.flatMap(([, match, next]) => [mark(match, "\u25b2"), mark(next, "\u25b3")].flat());
  const figures = shown.filter(([name]) => look[name] !== null).map(([name, label]) => make("span", {}, make("i", { class: "key " + name }), `${label} ${look[name]}`));
  if (look.snapshot) figures.push(make("span", {}, `snapshot through ${look.snapshot}`));
  figures.push(...tracked.map(([leader, match, next]) => make("b", { class: "progress" }, `${leader}: \u25b2 match ${match}, \u25b3 next ${next}`)));
  return [make("div", { class: "entries" }, ...columns.map((index, n) => drawEntry(look, index, columns[n - 1] ?? 0))),
    make("div", { class: "bars" }, ...bars, ...marks), make("p", { class: "figures" }, ...figures)];
}

function drawFacts(look, hasBroker) {
  const fact = (name, rows) => make("p", {}, make("span", {}, name), rows.join(", "));
  const state = [...look.topics, ...look.keys], data = [...look.data, ...look.cursors];
  return make("div", { class: "facts" }, fact(hasBroker ? "Metadata" : "State", look.applied === null ? ["not in memory"] : state.length ? state : ["empty"]),
    hasBroker ? fact("Broker's data", data.length ? data : ["none"]) : "");
}

function describeVotes(look, nodes) {
  const voters = granted => nodes.filter((_, node) => look.votes[node] === granted).join(", ");
  const needed = look.quorums.map(quorum => `${(quorum.length >> 1) + 1} of ${quorum.length}`).join(" and ");
  return [`${look.role === "candidate" ? "votes" : "pre-votes"}: ${voters(true) || "none"}`, voters(false) && `rejected by ${voters(false)}`, `needs ${needed}`];
}

const EMPTY_MACHINES = {
  spare: "An empty machine that is not a member.",
  wiped: "A voter that has lost its disk. It cannot vote, but still counts in the quorum until you add it again or remove it.",
};

function drawLogs(state, nodes, { selected, select, hasBroker }) {
  // A narrow screen has the name above the log.
  const beside = matchMedia("(max-width: 600px)").matches ? 34 : 160;
  const columns = columnsOf(state.looks, Math.max(3, Math.floor(($("logs").clientWidth - beside) / CELL)));
  $("logs").replaceChildren(...nodes.map((name, node) => {
    const look = state.looks[node], role = roleOf(look), isEmpty = !look || isEmptyMachine(look);
    const vote = isCampaigning(look) ? describeVotes(look, nodes) : [look?.vote && `voted for ${look.vote}`];
    const details = isEmpty ? [] : [`term ${look.term}`, ...vote, look.paused && "frozen", state.full.has(node) && "disk full"];
    const tracked = state.looks.flatMap((leader, n) => leader?.progress[node] ? [[nodes[n], ...leader.progress[node]]] : []);
    const isAtFault = state.misled.has(node) && state.misled.get(node) === look.applied;
    return make("div", { class: `row ${role} ${isAtFault ? "at-fault" : ""} ${node === selected ? "selected" : ""}`, "data-node": name, "data-role": role, "data-term": look?.term, ...selectsOnTap(node, select) },
      make("div", { class: "who" }, make("b", {}, name), " ", make("span", { class: "role" }, role), ...details.filter(Boolean).map(text => make("small", {}, text))),
      isEmpty ? make("p", { class: "legend" }, EMPTY_MACHINES[role] ?? "") : make("div", { class: "log" }, ...drawLog(look, columns, tracked, hasBroker), drawFacts(look, hasBroker)));
  }));
}

function drawNotes(state) {
  $("notes").replaceChildren(...state.notes.toReversed().map(note => make("li", { class: note.tone },
    make("time", {}, seconds(note.at)), make("span", {}, note.text + (note.times > 1 ? ` (${note.times} times, until ${seconds(note.lastAt)})` : "")))));
  const omitted = state.omittedNotes;
  if (omitted) $("notes").append(make("li", { class: "quiet" }, `and ${omitted} earlier ${omitted === 1 ? "event" : "events"}`));
  const latest = state.notes.findLast(note => note.tone !== "quiet");
  Object.assign($("latest"), { textContent: latest?.text ?? "", className: latest?.tone ?? "" });
  Object.assign($("verdict"), { textContent: state.verdict?.text ?? "", className: state.verdict?.tone ?? "", hidden: !state.verdict });
}

let drawn = [], drawnMoment = "";
// Draws each part that has changed. An element that stays keeps its focus and its tooltip.
function draw(timeline, count, time, options) {
  const state = timeline.stateAfter(count), nodes = timeline.nodes, note = state.notes.at(-1);
  const inputs = [timeline, options.selected, $("logs").clientWidth, note, note?.times, state.verdict, [...state.cuts.values()].join(), ...state.looks];
  const hasChanged = inputs.length !== drawn.length || inputs.some((input, n) => input !== drawn[n]), moment = [count, time, options.least].join();
  if (hasChanged) {
    $("saved").hidden = !options.hasBroker;
    drawLinks(state, nodes);
    drawNodes(state, nodes, options);
    drawLogs(state, nodes, options);
    drawNotes(state);
  }
  if (hasChanged || moment !== drawnMoment) {
    drawTimers(state, nodes, time);
    drawMessages(state, nodes, time, options);
    $("time").textContent = seconds(time);
  }
  [drawn, drawnMoment] = [inputs, moment];
  return state;
}
