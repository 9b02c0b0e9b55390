// The buttons that act on the selected node.

import { $, isCut, make } from "./view.js";

const isDown = look => !look || look.applied === null && look.role !== "spare";
const isUp = look => !isDown(look);
const serves = look => look?.applied != null;

// Each button has an action, a label, a hint and a condition under which it is enabled.
const GROUPS = [
  ["Key", [["put", "Write", "Write this key through the node", serves]]],
  ["Topic", [
    ["create-topic", "Create", "Create this topic, with its partition on the node", serves],
    ["produce", "Produce", "Send ten records for this topic to the node's broker", serves],
    ["delete-topic", "Delete", "Delete this topic", serves]]],
  ["Process", [
    ["power-loss", "Cut power", "Stop the node and lose what it has not synced", isUp],
    ["kill", "Kill", "Kill the process; the operating system keeps its writes", isUp],
    ["start", "Start", "Start the node from its disk", isDown],
    ["pause", "Freeze", "Suspend the process while its clock runs on", look => isUp(look) && !look.paused],
    ["resume", "Thaw", "Resume the process", look => look?.paused]]],
  ["Network", [
    ["isolate", "Isolate", "Partition the node from all others"],
    ["mute", "Mute", "Drop everything that the node sends"],
    ["heal", "Heal", "Restore all links of the node", (_, { hasCuts }) => hasCuts],
    ["cut", "Cut link to", "Cut the link to this peer in both directions"]]],
  ["Disk", [
    ["fill-disk", "Fill", "Take all free space", (_, { isFull }) => !isFull],
    ["free-disk", "Free", "Give the space back", (_, { isFull }) => isFull],
    ["corrupt", "Corrupt", "Kill the node and flip a bit in a durable log entry"],
    ["back-up", "Back up", "Copy the data directory"],
    ["restore", "Restore", "Restart the node from its old copy"],
    ["wipe", "Wipe", "Replace the disk with an empty one; the node loses its identity"]]],
  ["Members", [
    ["add", "Add", "Make the node a voter", look => !look?.voter],
    ["remove", "Remove", "Remove the node from the cluster", look => look?.role !== "removed"],
    ["lead", "Make leader", "Ask the leader to hand over to the node", look => look?.voter && look.role !== "leader"]]],
];

// `act` gets the action, and its name and value.
export function buildControls(nodes, select, act) {
  const field = (id, value) => make("input", { id, value, "aria-label": id, maxlength: 64, autocomplete: "off", spellcheck: "false" });
  const options = () => nodes.map(name => make("option", {}, name));
  const before = { Key: [field("key", "color"), "=", field("value", "blue")], Topic: [field("topic", "orders")] };
  const after = { Network: [make("select", { id: "peer", "aria-label": "Peer" }, ...options())] };
  const texts = { Key: () => [$("key").value.trim(), $("value").value], Topic: () => [$("topic").value.trim(), ""] };
  const textsOf = (group, action) => action === "cut" ? [$("peer").value, ""] : texts[group]?.() ?? ["", ""];
  const button = group => ([action, label, title]) => make("button", { id: action, title, onclick: () => act(action, ...textsOf(group, action)) }, label);
  const row = (name, ...children) => make("div", {}, make("span", {}, name), make("p", {}, ...children));
  $("actions").replaceChildren(
    row("Act on", ...nodes.map((name, node) => make("button", { id: "select-" + name, onclick: () => select(node) }, name))),
    ...GROUPS.map(([group, buttons]) => row(group, ...before[group] ?? [], ...buttons.map(button(group)), ...after[group] ?? [])));
  for (const id of ["key", "value"]) $(id).addEventListener("keydown", event => { if (event.key === "Enter") $("put").click(); });
}

export function updateControls(state, nodes, selected) {
  const hasCuts = nodes.some((_, other) => isCut(state, selected, other) || isCut(state, other, selected));
  const facts = { hasCuts, isFull: state.full.has(selected) };
  for (const [action, , , isEnabled] of GROUPS.flatMap(([, buttons]) => buttons)) {
    $(action).disabled = Boolean(isEnabled) && !isEnabled(state.looks[selected], facts);
  }
  nodes.forEach((name, node) => {
    $("select-" + name).setAttribute("aria-pressed", node === selected);
    $("peer").options[node].disabled = node === selected;
  });
  if ($("peer").selectedIndex === selected) $("peer").selectedIndex = (selected + 1) % nodes.length;
}
