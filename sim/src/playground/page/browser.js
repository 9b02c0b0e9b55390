// The simulator of the static page: a WebAssembly module in a worker. `book/site` puts both beside the page.
"use strict";

const MODULE_FILE = "simulator_bg.wasm";
const WORKER_FILE = "worker.js";
const USE_PLAY = "To play, run `cargo run --bin holdfast-sim -- play` in a checkout, and open the address that it prints.";
// Virtual microseconds. The search for the time of a crash takes steps of each size in turn.
const SEARCH_STEPS = [1000000, 1000];

// The instance has aborted, usually in a panic.
class Crash extends Error {}

let compiledModule = null;
let worker = null;

async function downloadModule(showProgress) {
  const response = await fetch(MODULE_FILE);
  if (!response.ok) throw new Error(`HTTP status ${response.status}`);
  // The length of a compressed response is not that of the module.
  const total = response.headers.has("Content-Encoding") ? 0 : Number(response.headers.get("Content-Length"));
  const reader = response.body.getReader();
  const chunks = [];
  let received = 0;
  for (let part = await reader.read(); !part.done; part = await reader.read()) {
    chunks.push(part.value);
    received += part.value.length;
    showProgress(received, total);
  }
  return new Blob(chunks).arrayBuffer();
}

function stopWorker() {
  worker.onerror = null;
  worker.terminate();
  worker = null;
}

// Sends one request, and starts an instance if there is none. Requests must not overlap.
function askWorker(path, body) {
  if (!worker) {
    worker = new Worker(WORKER_FILE);
    worker.postMessage(compiledModule);
  }
  return new Promise((resolve, reject) => {
    worker.onmessage = ({ data: { json, rejection, crash } }) => {
      if (json !== undefined) return resolve(JSON.parse(json));
      if (rejection !== undefined) return reject(new Error(rejection));
      stopWorker();
      reject(new Crash(crash));
    };
    worker.onerror = event => {
      event.preventDefault();
      stopWorker();
      reject(new Error(`The simulator cannot start: ${event.message ?? `${WORKER_FILE} did not load`}. ${USE_PLAY}`));
    };
    worker.postMessage({ path, body });
  });
}

function eventsUntil(plan, until, from) {
  const moves = plan.moves.filter(move => move.at <= until);
  return askWorker("events", JSON.stringify({ plan: { ...plan, moves, until }, from }));
}

// A crash takes the session's events with it. Runs are deterministic, so a new instance can stop just before that point.
async function eventsBeforeCrash({ plan, from }, crash) {
  let reached = 0;
  let crashedBy = plan.until;
  for (const step of SEARCH_STEPS) {
    while (reached + step < crashedBy) {
      const until = reached + step;
      try {
        await eventsUntil(plan, until, until);
        reached = until;
      } catch (error) {
        if (!(error instanceof Crash)) throw error;
        crashedBy = until;
      }
    }
  }
  // The session ends after the crash, so that its tape has the crash too.
  return { ...await eventsUntil(plan, reached, from), until: crashedBy, violation: `panic: ${crash.message}` };
}

const simulator = {
  // The tours work without the module, and do not download it.
  opensInFreePlay: false,
  noResponse: "The server does not respond. Check the connection, and reload the page.",

  async load(showProgress) {
    if (location.protocol === "file:") throw new Error(`Free play does not run in a page that is opened as a file. ${USE_PLAY}`);
    try {
      compiledModule = await WebAssembly.compile(await downloadModule(showProgress));
    } catch (error) {
      throw new Error(`Cannot load the simulator from ${MODULE_FILE} (${error.message}). ${USE_PLAY}`);
    }
  },

  async request(path, body) {
    try {
      return await askWorker(path, body);
    } catch (error) {
      if (error instanceof Crash && path === "events") return eventsBeforeCrash(JSON.parse(body), error);
      if (error instanceof Crash && path === "save") return askWorker("save-without-hash", body);
      throw error;
    }
  },
};
