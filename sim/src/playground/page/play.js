// Free play: moves the time, and fetches the events that it needs from the simulator.
"use strict";

// Virtual time: how far events are fetched ahead, and where a session ends.
const AHEAD = 1500000, LONGEST = 300000000;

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
async function load(plan, from, time) {
  const until = Math.max(Math.min(LONGEST, time + AHEAD), ...plan.moves.map(move => move.at));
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
    const plan = past();
    plan.moves.push({ at: play.time, action, node, name, value });
    await load(plan, play.time, play.time);
    play.seen = play.time;
    notify(play.running || isAtViolation() ? "" : "The simulation is paused. Press Run or Step to see what follows.");
  });
}

async function begin(plan) {
  await load(plan, 0, plan.until);
  play.time = play.seen = Math.min(plan.until, play.until);
  $("guard").checked = plan.guard === "on";
  closeMessage();
  notify("");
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
    await begin(newPlan());
  } catch (error) {
    isStarted = false;
    $("progress").hidden = true;
    $("received").textContent = "";
    $("loaded").textContent = error.message;
  }
}

function seek(time) {
  closeMessage();
  play.time = Math.round(Math.max(0, Math.min(time, play.until)));
  play.seen = Math.max(play.seen, play.time);
  if (play.time >= LONGEST) notify("A session ends after five virtual minutes. Rewind, or start over.");
  if (play.time >= LONGEST || isAtViolation()) play.running = false;
}

function stepBy(direction) {
  if (!play.timeline) return;
  play.running = false;
  notify("");
  seek(play.timeline.neighbour(play.time, direction) ?? play.time + direction * 50000);
}

function toggleRunning() {
  play.running = !play.running;
  notify("");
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

function drawPlay(elapsed) {
  document.body.classList.toggle("loading", !play.timeline);
  if (!play.timeline) return;
  const rate = Number($("speed").value) * 1000;
  if (play.running && !changing) seek(play.time + elapsed * rate);
  if (!pending && !play.violation && play.until < LONGEST && play.until - play.time < AHEAD / 2 && $("notice").className !== "bad") {
    enqueue(() => load(play.plan, play.until, play.time), false);
  }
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
on("scrub", "input", () => { play.running = false; notify(""); seek(Number($("scrub").value)); });
on("reset", "click", () => { enqueue(() => begin(newPlan())); play.running = true; });
on("save", "click", () => enqueue(save));
on("open", "click", () => $("file").click());
on("file", "change", () => {
  const [file] = $("file").files;
  if (file) enqueue(async () => { play.running = false; $("file").value = ""; await begin(await simulator.request("open", await file.slice(0, 500000).text())); });
});
on("guard", "change", () => enqueue(async () => {
  const guard = $("guard").checked ? "on" : "off";
  await load({ ...play.plan, guard }, 0, play.time);
  notify(`The same moves have run again from the start, with the guard ${guard}.`);
}));

const freePlay = { start, draw: drawPlay, step: stepBy, toggle: toggleRunning };
