// Draws a state. Text from the run enters the page only as text, never as markup.

import { isHeartbeat } from "./timeline.js";

export const $ = id => document.getElementById(id);
const SVG = "http://www.w3.org/2000/svg";
const RADIUS = 108, NODE = 29, CELL = 62;
// How long a lost message is shown, in virtual time.
const LOST_FOR = 12000;

function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith("on")) element.addEventListener(name.slice(2), value);
    else if (value !== undefined) element.setAttribute(name, value);
  }
  element.append(...children);
  return element;
}
export const make = (tag, attributes, ...children) => fill(document.createElement(tag), attributes, children);
const shape = (tag, attributes, ...children) => fill(document.createElementNS(SVG, tag), attributes, children);

const seconds = micros => (micros / 1e6).toFixed(3) + " s";
export const isCut = (state, from, to) => state.cuts.get(from + "," + to) > 0;
const roleOf = look => look ? look.role : "down";

function centre(node, count) {
  const angle = 2 * Math.PI * node / count - Math.PI / 2;
  return [RADIUS * Math.cos(angle), RADIUS * Math.sin(angle) + (count === 3 ? 18 : 0)];
}

// A point on the link between the edges of two nodes. Each direction keeps to its right.
function along(from, to, count, share) {
  const [x1, y1] = centre(from, count), [x2, y2] = centre(to, count), length = Math.hypot(x2 - x1, y2 - y1);
  const [dx, dy] = [(x2 - x1) / length, (y2 - y1) / length], distance = NODE + share * (length - 2 * NODE);
  return [x1 + dx * distance - dy * 3, y1 + dy * distance + dx * 3];
}

function drawLinks(state, nodes) {
  const lines = [], isMember = node => !["spare", "removed"].includes(roleOf(state.looks[node]));
  nodes.forEach((_, from) => nodes.forEach((_, to) => {
    if (from === to || !isMember(from) || !isMember(to)) return;
    const cut = isCut(state, from, to), both = cut && isCut(state, to, from);
    if (both && from > to) return;
    const point = share => along(from, to, nodes.length, share), [x1, y1] = point(0), [x2, y2] = point(cut && !both ? 0.3 : 1), [x, y] = point(both ? 0.5 : 0.3);
    lines.push(shape("line", { x1, y1, x2, y2, class: both ? "cut both" : cut ? "cut" : "" }));
    const title = both ? `${nodes[from]} and ${nodes[to]} cannot reach each other` : `Messages from ${nodes[from]} to ${nodes[to]} are lost`;
    if (cut) lines.push(shape("text", { x, y, class: "cross" }, shape("title", {}, title), "\u00d7"));
  }));
  $("links").replaceChildren(...lines);
}

function drawNodes(state, nodes, selected, select) {
  $("nodes").replaceChildren(...nodes.map((name, node) => {
    const look = state.looks[node], role = roleOf(look), [x, y] = centre(node, nodes.length);
    return shape("g", { class: `node ${role} ${node === selected ? "selected" : ""}`, transform: `translate(${x} ${y})`, "data-node": name, onpointerdown: () => select(node) },
      shape("circle", { r: NODE }), shape("text", { y: -7, class: "name" }, name), shape("text", { y: 9, class: role.length > 9 ? "long" : "" }, look?.paused ? "paused" : role));
  }));
}

function family(message) {
  if (isHeartbeat(message)) return "beat";
  if (message.kind.includes("Vote") || message.kind === "TimeoutNow") return "vote";
  return message.kind.startsWith("Append") ? "append" : "other";
}

// `least` keeps a quick message visible while time runs fast.
function drawMessages(state, timeline, time, least) {
  $("messages").replaceChildren(...state.messages.flatMap(message => {
    const flight = message.lost ? LOST_FOR : (timeline.arrivals.get(message.id) ?? message.at + LOST_FOR) - message.at;
    const share = (time - message.at) / Math.max(flight, least);
    if (share >= 1 || (message.lost && !isCut(state, message.node, message.to))) return [];
    const [cx, cy] = along(message.node, message.to, timeline.nodes.length, message.lost ? share * 0.3 : share);
    const style = `${family(message)} ${/Reply|Ack/.test(message.kind) ? "reply" : ""}`;
    return shape("circle", { cx, cy, r: isHeartbeat(message) ? 3 : 5, class: style }, shape("title", {}, `${message.kind}: ${message.text}`));
  }));
}

