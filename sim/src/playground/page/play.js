// Free play: moves the time, and fetches the events that it needs from the simulator.
"use strict";

// Virtual time: how far a step looks for the next event, and where a session ends.
const AHEAD = 1500000, LONGEST = 300000000;
// Virtual time between two writes. A log would store closer ones as one batch, which fills no segment for a snapshot to discard.
const WRITE_GAP = 10000;
// Real milliseconds: how long the simulator may work before the page says so, and how far the clock may jump after a late response.
const SILENT_WORK = 250, LONGEST_JUMP = 100;
const LONGEST_TAPE = 500000;

const play = { plan: null, timeline: null, time: 0, seen: 0, until: 0, violation: null, running: true, selected: 0 };

// Tasks run one after the other, and time stands still while one of them may change the past.
let queue = Promise.resolve(), pending = 0, changing = 0;
function enqueue(task, changesPast = true) {
  pending += 1;
  changing += changesPast;
  queue = queue.then(task).catch(error => { play.running = false; notify(error.message, "bad"); })
    .finally(() => { pending -= 1; changing -= changesPast; });
}

// Makes this the plan, unless it is rejected.
// The simulator continues a session that has not passed a new move, and otherwise runs it again from its start.
// So the page requests only the time that it shows.
async function load(plan, from, time) {
  const until = Math.max(Math.min(LONGEST, time), ...plan.moves.map(move => move.at));
  const span = await simulator.request("events", JSON.stringify({ plan: { ...plan, until }, from }));
  if (!play.timeline) {
    play.timeline = new Timeline(span.nodes);
    buildControls(span.nodes, node => { play.selected = node; }, act);
  }
  play.timeline.replace(from, span.events);
  Object.assign(play, { plan, until: span.until, violation: span.violation, seen: Math.min(play.seen, span.until) });
  play.time = Math.min(play.time, span.until);
}

const isAtViolation = () => Boolean(play.violation) && play.time >= play.until;

const past = () => ({ ...play.plan, moves: play.plan.moves.filter(move => move.at <= play.time), until: play.time });

function act(action, name, value, node = play.selected) {
  closeMessage();
  enqueue(async () => {
    const { timeline } = play, look = timeline.stateAfter(timeline.countUntil(play.time)).looks[node];
    const warnings = [...warningsOfAction(action, timeline.nodes[node], look, name), ...warningsOfRewind(play.plan, play.time)];
    if (!await agrees(warnings, "Continue")) return;
    const plan = past(), lastWrite = plan.moves.findLast(move => move.action === "put");
    const at = action === "put" && lastWrite ? Math.min(LONGEST, Math.max(play.time, lastWrite.at + WRITE_GAP)) : play.time;
    plan.moves.push({ at, action, node, name, value });
    await load(plan, play.time, at);
    play.time = play.seen = play.until;
    notify(play.running || isAtViolation() ? "" : "The run is paused. Press Run or Step.");
  });
}

async function begin(plan) {
  await load(plan, 0, plan.until);
  play.time = play.seen = Math.min(plan.until, play.until);
  $("guard").checked = plan.guard === "on";
  closeMessage();
  notify("");
}

// Asks first if the session has moves. Then pauses or runs the new one.
async function replaceSession(plan, label, running) {
  if (!await agrees(warningsOfReplacement(play.plan), label)) return;
  await begin(plan);
  play.running = running;
}

// Returns false if the session has moves, and cannot be kept.
function keepSession() {
  if (!play.timeline) return true;
  const { plan, seen, time, running, selected } = play;
  return storeSession({ plan: { ...plan, until: seen }, time, running, selected, speed: $("speed").value, form: readForm() }) || !plan.moves.length;
}

async function resume({ plan, time, running, selected, speed, form }) {
  $("loaded").textContent = "Restoring the session";
  try {
    await begin(plan);
  } catch (error) {
    await begin(newPlan());
    return notify(`The previous session cannot be restored: ${error.message}`, "bad");
  }
  Object.assign(play, { time: Math.min(time, play.until), running, selected });
  $("speed").value = speed;
  if (form) fillForm(form);
}

const newPlan = () => ({ seed: 1, guard: $("guard").checked ? "on" : "off", moves: [], until: 0 });

function showProgress(received, total) {
  const megabytes = bytes => (bytes / 1e6).toFixed(1);
  if (total) $("progress").value = received / total;
  $("received").textContent = `${megabytes(received)}${total ? " of " + megabytes(total) : ""} MB`;
}

// Loads the simulator when free play is first opened. After a failure, opening it again is another attempt.
let isStarted = false;
async function start() {
  if (isStarted) return;
  isStarted = true;
  $("progress").hidden = false;
  $("loaded").textContent = "Loading the simulator";
  try {
    await simulator.load(showProgress);
    const stored = storedSession();
    await (stored ? resume(stored) : begin(newPlan()));
  } catch (error) {
    isStarted = false;
    $("progress").hidden = true;
    $("received").textContent = "";
    $("loaded").textContent = error.message;
  }
}

