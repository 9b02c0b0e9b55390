// The events of a run, and the state of the cluster after any number of them. Times are microseconds.
"use strict";

const KEPT_MESSAGES = 200, KEPT_NOTES = 60;
// How long a lost message is shown.
const LOST_FOR = 12000;

// How much of its way a message has come. `least` keeps a quick one visible while time runs fast.
function progressOf(message, time, least = 0) {
  const start = message.start ?? 0;
  return start + (1 - start) * (time - message.at) / Math.max(message.flight ?? LOST_FOR, least, 1);
}

class Timeline {
  constructor(nodes, events = []) {
    this.nodes = nodes;
    this.events = [];
    this.replace(0, events);
  }

  // Replaces the events from a time onwards.
  replace(from, events) {
    const kept = this.countUntil(from - 1);
    this.events.length = kept;
    for (const event of events) this.events.push(event);
    if (!this.state || this.state.count > kept) this.state = this.initial();
  }

  // The number of events at or before a time.
  countUntil(time) {
    let low = 0, high = this.events.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      if (this.events[middle].at <= time) low = middle + 1; else high = middle;
    }
    return low;
  }

  // The time of the nearest event after (+1) or before (-1) a time. Heartbeats and timers do not count.
  neighbour(time, direction) {
    const start = direction > 0 ? this.countUntil(time) : this.countUntil(time - 1) - 1;
    for (let n = start; n >= 0 && n < this.events.length; n += direction) {
      const { type, at, node, timer, ...rest } = this.events[n];
      if (Object.keys(rest).length && rest.family !== "beat") return at;
    }
    return undefined;
  }

  initial() {
    return { count: 0, looks: this.nodes.map(() => null), timers: [], full: new Set(), cuts: new Map(), messages: [], notes: [], omittedNotes: 0, misled: new Map(), verdict: null };
  }

  stateAfter(count) {
    if (count < this.state.count) this.state = this.initial();
    const state = this.state;
    for (; state.count < count; state.count += 1) APPLY[this.events[state.count].type]?.(state, this.events[state.count]);
    return state;
  }
}

// Marks a node's mistake, and remembers the applied index of the state that has led to it.
function blame(state, note) {
  note.tone = "bad";
  state.misled.set(note.node, note.applied);
}

const APPLY = {
  look(state, { type, at, node, timer, ...changes }) {
    if (timer !== undefined) state.timers[node] = timer === null ? null : at + timer * 1000;
    if (Object.keys(changes).length) state.looks[node] = { ...state.looks[node], ...changes };
  },
  sent(state, event) {
    // A delayed message may outlive many later ones.
    if (state.messages.length > KEPT_MESSAGES) state.messages = state.messages.filter(it => progressOf(it, event.at, 200000) < 1);
    state.messages.push(event);
  },
  rescheduled(state, { id, at, flight }) {
    state.messages = state.messages.flatMap(it => it.id !== id ? it : flight === null ? [] : { ...it, start: progressOf(it, at), at, flight });
  },
  cut(state, { links, by }) {
    for (const link of links.map(String)) state.cuts.set(link, (state.cuts.get(link) || 0) + by);
  },
  verdict(state, event) {
    state.verdict = event;
    const cause = state.notes.findLast(note => note.text === event.cause);
    if (cause) blame(state, cause);
  },
  note(state, event) {
    if (event.full === true) state.full.add(event.node);
    if (event.full === false) state.full.delete(event.node);
    const last = state.notes.at(-1);
    if (last?.text === event.text) last.times += 1; else state.notes.push({ ...event, times: 1 });
    const note = Object.assign(state.notes.at(-1), { lastAt: event.at, applied: state.looks[event.node]?.applied });
    if (state.notes.length > KEPT_NOTES) state.omittedNotes += state.notes.shift().times;
    if (event.tone === "bad") blame(state, note);
  },
};
