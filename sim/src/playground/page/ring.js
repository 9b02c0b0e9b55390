// Draws the nodes and the messages between them. Text from the run enters the page only as text, never as markup.
"use strict";

const $ = id => document.getElementById(id);
const SVG = "http://www.w3.org/2000/svg";
const RADIUS = 110, NODE = 30, TIMER = NODE + 4;
const LONGEST_TIMEOUT = 300000;
// In pixels.
const LONGEST_TAP = 10;

function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith("on")) element.addEventListener(name.slice(2), value);
    else if (value !== undefined) element.setAttribute(name, value);
  }
  element.append(...children);
  return element;
}
const make = (tag, attributes, ...children) => fill(document.createElement(tag), attributes, children);
const shape = (tag, attributes, ...children) => fill(document.createElementNS(SVG, tag), attributes, children);

const isCut = (state, from, to) => state.cuts.get(from + "," + to) > 0;
const roleOf = look => look?.role || "down";
const isEmptyMachine = look => ["spare", "wiped"].includes(look.role);
const isCampaigning = look => roleOf(look).endsWith("candidate");

// Returns the listeners that select a node on a tap, but not on a swipe. A redraw between press and release would swallow a click.
let press = null;
function selectsOnTap(node, select) {
  const isTap = event => press?.node === node && Math.hypot(event.clientX - press.x, event.clientY - press.y) < LONGEST_TAP;
  return {
    onpointerdown: event => { press = { node, x: event.clientX, y: event.clientY }; },
    onpointerup: event => { if (isTap(event)) select?.(node); },
  };
}

function centre(node, count) {
  const angle = 2 * Math.PI * node / count - Math.PI / 2;
  return [RADIUS * Math.cos(angle), RADIUS * Math.sin(angle) + (count === 3 ? 18 : 0)];
}

// A point on the link between the edges of two nodes. Each direction keeps to its right.
function along(from, to, count, share, right = 4) {
  const [x1, y1] = centre(from, count), [x2, y2] = centre(to, count), length = Math.hypot(x2 - x1, y2 - y1);
  const [dx, dy] = [(x2 - x1) / length, (y2 - y1) / length], edge = TIMER + 3, distance = edge + share * (length - 2 * edge);
  return [x1 + dx * distance - dy * right, y1 + dy * distance + dx * right];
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

// A dot for each voter of a campaign.
function drawVotes(look) {
  const voters = [...new Set(look.quorums.flat())].sort();
  return voters.map((voter, n) => shape("circle", { cx: (n - (voters.length - 1) / 2) * 7, cy: 20, r: 2.6, class: `ballot ${{ true: "granted", false: "rejected" }[look.votes[voter]] ?? ""}` }));
}

function drawNodes(state, nodes, { selected, select }) {
  $("nodes").replaceChildren(...nodes.map((name, node) => {
    const look = state.looks[node], role = roleOf(look), [x, y] = centre(node, nodes.length);
    return shape("g", { class: `node ${role} ${node === selected ? "selected" : ""}`, transform: `translate(${x} ${y})`, "data-node": name, ...selectsOnTap(node, select) },
      shape("circle", { r: NODE, class: "body" }), shape("text", { y: -14, class: "name" }, name),
      shape("text", { y: -1, class: role.length > 9 ? "long" : "" }, look?.paused ? "frozen" : role),
      shape("text", { y: 10 }, look?.term ? `term ${look.term}` : ""), ...isCampaigning(look) ? drawVotes(look) : []);
  }));
}

function drawTimers(state, nodes, time) {
  $("timers").replaceChildren(...nodes.flatMap((name, node) => {
    const left = (state.timers[node] ?? 0) - time, [x, y] = centre(node, nodes.length);
    if (left <= 0) return [];
    return shape("circle", { r: TIMER, pathLength: 100, "stroke-dasharray": `${Math.min(100, 100 * left / LONGEST_TIMEOUT)} 100`, transform: `translate(${x} ${y}) rotate(-90)`, "data-node": name },
      shape("title", {}, `${name} times out in ${Math.round(left / 1000)} ms`));
  }));
}

const headingOf = (message, nodes) => `${message.kind} from ${nodes[message.node]} to ${nodes[message.to]}`;

function drawMessages(state, nodes, time, options) {
  $("messages").replaceChildren(...state.messages.flatMap(message => {
    const share = progressOf(message, time, options.least), isLost = message.flight === null;
    if (share >= 1 || (isLost && !isCut(state, message.node, message.to))) return [];
    const isReply = message.accepts !== null, [x, y] = along(message.node, message.to, nodes.length, isLost ? share * 0.3 : share, isReply ? 7 : 4);
    const [x1, y1] = centre(message.node, nodes.length), [x2, y2] = centre(message.to, nodes.length), degrees = Math.atan2(y2 - y1, x2 - x1) * 180 / Math.PI;
    const open = () => inspect(message, nodes, options);
    const onkeydown = event => { if (event.key === "Enter" || event.key === " ") { event.preventDefault(); open(); } };
    return shape("g", { class: `${message.family} ${isReply ? "reply" : ""} ${message.accepts === false ? "rejects" : ""}`, transform: `translate(${x} ${y})`,
      // A moving message is replaced in every frame, and would drop the focus.
      tabindex: options.least ? undefined : 0, role: "button", "data-kind": message.kind, onpointerdown: open, onkeydown },
      shape("title", {}, headingOf(message, nodes)), shape("circle", { r: 11, class: "target" }), shape("circle", { r: message.family === "beat" ? 4 : 6 }),
      shape("path", { d: "M0,-4 L6,0 L0,4 z", fill: "currentColor", transform: `rotate(${degrees}) translate(${message.family === "beat" ? 5 : 7})` }),
      shape("text", {}, isReply ? message.accepts ? "+" : "\u2212" : ""));
  }));
}

// Shows the fields of a message, with any buttons that `onInspect` returns.
function inspect(message, nodes, { onInspect }) {
  const fields = message.fields.flatMap(([name, value]) => [make("dt", {}, name), make("dd", {}, value)]);
  $("message").replaceChildren(make("b", {}, headingOf(message, nodes), message.flight === null ? " (lost)" : ""), make("dl", {}, ...fields),
    make("p", {}, ...onInspect?.(message) ?? [], make("button", { onclick: closeMessage }, "Close")));
  $("message").hidden = false;
}

function closeMessage() {
  $("message").hidden = true;
}
