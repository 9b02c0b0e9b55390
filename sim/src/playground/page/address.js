// Opens what the address names: free play, or a step of a tour, as in #election/raft/3.
"use strict";

// The address of free play.
const FREE_PLAY = "play";

// Adds no entry to the history, so that the browser's Back button leaves the page at once.
function goTo(address) {
  location.replace("#" + address);
}

// `mode` is the class of the body. The menu names the variant's tour.
function enter(mode, variant) {
  notify("");
  closeMessage();
  document.body.className = mode;
  $("tour").value = mode === "play" ? FREE_PLAY : VARIANTS.find(it => it.tour === variant?.tour)?.name ?? "";
}

// Replaces the picture, which would belong to another tour.
function showFailure(text, variant) {
  tour = null;
  enter("failed", variant);
  $("failure").textContent = text;
}

// A script element does not say why it has failed, so this requests the file again.
async function whyNotLoaded(file) {
  if (location.protocol === "file:") return "It must be complete, and in the same folder as this page.";
  const response = await fetch(file).catch(() => null);
  if (!response) return simulator.noResponse;
  if (response.ok) return "It arrived incomplete. Reload the page.";
  const isPlain = response.headers.get("Content-Type")?.startsWith("text/plain");
  return `The server responds with HTTP status ${response.status}${isPlain ? ": " + await response.text() : ""}.`;
}

function loadTour(variant) {
  const file = variant.file + ".js", address = location.hash;
  const done = async () => {
    const reason = loaded.has(variant.file) ? null : await whyNotLoaded(file);
    if (location.hash !== address) return;
    if (reason) showFailure(`Cannot load ${file}. ${reason}`, variant); else followAddress();
  };
  document.head.append(make("script", { src: file, onload: done, onerror: done }));
}

function rejectAddress(address) {
  const similar = VARIANTS.filter(it => it.name.split("/")[0] === address.split("/")[0]);
  const advice = similar.length ? `This tour has ${similar.map(it => "#" + it.name).join(" and ")}.` : "Choose one from the menu.";
  showFailure(`There is no tour at #${address}. ${advice}`);
}

// A fraction of a step stops the change to the next step there.
function followAddress() {
  const address = location.hash.slice(1) || (simulator.opensInFreePlay ? FREE_PLAY : VARIANTS[0].name);
  if (address === FREE_PLAY) {
    tour = null;
    enter("play");
    return freePlay.start();
  }
  const [, name, step] = address.match(/^([\w-]+\/\w+)(?:\/(\d+(?:\.\d+)?))?$/) ?? [];
  const variant = VARIANTS.find(it => it.name === name);
  if (!variant) return rejectAddress(address);
  if (!loaded.has(variant.file)) return loadTour(variant);
  if (tour?.name !== variant.name) tour = { ...variant, ...loaded.get(variant.file), step: -2 };
  enter("tour", variant);
  showStep(Math.max(0, Math.min(tour.steps.length, Number(step ?? 1)) - 1));
}