function seek(time) {
  play.time = Math.round(Math.max(0, Math.min(time, play.until)));
  play.seen = Math.max(play.seen, play.time);
  if (play.time >= LONGEST) notify("A session ends after five virtual minutes. Rewind, or start over.");
  if (play.time >= LONGEST || isAtViolation()) play.running = false;
}

// Virtual time that has passed while the simulator was busy.
let owed = 0;
function runOn(elapsed, rate) {
  if (play.time < play.until || play.violation || play.time >= LONGEST) return seek(play.time + elapsed * rate);
  owed = Math.min(owed + elapsed * rate, LONGEST_JUMP * rate);
  if (pending) return;
  const from = play.time, time = Math.ceil(from + owed);
  owed = 0;
  enqueue(async () => {
    await load(play.plan, from, time);
    // The player may have rewound meanwhile.
    if (play.time === from) seek(time);
  }, false);
}

function stopAndDismiss() {
  play.running = false;
  dismiss();
}

function stepBy(direction) {
  if (!play.timeline) return;
  stopAndDismiss();
  enqueue(async () => {
    const neighbour = () => play.timeline.neighbour(play.time, direction);
    const looksAhead = direction > 0 && !play.violation && neighbour() === undefined;
    if (looksAhead) await load(play.plan, play.until, Math.max(play.until, play.time + AHEAD));
    seek(neighbour() ?? play.time + direction * 50000);
  });
}

function toggleRunning() {
  play.running = !play.running;
  dismiss();
}

async function openTape(file) {
  if (file.size > LONGEST_TAPE) throw new Error(`A tape has at most ${LONGEST_TAPE} bytes here, and this file has ${file.size}.`);
  await replaceSession(await simulator.request("open", await file.text()), "Open tape", false);
}

async function save() {
  const { tape, hash } = await simulator.request("save", JSON.stringify(past()));
  const href = URL.createObjectURL(new Blob([tape], { type: "text/plain" }));
  make("a", { href, download: "playground.tape" }).click();
  notify(`Saved up to this moment. \`holdfast-sim replay playground.tape\` repeats the run${hash ? ", with hash " + hash : ""}.`, "good");
}

// Pauses, and returns the buttons that act on a message.
function onInspect(message) {
  play.running = false;
  if (message.flight === null || progressOf(message, play.time) >= 1) return [];
  return [["drop", "Drop"], ["delay", "Delay by 100 ms"]].map(([id, label]) => make("button", { id, onclick: () => act(id, String(message.id), "", message.node) }, label));
}

// Real milliseconds for which the simulator has kept the time from moving.
let workedFor = 0;
function drawPlay(elapsed) {
  document.body.classList.toggle("loading", !play.timeline);
  if (!play.timeline) return;
  const rate = Number($("speed").value) * 1000;
  if (play.running && !changing) runOn(elapsed, rate);
  workedFor = changing && !$("question").open ? workedFor + elapsed : 0;
  $("working").hidden = workedFor < SILENT_WORK;
  const options = { selected: play.selected, select: node => { play.selected = node; }, onInspect, hasBroker: true, least: play.running ? VISIBLE * rate : 0 };
  updateControls(draw(play.timeline, play.timeline.countUntil(play.time), play.time, options), play.timeline.nodes, play.selected);
  const violation = isAtViolation() ? `The run has stopped at a violation. Rewind, and then act differently. ${play.violation}` : "";
  if ($("violation").textContent !== violation) Object.assign($("violation"), { textContent: violation, hidden: !violation });
  $("run").textContent = play.running ? "Pause" : "Run";
  Object.assign($("scrub"), { max: play.seen, value: play.time });
}

on("run", "click", toggleRunning);
on("step", "click", () => stepBy(1));
on("back", "click", () => stepBy(-1));
on("scrub", "input", () => { stopAndDismiss(); seek(Number($("scrub").value)); });
on("reset", "click", () => enqueue(() => replaceSession(newPlan(), "Start over", true)));
on("save", "click", () => enqueue(save));
on("open", "click", () => $("file").click());
on("file", "change", () => {
  const [file] = $("file").files;
  $("file").value = "";
  if (file) enqueue(() => openTape(file));
});
on("guard", "change", () => enqueue(async () => {
  const guard = $("guard").checked ? "on" : "off";
  await load({ ...play.plan, guard }, 0, play.seen);
  notify(`The same moves have run again from the start, with the guard ${guard}.`);
}));
// A phone may discard a hidden tab without another event.
document.addEventListener("visibilitychange", keepSession);
window.addEventListener("beforeunload", event => { if (!keepSession()) event.preventDefault(); });

const freePlay = { start, draw: drawPlay, step: stepBy, toggle: toggleRunning };
