// The simulator of the page that `holdfast-sim play` serves.
"use strict";

const simulator = {
  opensInFreePlay: true,
  missingFileAdvice: "Check that `holdfast-sim play` is running.",

  async load() {},

  async request(path, body) {
    const stopped = () => { throw new Error("The simulator does not respond. Run `holdfast-sim play` again; this session is kept."); };
    const response = await fetch(path, { method: "POST", body }).catch(stopped);
    if (!response.ok) throw new Error(await response.text());
    return response.json();
  },
};
