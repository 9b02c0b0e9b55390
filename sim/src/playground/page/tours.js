// Steps through the tours, and hands over to free play.
"use strict";

// Real milliseconds: how long the change to the next step takes, and a message is visible at least.
const SHORTEST_TRANSITION = 700, LONGEST_TRANSITION = 3500, VISIBLE = 150;
// Real milliseconds for each virtual one.
const SLOWDOWN = 30;

let tour = null;
const loaded = new Map();

// The script of each variant calls this.
function addTour(file, { nodes, tick, pairs, events }) {
  let at = 0;
  const unpacked = events.map(([ticks, ...numbers]) => ({ at: at += ticks * tick, ...Object.fromEntries(numbers.map(n => pairs[n])) }));
  const steps = unpacked.flatMap(({ type, at, text }, n) => type === "caption" ? { count: n + 1, at, text } : []);
  loaded.set(file, { timeline: new Timeline(nodes, unpacked), steps });
}

const neighbourOf = direction => VARIANTS[VARIANTS.findIndex(it => it.name === tour.name) + direction];

function showStep(position) {
  const step = Math.ceil(position), { steps } = tour, following = step === steps.length - 1 ? neighbourOf(1) ?? null : undefined;
  const moves = step === tour.step + 1 && !matchMedia("(prefers-reduced-motion: reduce)").matches;
  const from = steps[moves || step > position ? step - 1 : step].at, span = steps[step].at - from;
  const duration = Math.max(SHORTEST_TRANSITION, Math.min(LONGEST_TRANSITION, span / 1000 * SLOWDOWN));
  Object.assign(tour, { step, from, span, duration, elapsed: 0, frozenAt: step > position ? position % 1 : null });
  $("count").textContent = `${step + 1} of ${steps.length}`;
  $("caption").textContent = steps[step].text;
  $("previous").disabled = step === 0 && !neighbourOf(-1);
  $("next").disabled = following === null;
  $("next").textContent = (!following ? "Next" : following.tour === tour.tour ? `Now ${following.title}` : "Next tour") + " \u25b6";
  const variants = VARIANTS.filter(it => it.tour === tour.tour), hadFocus = $("variants").contains(document.activeElement);
  $("variants").replaceChildren(...variants.map(({ name, title }) => make("button", { "aria-pressed": name === tour.name, onclick: () => goTo(name) }, title)));
  if (hadFocus) $("variants").querySelector("[aria-pressed=true]").focus();
}

function turn(direction) {
  const other = neighbourOf(direction);
  if (tour.steps[tour.step + direction]) goTo(`${tour.name}/${tour.step + direction + 1}`);
  else if (other) goTo(`${other.name}/${direction > 0 ? 1 : 99}`);
}

function drawTour(elapsed) {
  tour.elapsed += elapsed;
  const share = tour.frozenAt ?? Math.min(1, tour.elapsed / tour.duration), time = tour.from + share * tour.span;
  const count = Math.min(tour.steps[tour.step].count, tour.timeline.countUntil(time));
  draw(tour.timeline, count, time, { hasBroker: tour.hasBroker, least: share < 1 ? VISIBLE * tour.span / tour.duration : 0 });
}

const isPlaying = () => document.body.classList.contains("play");

let lastFrame = 0;
function frame(now) {
  requestAnimationFrame(frame);
  // A hidden tab gets no frames, and its time must not jump afterwards.
  const elapsed = Math.min(100, now - lastFrame);
  lastFrame = now;
  if (tour) drawTour(elapsed); else if (isPlaying()) freePlay.draw(elapsed);
}

function dismiss() {
  closeMessage();
  notify("");
}

const on = (id, type, listener) => $(id).addEventListener(type, listener);
on("tour", "change", () => goTo($("tour").value));
on("next", "click", () => turn(1));
on("previous", "click", () => turn(-1));
on("notice", "click", () => { if (getSelection().isCollapsed) notify(""); });
// A control that the pointer has used gives up the focus. Otherwise Space would use it again instead of pausing.
let usesPointer = false;
document.addEventListener("pointerdown", () => { usesPointer = true; });
document.addEventListener("click", event => { if (event.detail) event.target.closest("button, summary")?.blur(); });
document.addEventListener("change", event => { if (usesPointer && event.target.matches("select, [type=checkbox]")) event.target.blur(); });
window.addEventListener("hashchange", followAddress);
document.addEventListener("keydown", event => {
  usesPointer = false;
  if ($("question").open || !(tour || isPlaying())) return;
  // The menu of tours and the slider do not keep the arrow keys for themselves.
  if (event.target.matches("input:not(#scrub), select:not(#tour)") || event.ctrlKey || event.metaKey || event.altKey) return;
  const direction = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
  if (direction) (tour ? turn : freePlay.step)(direction);
  else if (event.key === "Escape") dismiss();
  else if (event.key === " " && !tour && !event.target.matches("button, summary, select, [role=button]")) freePlay.toggle();
  else return;
  event.preventDefault();
});
document.addEventListener("DOMContentLoaded", () => {
  const firsts = VARIANTS.filter((it, n) => it.tour !== VARIANTS[n - 1]?.tour);
  const group = (label, hasBroker) => make("optgroup", { label }, ...firsts.filter(it => it.hasBroker === hasBroker).map(it => make("option", { value: it.name }, it.tour)));
  $("tour").append(make("option", { value: "", hidden: "" }, "Choose a tour"), make("option", { value: FREE_PLAY }, "Free play (or choose a guided tour)"), group("Raft", false), group("A broker on Raft", true));
  followAddress();
  requestAnimationFrame(frame);
});
