// Behavior that all pages share: live updates, data age, dialogs, the theme and keyboard shortcuts.
// The server renders all HTML, and htmx swaps it in.

const STALE_AFTER_S = 10;
// Longer than a double click, even a slow one.
const BUTTON_DELAY_MS = 1000;
const root = document.documentElement;
const dialog = document.getElementById("dialog");
const freshness = document.getElementById("freshness");
const offline = document.getElementById("offline");
let isPaused = false;
let receivedAtMs = Date.now();

// For the login page. Unlike a cookie, this storage is not shared with the other ports of the host.
// A proxy can serve several consoles on one origin, so each has its own entry.
localStorage.setItem(`home:${new URL("../", location).pathname}`, new URL("./", location).pathname);

// The URL can contain a path that exceeds the size limit of a header.
document.addEventListener("htmx:configRequest", (event) => delete event.detail.headers["HX-Current-URL"]);

// Live updates

// Replacing a region would discard the focus, the selection or a click that has begun inside it.
function isHeld(region) {
  const selection = getSelection();
  const hasSelection = !selection.isCollapsed && region.contains(selection.anchorNode);
  return isPaused || dialog.open || hasSelection || region.querySelector(":focus-visible, :active") !== null;
}

document.addEventListener("htmx:beforeRequest", (event) => {
  const source = event.detail.elt;
  if (source.id === "live" && (document.hidden || isHeld(source))) event.preventDefault();
});

let scrollOffsets = [];
document.addEventListener("htmx:beforeSwap", (event) => {
  const region = event.detail.target;
  if (region.id !== "live") return;
  if (isHeld(region)) event.detail.shouldSwap = false;
  scrollOffsets = [...region.querySelectorAll(".scroll")].map((table) => table.scrollLeft);
});

document.addEventListener("htmx:afterSwap", (event) => {
  offline.hidden = true;
  if (event.detail.target.id === "live") {
    receivedAtMs = Date.now();
    document.querySelectorAll("#live .scroll").forEach((table, index) => {
      table.scrollLeft = scrollOffsets[index] ?? 0;
    });
    showAge();
  } else if (event.detail.target === dialog) {
    if (dialog.open) delayButtons();
    else dialog.showModal();
    dialog.querySelector("[autofocus]")?.focus();
  }
});

for (const name of ["htmx:sendError", "htmx:timeout", "htmx:responseError"]) {
  document.addEventListener(name, () => {
    offline.hidden = false;
    // An open dialog covers the page, and its form must keep what the user typed.
    if (dialog.open && !dialog.querySelector(".offline")) {
      dialog.querySelector("h2").after(offline.firstElementChild.cloneNode(true));
    }
  });
}

function showAge() {
  const live = document.getElementById("live");
  const ageS = Math.floor((Date.now() - receivedAtMs) / 1000 + Number(live?.dataset.ageS ?? 0));
  const age = ageS < 120 ? `${ageS} s` : `${Math.floor(ageS / 60)} min`;
  const state = !live ? "static" : isHeld(live) ? "paused" : ageS > STALE_AFTER_S ? "stale" : "live";
  const label = { static: "Loaded", paused: "Paused", stale: "Stale", live: "Updated" }[state];
  freshness.dataset.state = state;
  freshness.textContent = state === "paused" || state === "stale" ? `${label}, ${age} old` : `${label} ${age} ago`;
}

showAge();
setInterval(showAge, 1000);

// Buttons

const actions = {
  close: (button) => button.closest("dialog").close(),
  help: () => document.getElementById("help").showModal(),
  pause(button) {
    isPaused = !isPaused;
    button.setAttribute("aria-pressed", isPaused);
    showAge();
  },
  theme() {
    const isDark = root.dataset.theme
      ? root.dataset.theme === "dark"
      : matchMedia("(prefers-color-scheme: dark)").matches;
    root.dataset.theme = isDark ? "light" : "dark";
    localStorage.setItem("raftkeeper-theme", root.dataset.theme);
    document.dispatchEvent(new Event("themechange"));
  },
};

document.addEventListener("click", (event) => {
  const button = event.target.closest("[data-action]");
  if (button) actions[button.dataset.action](button);
});

// Dialogs

// A response can put another button under the pointer, such as Overwrite in the place of Save. A click or an Enter
// that was meant for the former step must not confirm what the user has not read.
function delayButtons() {
  for (const button of dialog.querySelectorAll("button:enabled")) {
    button.disabled = true;
    setTimeout(() => (button.disabled = false), BUTTON_DELAY_MS);
  }
}

// A refusal or a warning is at the top. The focus, or the position of the former step, could leave it out of view.
dialog.addEventListener("htmx:afterSettle", () => dialog.scrollTo(0, 0));

let hasTypedText = false;
dialog.addEventListener("input", (event) => {
  if (event.target.tagName !== "TEXTAREA") return;
  hasTypedText = true;
  const encoding = event.target.form.elements.encoding;
  if (event.target.name === "value" && event.target.value && encoding.value === "null") encoding.value = "text";
});
dialog.addEventListener("close", () => (hasTypedText = false));

// The server leaves the page once it has saved the text. Any other way of leaving asks first.
dialog.addEventListener("htmx:beforeOnLoad", (event) => {
  if (event.detail.xhr.getResponseHeader("HX-Redirect")) hasTypedText = false;
});
addEventListener("beforeunload", (event) => {
  if (hasTypedText) event.preventDefault();
});

// Only the Cancel button discards typed text. Browsers let a second Esc override a canceled `cancel` event.
document.addEventListener("keydown", (event) => {
  if (event.key !== "Escape" || !dialog.open || !hasTypedText) return;
  event.preventDefault();
  dialog.querySelector("[data-action=close]").focus();
});

// Keyboard shortcuts

let isAwaitingSection = false;
document.addEventListener("keydown", (event) => {
  const isTyping = event.target.closest("input, textarea, select, dialog");
  if (isTyping || event.ctrlKey || event.metaKey || event.altKey) return;
  if (isAwaitingSection) {
    document.querySelector(`nav [data-key="${CSS.escape(event.key)}"]`)?.click();
  } else if (event.key === "/") {
    event.preventDefault();
    document.getElementById("jump").focus();
  } else if (event.key === "?") {
    actions.help();
  }
  isAwaitingSection = !isAwaitingSection && event.key === "g";
});
