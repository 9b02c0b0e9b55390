// The events of a run, and the state of the cluster after any number of them. Times are microseconds.

const KEPT_MESSAGES = 200, KEPT_NOTES = 60;
export const isHeartbeat = event => event.kind === "Heartbeat" || event.kind === "HeartbeatReply";

export class Timeline {
  constructor(nodes, events = []) {
    this.nodes = nodes;
    this.events = [];
    this.replace(0, events);
  }

  // Replaces the events from a time onwards.
  replace(from, events) {
    const kept = this.countUntil(from - 1);
    this.events = this.events.slice(0, kept).concat(events);
    this.arrivals = new Map(this.events.filter(event => event.type === "arrived").map(event => [event.id, event.at]));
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

  // The time of the nearest event after (+1) or before (-1) a time. Heartbeats do not count.
  neighbour(time, direction) {
    const start = direction > 0 ? this.countUntil(time) : this.countUntil(time - 1) - 1;
    for (let n = start; n >= 0 && n < this.events.length; n += direction) {
      const event = this.events[n];
      if (event.type === "look" || event.type === "note" || (event.type === "sent" && !isHeartbeat(event))) return event.at;
    }
    return undefined;
  }

  initial() {
    return { count: 0, looks: this.nodes.map(() => null), full: new Set(), cuts: new Map(), messages: [], notes: [] };
  }

  stateAfter(count) {
    if (count < this.state.count) this.state = this.initial();
    const state = this.state;
    for (; state.count < count; state.count += 1) apply(state, this.events[state.count]);
    return state;
  }
}

function keep(list, item, most) {
  list.push(item);
  if (list.length > most) list.shift();
}

function apply(state, event) {
  if (event.type === "look") state.looks[event.node] = event.look;
  if (event.type === "sent") keep(state.messages, event, KEPT_MESSAGES);
  if (event.type === "cut") {
    for (const link of event.links.map(String)) state.cuts.set(link, (state.cuts.get(link) || 0) + event.by);
  }
  if (event.type === "note") {
    if (event.begins === "disk-full") state.full.add(event.node);
    if (event.ends === "disk-full") state.full.delete(event.node);
    const last = state.notes.at(-1);
    if (last && last.text === event.text && last.node === event.node) last.times += 1;
    else keep(state.notes, { ...event, times: 1 }, KEPT_NOTES);
  }
}
