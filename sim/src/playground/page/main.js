// Free play and tours: moves the time, and fetches the events that it needs.

import { buildControls, updateControls } from "./controls.js";
import { Timeline } from "./timeline.js";
import { $, draw, make } from "./view.js";

// Virtual time: how far events are fetched ahead, and where a session ends.
const AHEAD = 1500000, LONGEST = 300000000;
// Real milliseconds: how long the change to the next step of a tour takes, and a message is visible at least.
const TRANSITION = 1200, VISIBLE = 150;

const play = { plan: null, timeline: null, time: 0, seen: 0, until: 0, violation: null, running: true, selected: 0 };
let tours = [], tour = null;

function notify(text, tone) {
  Object.assign($("notice"), { textContent: text, className: tone, hidden: !text });
}

async function request(path, body) {
  const stopped = () => { throw new Error("The simulator does not respond. Run `holdfast-sim play` again; this session is kept."); };
  const response = await fetch(path, body === undefined ? {} : { method: "POST", body }).catch(stopped);
  if (!response.ok) throw new Error(await response.text());
  return response.json();
}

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
  const span = await request("events", JSON.stringify({ plan: { ...plan, until }, from }));
  if (!play.timeline) {
    play.timeline = new Timeline(span.nodes);
    buildControls(span.nodes, node => { play.selected = node; }, act);
  }
  play.timeline.replace(from, span.events);
  Object.assign(play, { plan, until: span.until, violation: span.violation, seen: Math.min(play.seen, span.until) });
}

const past = () => ({ ...play.plan, moves: play.plan.moves.filter(move => move.at <= play.time), until: play.time });

function act(action, name, value) {
  const node = play.selected;
  enqueue(async () => {
    const plan = past();
    plan.moves.push({ at: play.time, action, node, name, value });
    await load(plan, play.time, play.time);
    play.seen = play.time;
    notify(play.running ? "" : "The simulation is paused. Press Run or Step to see what follows.", "");
  });
}

async function begin(plan) {
  await load(plan, 0, plan.until);
  play.time = play.seen = Math.min(plan.until, play.until);
  $("guard").checked = plan.guard === "on";
  notify("", "");
}
const startOver = () => enqueue(() => begin({ seed: 1, guard: $("guard").checked ? "on" : "off", moves: [], until: 0 }));

function seek(time) {
  play.time = Math.round(Math.max(0, Math.min(time, play.until)));
  play.seen = Math.max(play.seen, play.time);
  if (play.time < play.until) return;
  if (play.violation) notify(`The run has stopped at a violation. Rewind to continue. ${play.violation}`, "bad");
  else if (play.time >= LONGEST) notify("A session ends after five virtual minutes. Rewind, or start over.", "");
  else return;
  play.running = false;
}

function stepBy(direction) {
  play.running = false;
  notify("", "");
  seek(play.timeline.neighbour(play.time, direction) ?? play.time + direction * 50000);
}

function toggleRunning() {
  play.running = !play.running;
  notify("", "");
}

async function save() {
  const { tape, hash } = await request("save", JSON.stringify(past()));
  const href = URL.createObjectURL(new Blob([tape], { type: "text/plain" }));
  make("a", { href, download: "playground.tape" }).click();
  notify(`Saved up to this moment. \`holdfast-sim replay playground.tape\` repeats the run, with hash ${hash}.`, "good");
}

function drawPlay(elapsed) {
  const rate = Number($("speed").value) * 1000;
  if (play.running && !changing) seek(play.time + elapsed * rate);
  if (!pending && !play.violation && play.until < LONGEST && play.until - play.time < AHEAD / 2 && $("notice").className !== "bad") {
    enqueue(() => load(play.plan, play.until, play.time), false);
  }
  const options = { selected: play.selected, select: node => { play.selected = node; }, hasBroker: true, least: play.running ? VISIBLE * rate : 0 };
  updateControls(draw(play.timeline, play.timeline.countUntil(play.time), play.time, options), play.timeline.nodes, play.selected);
  $("run").textContent = play.running ? "Pause" : "Run";
  Object.assign($("scrub"), { max: play.seen, value: play.time });
}

