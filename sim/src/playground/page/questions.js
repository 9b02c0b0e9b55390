// Asks before an action destroys something.
"use strict";

const countMoves = count => count === 1 ? "1 move" : `${count} moves`;

// Resolves to true if the player agrees to the warnings, or if there are none.
function agrees(warnings, label) {
  if (!warnings.length) return Promise.resolve(true);
  const dialog = $("question");
  $("warning").textContent = warnings.join(" ");
  $("agree").textContent = label;
  dialog.returnValue = "";
  dialog.showModal();
  return new Promise(resolve => dialog.addEventListener("close", () => {
    // The dialog returns the focus to the button that has opened it.
    if (usesPointer) document.activeElement.blur();
    resolve(dialog.returnValue === "agree");
  }, { once: true }));
}

// What an action erases on the node with this name and look.
function warningsOfAction(action, node, look, topic) {
  const contents = "its log, its state and its broker's records";
  if (action === "wipe") return [`This erases the disk of ${node}: ${contents}.`];
  if (action === "add" && look?.role === "removed") return [`${node} was removed, and can return only as a new member. This erases its disk: ${contents}.`];
  if (action === "restore") return [`This replaces the disk of ${node} with its backup, and erases what it has stored since.`];
  if (action === "corrupt") return [`This kills ${node} and damages an entry of its log.`];
  if (action === "delete-topic") return [`This deletes the topic ${topic} and its records.`];
  return [];
}

function warningsOfRewind(plan, time) {
  const count = plan.moves.filter(move => move.at > time).length;
  return count ? [`Acting in the past discards ${countMoves(count)} after this moment.`] : [];
}

function warningsOfReplacement(plan) {
  return plan.moves.length ? [`This discards the session and its ${countMoves(plan.moves.length)}. Save tape keeps a copy.`] : [];
}
