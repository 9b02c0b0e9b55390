// Keeps the session of free play in its tab, so that it survives a reload.
"use strict";

const SESSION_KEY = "holdfast-playground";

// Returns false if the browser denies access to its storage.
function storeSession(session) {
  try {
    sessionStorage.setItem(SESSION_KEY, JSON.stringify(session));
    return true;
  } catch {
    return false;
  }
}

function storedSession() {
  try {
    return JSON.parse(sessionStorage.getItem(SESSION_KEY));
  } catch {
    return null;
  }
}
