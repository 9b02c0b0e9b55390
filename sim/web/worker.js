// Runs one instance of the simulator. The first message is the compiled module, and each later one is a request.
"use strict";

importScripts("simulator.js");

let panic = null;

// The module's panic hook calls this.
function recordPanic(message) {
  panic = message;
}

// The module throws a string if it rejects a request. After any other exception, this instance is unusable.
function respond(simulator, { path, body }) {
  try {
    return { json: simulator.post("/" + path, body) };
  } catch (error) {
    return typeof error === "string" ? { rejection: error } : { crash: panic ?? String(error) };
  }
}

onmessage = ({ data: module }) => {
  wasm_bindgen.initSync({ module });
  const simulator = new wasm_bindgen.Simulator();
  onmessage = ({ data: request }) => postMessage(respond(simulator, request));
};