function bar(name, label, index, first, columns) {
  const length = Math.max(0, Math.min(columns, (index ?? 0) - first + 1));
  const line = make("i", { class: name });
  line.style.width = length * CELL + "px";
  return make("div", { class: "bar" }, line, index === null ? "" : `${label} ${index}`);
}

// What fits into a box. Its tooltip has the whole text.
const brief = text => text.replace(/^put /, "").replace("=", "=\u200b").replace(/^(create|delete) topic /, "$1 ").replace(/^(\d+ voters( \(joint\))?).*/, "$1").replace(/^((assign|attach) \S+).*/, "$1");

function drawLog(look, first, columns) {
  const cells = look.log.filter(([index]) => index >= first && index < first + columns).map(([index, term, text]) => {
    const corrupt = look.corrupt.includes(index);
    const cell = make("div", { class: `entry term${term % 6} ${index > look.durable ? "volatile" : ""} ${corrupt ? "corrupt" : ""}`, title: `Entry ${index} of term ${term}: ${text}` },
      make("small", {}, make("b", {}, String(index)), ` term ${term}`), make("span", {}, corrupt ? "corrupt" : brief(text)));
    cell.style.gridColumn = index - first + 1;
    return cell;
  });
  return make("div", { class: "log" }, make("div", { class: "entries" }, ...cells),
    bar("durable", "durable", look.durable, first, columns), bar("commit", "committed", look.commit, first, columns), bar("applied", "applied", look.applied, first, columns));
}

function drawFacts(look, hasBroker) {
  const fact = (name, rows) => make("p", {}, make("span", {}, name), rows.join(", "));
  const metadata = [...look.topics, ...look.keys], data = [...look.data, ...look.cursors];
  return make("div", { class: "facts" }, fact("Metadata", look.applied === null ? ["not in memory"] : metadata.length ? metadata : ["empty"]),
    hasBroker ? fact("Data on disk", data.length ? data : ["none"]) : "");
}

function drawLogs(state, nodes, { selected, select, hasBroker }) {
  const columns = Math.max(3, Math.floor(($("logs").clientWidth - 205) / CELL));
  const first = Math.max(1, Math.max(...state.looks.map(look => look?.log.at(-1)?.[0] ?? 0)) - columns + 1);
  $("logs").replaceChildren(...nodes.map((name, node) => {
    const look = state.looks[node], role = roleOf(look), isEmpty = !look || role === "spare";
    const details = isEmpty ? [] : [`term ${look.term}`, look.vote && `voted for ${look.vote}`, look.paused && "paused", state.full.has(node) && "disk full"];
    const hasDeleted = state.notes.slice(-2).some(note => note.tone === "bad" && note.node === node);
    return make("div", { class: `row ${role} ${hasDeleted ? "deleted" : ""} ${node === selected ? "selected" : ""}`, "data-node": name, "data-role": role, "data-term": look?.term, onpointerdown: () => select(node) },
      make("div", { class: "who" }, make("b", {}, name), " ", make("span", { class: "role" }, role), ...details.filter(Boolean).map(text => make("small", {}, text))),
      isEmpty ? make("p", { class: "legend" }, look && role === "spare" ? "An empty machine that is not a member." : "") : make("div", {}, drawLog(look, first, columns), drawFacts(look, hasBroker)));
  }));
}

function drawNotes(state, nodes) {
  $("notes").replaceChildren(...state.notes.toReversed().map(note => make("li", { class: note.tone },
    make("time", {}, seconds(note.at)), make("span", {}, `${nodes[note.node] ?? ""} ${note.text}${note.times > 1 ? ` (${note.times} times)` : ""}`))));
}

let drawn = [];
// Draws the messages, and each other part if it has changed.
export function draw(timeline, count, time, options) {
  const state = timeline.stateAfter(count), nodes = timeline.nodes, note = state.notes.at(-1);
  const inputs = [timeline, options.selected, window.innerWidth, note, note?.times, [...state.cuts.values()].join(), ...state.looks];
  const hasChanged = inputs.length !== drawn.length || inputs.some((input, n) => input !== drawn[n]);
  if (hasChanged) {
    drawLinks(state, nodes);
    drawNodes(state, nodes, options.selected, options.select);
    drawLogs(state, nodes, options);
    drawNotes(state, nodes);
  }
  // A message that stays in place keeps its element, and with it its tooltip.
  if (hasChanged || $("time").dataset.micros !== String(time)) drawMessages(state, timeline, time, options.least);
  $("time").textContent = seconds(time);
  $("time").dataset.micros = time;
  drawn = inputs;
  return state;
}
