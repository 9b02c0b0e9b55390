// The simulator of the page that `holdfast-sim play` serves.
"use strict";

const simulator = {
  opensInFreePlay: true,
  noResponse: "The simulator does not respond. Run `holdfast-sim play` again; this session is kept.",

  async load() {},

  async request(path, body) {
    const stopped = () => { throw new Error(simulator.noResponse); };
    const response = await fetch(path, { method: "POST", body }).catch(stopped);
    if (!response.ok) throw new Error(await response.text());
    return response.json();
  },
};
