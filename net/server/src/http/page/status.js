// Shows /v1/status and /v1/next-step. The node decides the verdict and the lag, and this script only displays them.
// Names and reasons are untrusted, so they are only ever set as text.
"use strict";

const PAUSE_MS = 1000;
const BACKGROUND_PAUSE_MS = 5000;
const STATUS_TIMEOUT_MS = 5000;
/** The steps may need a list of the partitions of every member. */
const STEPS_TIMEOUT_MS = 30000;
/** That list is expensive, so a request for the steps is followed by a pause of this many times its duration. */
const STEPS_PAUSE_FACTOR = 4;
const MARKS = { ok: "✓ ", warning: "! ", critical: "✗ " };

/** The last response of /v1/status. It remains after a failure, for its addresses. */
let latest = null;
/** Why the last request for the status failed, or null. */
let failure = null;
/** The texts of the steps. */
let steps = [];
let stepsDueAt = 0;
const rates = [];
let before = null;
/** Ends the pause between two polls. */
let wake = () => {};

const byId = (id) => document.getElementById(id);
const number = (value) => value.toLocaleString("en");
const mebibytes = (bytes) => number(Math.floor(bytes / 2 ** 20));

function element(tag, className, ...children) {
  const made = document.createElement(tag);
  if (className) made.className = className;
  made.append(...children);
  return made;
}

/** Gives `parent` these children. Unchanged nodes stay, so that the selection and the focus survive. */
function update(parent, children) {
  children.forEach((child, position) => {
    const old = parent.childNodes[position];
    if (!old) parent.append(child);
    else if (old.cloneNode().isEqualNode(child.cloneNode())) update(old, [...child.childNodes]);
    else old.replaceWith(child);
  });
  while (parent.childNodes.length > children.length) parent.lastChild.remove();
}

function setText(id, text) {
  update(byId(id), text ? [new Text(text)] : []);
}

