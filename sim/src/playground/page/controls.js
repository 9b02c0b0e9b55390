// The buttons that act on the selected node.
"use strict";

const isDown = look => !look || look.applied === null && !isEmptyMachine(look);
const isUp = look => !isDown(look);
const serves = look => look?.applied != null;

// Each button has an action, a label, a hint and a condition under which it is enabled.
const BASIC_GROUPS = [
  ["Key", [["put", "Write", "Write this key through the node", serves]]],
  ["Read", [["read", "Read", "Read this key from the node", serves]]],
  ["Node", [
    ["power-loss", "Cut power", "Stop the node and lose what it has not synced", isUp],
    ["start", "Start", "Start the node from its disk", isDown],
    ["isolate", "Isolate", "Partition the node from all others"],
    ["heal", "Heal", "Restore all links of the node", (_, { hasCuts }) => hasCuts],
    ["timeout", "Time out", "End the node's election timer now", (_, { hasTimer }) => hasTimer]]],
];
const MORE_GROUPS = [
  ["Topic", [
    ["create-topic", "Create", "Create this topic, with its partition on the node", serves],
    ["produce", "Produce", "Send ten records for this topic to the node's broker", serves],
    ["delete-topic", "Delete", "Delete this topic and its records", serves]]],
  ["Process", [
    ["kill", "Kill", "Kill the process; the operating system keeps its writes", isUp],
    ["pause", "Freeze", "Suspend the process while its clock runs on", look => isUp(look) && !look.paused],
    ["resume", "Thaw", "Resume the process", look => look?.paused]]],
  ["Network", [
    ["mute", "Mute", "Drop everything that the node sends"],
    ["cut", "Cut link to", "Cut the link to this peer in both directions"]]],
  ["Disk", [
    ["snapshot", "Snapshot", "Take a snapshot of the node's state", look => look?.applied > look?.snapshot],
    ["fill-disk", "Fill", "Take all free space", (_, { isFull }) => !isFull],
    ["free-disk", "Free", "Give the space back", (_, { isFull }) => isFull],
    ["corrupt", "Corrupt", "Kill the node and flip a bit in a durable log entry"],
    ["back-up", "Back up", "Copy the data directory"],
    ["restore", "Restore", "Restart the node from its old copy"],
    ["wipe", "Wipe", "Replace the disk with an empty one; the node loses its identity"]]],
  ["Members", [
    ["add", "Add", "Make the node a voter; a removed node first gets an empty disk", look => !look?.voter],
    ["remove", "Remove", "Remove the node from the cluster", look => look?.role !== "removed"],
    ["lead", "Make leader", "Ask the leader to hand over to the node", look => look?.voter && look.role !== "leader"]]],
];

const LEVELS = [["local", "local"], ["bounded", "at most 500 ms old"], ["linearizable", "linearizable"]];

// `act` gets the action, and its name and value.
function buildControls(nodes, select, act) {
  const field = (id, value) => make("input", { id, value, "aria-label": id, maxlength: 64, autocomplete: "off", spellcheck: "false" });
  const options = () => nodes.map(name => make("option", {}, name));
  const before = { Key: [field("key", "color"), "=", field("value", "blue")], Topic: [field("topic", "orders")],
    Read: [make("select", { id: "level", "aria-label": "Consistency level" }, ...LEVELS.map(([value, label]) => make("option", { value }, label)))] };
  const after = { Network: [make("select", { id: "peer", "aria-label": "Peer" }, ...options())] };
  const texts = { Key: () => [$("key").value.trim(), $("value").value], Read: () => [$("key").value.trim(), $("level").value], Topic: () => [$("topic").value.trim(), ""] };
  const textsOf = (group, action) => action === "cut" ? [$("peer").value, ""] : texts[group]?.() ?? ["", ""];
  const button = group => ([action, label, title]) => make("button", { id: action, title, onclick: () => act(action, ...textsOf(group, action)) }, label);
  const row = (name, ...children) => make("div", {}, make("span", {}, name), make("p", {}, ...children));
  const rows = groups => groups.map(([group, buttons]) => row(group, ...before[group] ?? [], ...buttons.map(button(group)), ...after[group] ?? []));
  $("actions").replaceChildren(
    make("p", { id: "hint" }, "Try this: once a leader is elected, select it, press Write, and watch the entry spread. Then cut its power, and watch the election. If Raft is new to you, ",
      make("a", { href: "#" + VARIANTS[0].name }, "take the first tour"), "."),
    row("Act on", ...nodes.map((name, node) => make("button", { id: "select-" + name, onclick: () => select(node) }, name))),
    ...rows(BASIC_GROUPS), make("details", {}, make("summary", {}, "More actions"), ...rows(MORE_GROUPS)));
  for (const id of ["key", "value"]) $(id).addEventListener("keydown", event => { if (event.key === "Enter") $("put").click(); });
}

const formFields = () => [...$("actions").querySelectorAll("input, select")];
const moreActions = () => $("actions").querySelector("details");

function readForm() {
  return { values: Object.fromEntries(formFields().map(field => [field.id, field.value])), isOpen: moreActions().open };
}

function fillForm({ values, isOpen }) {
  for (const field of formFields()) field.value = values[field.id];
  moreActions().open = isOpen;
}

function updateControls(state, nodes, selected) {
  const hasCuts = nodes.some((_, other) => isCut(state, selected, other) || isCut(state, other, selected));
  const facts = { hasCuts, isFull: state.full.has(selected), hasTimer: Boolean(state.timers[selected]) };
  for (const [action, , , isEnabled] of [...BASIC_GROUPS, ...MORE_GROUPS].flatMap(([, buttons]) => buttons)) {
    $(action).disabled = Boolean(isEnabled) && !isEnabled(state.looks[selected], facts);
  }
  nodes.forEach((name, node) => {
    $("select-" + name).setAttribute("aria-pressed", node === selected);
    $("peer").options[node].disabled = node === selected;
  });
  if ($("peer").selectedIndex === selected) $("peer").selectedIndex = (selected + 1) % nodes.length;
}