// The address names the tour and its step, as in #orphan-sweep/off/3.
async function followAddress() {
  const [, name, step] = location.hash.match(/^#([\w-]+\/\w+)(?:\/(\d+))?$/) ?? [];
  const group = tours.find(entry => entry.variants.some(variant => variant.name === name));
  if (group && tour?.name !== name) {
    const loaded = await request("tours/" + name);
    tour = { ...loaded, name, group, timeline: new Timeline(loaded.nodes, loaded.events), step: -2 };
  }
  if (!group) tour = null;
  notify("", "");
  document.body.className = tour ? "tour" : "play";
  $("tour").value = group ? group.variants[0].name : "";
  if (tour) showStep(Math.max(0, Math.min(tour.steps.length, Number(step ?? 1)) - 1));
}

function showStep(step) {
  const timeOf = n => tour.events[tour.steps[n].end - 1].at, isLast = step === tour.steps.length - 1;
  const moves = step === tour.step + 1 && !matchMedia("(prefers-reduced-motion: reduce)").matches;
  Object.assign(tour, { step, to: timeOf(step), from: timeOf(moves ? step - 1 : step), elapsed: 0 });
  $("count").textContent = `${step + 1} of ${tour.steps.length}`;
  $("caption").textContent = tour.steps[step].caption;
  Object.assign($("verdict"), { textContent: isLast ? tour.verdict ?? "" : "", className: tour.lost ? "bad" : "good" });
  $("previous").disabled = step === 0;
  $("next").disabled = isLast;
  $("variants").replaceChildren(...tour.group.variants.map(({ name, title }) =>
    make("button", { "aria-pressed": name === tour.name, onclick: () => { location.hash = name; } }, title)));
}
function turn(direction) {
  if (tour.steps[tour.step + direction]) location.hash = `${tour.name}/${tour.step + direction + 1}`;
}

function drawTour(elapsed) {
  tour.elapsed += elapsed;
  const share = Math.min(1, tour.elapsed / TRANSITION), time = tour.from + share * (tour.to - tour.from);
  const count = Math.min(tour.steps[tour.step].end, tour.timeline.countUntil(time));
  const least = share < 1 ? VISIBLE * (tour.to - tour.from) / TRANSITION : 0;
  draw(tour.timeline, count, time, { select: () => {}, hasBroker: "verdict" in tour, least });
}

let lastFrame = 0;
function frame(now) {
  requestAnimationFrame(frame);
  // A hidden tab gets no frames, and its time must not jump afterwards.
  const elapsed = Math.min(100, now - lastFrame);
  lastFrame = now;
  if (tour) drawTour(elapsed); else if (play.timeline) drawPlay(elapsed);
}

const on = (id, type, listener) => $(id).addEventListener(type, listener);
on("run", "click", toggleRunning);
on("step", "click", () => stepBy(1));
on("back", "click", () => stepBy(-1));
on("scrub", "input", () => { play.running = false; notify("", ""); seek(Number($("scrub").value)); });
on("reset", "click", () => { startOver(); play.running = true; });
on("save", "click", () => enqueue(save));
on("open", "click", () => $("file").click());
on("file", "change", () => {
  const [file] = $("file").files;
  if (file) enqueue(async () => { play.running = false; $("file").value = ""; await begin(await request("open", await file.slice(0, 500000).text())); });
});
on("guard", "change", () => enqueue(async () => {
  const guard = $("guard").checked ? "on" : "off";
  await load({ ...play.plan, guard }, 0, play.time);
  notify(`The same moves have run again from the start, with the guard ${guard}.`, "");
}));
on("tour", "change", () => { location.hash = $("tour").value; $("tour").blur(); });
on("next", "click", () => turn(1));
on("previous", "click", () => turn(-1));
window.addEventListener("hashchange", () => enqueue(followAddress));
document.addEventListener("keydown", event => {
  if (event.target.matches("input, select") || event.ctrlKey || event.metaKey || event.altKey) return;
  const direction = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
  if (direction) (tour ? turn : stepBy)(direction);
  else if (event.key === " " && !tour && !event.target.matches("button")) toggleRunning();
  else return;
  event.preventDefault();
});

startOver();
enqueue(async () => {
  tours = await request("tours");
  $("tour").append(...tours.map(({ title, variants }) => make("option", { value: variants[0].name }, title)));
  await followAddress();
});
requestAnimationFrame(frame);