/** The parts of a text, with the commands between backticks as code. */
function prose(text) {
  return text.split(/`([^`]*)`/).map((part, position) => (position % 2 ? element("code", "", part) : part));
}

function list(heading, tag, items) {
  if (items.length === 0) return [];
  return [element("h2", "", heading), element(tag, "", ...items.map((parts) => element("li", "", ...parts)))];
}

function alarmList(status) {
  const item = (text, position) => [element("b", "", status.alarm_kinds?.[position] ?? "other"), " on ", ...prose(text)];
  return list("Alarms", "ul", (status.alarms ?? []).map(item));
}

function fact(value, name, ...more) {
  return element("div", "fact", element("b", "", value), element("span", "", name), ...more);
}

const highestCommit = (status) => Math.max(0, ...status.members.map((member) => member.commit ?? 0));

/** Records the entries committed per second since the previous poll. */
function recordRate(commit) {
  const now = performance.now();
  if (before && now > before.at && commit >= before.commit) {
    rates.push((commit - before.commit) * 1000 / (now - before.at));
    if (rates.length > 60) rates.shift();
  }
  before = { at: now, commit };
}

function curve() {
  const svg = document.createElementNS("http://www.w3.org/2000/svg", "svg");
  svg.setAttribute("viewBox", "0 0 59 20");
  svg.setAttribute("preserveAspectRatio", "none");
  svg.setAttribute("role", "img");
  svg.setAttribute("aria-label", "recent entries per second");
  const line = document.createElementNS("http://www.w3.org/2000/svg", "polyline");
  const most = Math.max(1, ...rates);
  const points = rates.map((r, i) => `${60 - rates.length + i},${(19 - 18 * r / most).toFixed(1)}`);
  line.setAttribute("points", points.join(" "));
  svg.append(line);
  return svg;
}

function quota({ live_bytes: live, quota_bytes: limit }) {
  const meter = element("meter");
  meter.max = limit;
  meter.high = 0.8 * limit;
  meter.value = live;
  meter.setAttribute("aria-label", "used part of the quota");
  return fact(`${mebibytes(live)} of ${mebibytes(limit)} MiB`, "quota for live data", meter);
}

function facts(status) {
  return [
    fact(status.leader ?? "none", "leader"),
    fact(String(status.term), "term"),
    fact(number(highestCommit(status)), "commit index"),
    fact(status.cluster.slice(0, 8), "cluster"),
    ...(status.disk ? [quota(status.disk)] : []),
    fact(rates.length ? number(Math.round(rates.at(-1))) : "–", "entries per second", curve()),
  ];
}

/** A link to the status page of a member. Any other scheme could run a script. */
function address({ http }) {
  if (!/^https?:\/\//.test(http)) return element("div", "small", http);
  const link = element("a", "", http);
  link.href = http.endsWith("/") ? http : `${http}/`;
  return element("div", "small", link);
}

function progress({ applied, unapplied, healthy }) {
  if (applied === null) return "lag unknown";
  if (typeof unapplied !== "number") return `lag unknown, applied index ${number(applied)}`;
  if (unapplied > 0) return `${number(unapplied)} ${unapplied === 1 ? "entry" : "entries"} behind`;
  // An unhealthy member may have another state at the same index.
  return healthy ? "up to date" : `applied index ${number(applied)}`;
}

function card(style, name, role, ...parts) {
  return element("article", style, element("header", "", element("h2", "", name), element("span", "small", role)), ...parts);
}

function memberCard(member) {
  const style = member.healthy ? "" : member.role === "unreachable" ? "bad" : "wait";
  const lag = element("div", "small", progress(member));
  const reason = member.reason ? [element("p", "why", ...prose(member.reason))] : [];
  return card(style, member.name, member.role, address(member), lag, ...reason);
}

/** The rest of the last status may be false by now. */
const lastKnownCard = (member) => card("unknown", member.name, "state unknown", address(member));

const row = (tag, cells) => element("tr", "", ...cells.map((text) => element(tag, "", String(text))));

function groupTable(groups) {
  const table = element("table", "", row("th", ["Raft group", "Health", "Leader", "Term", "Healthy replicas"]));
  for (const group of groups) {
    const unhealthy = group.replicas.filter((replica) => !replica.healthy);
    const count = `${group.replicas.length - unhealthy.length} of ${group.replicas.length}`;
    const line = row("td", [`${group.group} (${group.name})`, group.health, group.leader ?? "none", group.term, count]);
    line.children[1].className = group.health;
    table.append(line);
    // The member cards already show the problems of the metadata group and of unreachable members.
    for (const replica of unhealthy.filter((it) => group.group !== 0 && it.role !== "unreachable")) {
      const problem = row("td", [`${replica.node}: ${replica.reason ?? replica.role}`]);
      problem.firstChild.colSpan = 5;
      problem.firstChild.className = "problem";
      table.append(problem);
    }
  }
  return table;
}

function showVerdict({ urgency, summary }, reason) {
  setText("verdict", summary);
  byId("verdict").className = urgency;
  update(byId("reason"), [...element("p", "", ...(reason ? prose(reason) : [])).childNodes]);
  showMark(urgency);
}

/** A browser may suspend a hidden tab at any time, and a tick would then outlast the health that it reports. */
function showMark(urgency) {
  document.title = `${document.hidden && urgency === "ok" ? "" : MARKS[urgency] ?? ""}Holdfast`;
}

const isRejection = (error) => error?.status === 401 || error?.status === 403;

function showFailure() {
  if (isRejection(failure)) {
    const remedy = failure.status === 401 ? "Reload the page to log in again." : "Reload the page once you have that grant.";
    showVerdict({ urgency: "critical", summary: "This node has rejected the request" }, `Reason: ${failure.message}. ${remedy}`);
  } else {
    const remedy = latest?.members.length > 1 ? " Open another member meanwhile." : "";
    const reason = `Reason: ${failure.message}. The page keeps trying.${remedy}`;
    showVerdict({ urgency: "critical", summary: "Cannot load the status from this node" }, reason);
  }
  for (const id of ["alarms", "steps", "facts", "groups"]) update(byId(id), []);
  update(byId("members"), (latest?.members ?? []).map(lastKnownCard));
}

function show() {
  if (failure) return showFailure();
  showVerdict(latest.verdict);
  update(byId("alarms"), alarmList(latest));
  update(byId("steps"), list("Next steps", "ol", steps.map(prose)));
  update(byId("members"), latest.members.map(memberCard));
  // An empty node knows nothing about the leader or the groups of the cluster that it will join.
  update(byId("facts"), latest.cluster ? facts(latest) : []);
  update(byId("groups"), latest.cluster ? [groupTable(latest.raft_groups)] : []);
}

async function ask(path, timeoutMs) {
  // `fetch` rejects a URL with credentials, which a relative path would inherit. The browser sends them anyway.
  const url = new URL(path, location.origin + location.pathname);
  // With this header, a rejection reaches the script and opens no prompt.
  const headers = { "X-Requested-With": "fetch" };
  const response = await fetch(url, { headers, signal: AbortSignal.timeout(timeoutMs) }).catch(() => {
    throw new Error("it does not respond");
  });
  if (response.ok) return response.json();
  // The error of a proxy may not be JSON.
  const body = await response.json().catch(() => null);
  throw Object.assign(new Error(body?.message ?? `HTTP status ${response.status}`), { status: response.status });
}

/** Runs beside the polls of the status, so that slow steps never delay the verdict. */
async function pollSteps() {
  const began = performance.now();
  if (began < stepsDueAt) return;
  stepsDueAt = Infinity;
  try {
    steps = (await ask("v1/next-step", STEPS_TIMEOUT_MS)).steps.map((step) => step.text);
  } catch (error) {
    steps = [`Run \`holdfast health\`, because this node did not report the steps: ${error.message}.`];
  }
  stepsDueAt = performance.now() + STEPS_PAUSE_FACTOR * (performance.now() - began);
  show();
}

async function pollStatus() {
  try {
    latest = await ask("v1/status", STATUS_TIMEOUT_MS);
    failure = null;
    recordRate(highestCommit(latest));
    setText("age", `updated at ${new Date().toLocaleTimeString()}`);
    pollSteps();
  } catch (error) {
    failure = error;
    before = null;
    steps = [];
  }
  show();
}

/** Ends at a rejection, because each further request would count as a failed login and add to the audit log. */
async function poll() {
  while (!isRejection(failure)) {
    await pollStatus();
    await new Promise((resolve) => {
      wake = resolve;
      setTimeout(resolve, document.hidden ? BACKGROUND_PAUSE_MS : PAUSE_MS);
    });
  }
}

document.addEventListener("visibilitychange", () => (document.hidden ? showMark(byId("verdict").className) : wake()));
poll();
