// Joins the static page to the book around it: a link back, and the book's theme.
"use strict";

const DARK_THEMES = ["coal", "navy", "ayu"];

// Returns null if the reader has not chosen a theme, or the browser denies access to its storage.
function themeOfBook() {
  try {
    return localStorage.getItem("mdbook-theme");
  } catch {
    return null;
  }
}

function joinBook() {
  const theme = themeOfBook();
  if (theme) document.documentElement.style.colorScheme = DARK_THEMES.includes(theme) ? "dark" : "light";
  // A checkout has only the sources of the book.
  const isCheckout = /\/book\/src\/tours\/[^/]*$/.test(location.pathname);
  document.querySelector("header").prepend(make("a", { id: "book", href: isCheckout ? "../playground.md" : "../playground.html" }, "\u2190 Book"));
}

joinBook();
