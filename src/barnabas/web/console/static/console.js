// Live updates and the theme switch. Every page also works without this script.
"use strict";

const INTERVAL_MS = 2000;
const TIMEOUT_MS = 20000;
const byId = (id) => document.getElementById(id);
const root = document.documentElement;
let isPaused = false;
let updatedAt = new Date();

root.dataset.theme = localStorage.getItem("theme") ?? "";

// Updating in place keeps the keyboard focus and scroll positions.
function patch(old, fresh) {
  if (old.isEqualNode(fresh)) return;
  if (old.nodeName !== fresh.nodeName || !(old instanceof Element)) return old.replaceWith(fresh);
  for (const name of old.getAttributeNames()) if (!fresh.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of fresh.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  const [before, after] = [[...old.childNodes], [...fresh.childNodes]];
  after.forEach((node, index) => (before[index] ? patch(before[index], node) : old.append(node)));
  before.slice(after.length).forEach((node) => node.remove());
}

function isHeld() {
  return isPaused || document.hidden || !getSelection().isCollapsed;
}

async function refresh() {
  let problem = "";
  try {
    const response = await fetch(location.href, { signal: AbortSignal.timeout(TIMEOUT_MS) });
    if (response.redirected) return location.assign(response.url);
    if (response.status >= 500) throw new Error(response.statusText);
    const page = new DOMParser().parseFromString(await response.text(), "text/html");
    if (isHeld()) return;
    patch(byId("content"), page.getElementById("content"));
    updatedAt = new Date();
  } catch {
    problem = `The broker is not responding. This page is from ${updatedAt.toLocaleTimeString()}. Retrying…`;
  }
  if (byId("connection").textContent !== problem) byId("connection").textContent = problem;
}

async function follow() {
  const began = performance.now();
  if (!isHeld()) await refresh();
  // An expensive page refreshes less often.
  setTimeout(follow, Math.min(TIMEOUT_MS, Math.max(INTERVAL_MS, 10 * (performance.now() - began))));
}

// After Back, a browser restores what was typed, which is not what the page has previewed.
addEventListener("pageshow", ({ persisted }) => {
  if (persisted && byId("preview")) location.reload();
});

// The server recognises a repeated form, but a second click may already land on the next page's form.
addEventListener("click", (event) => {
  if (event.detail > 1 && event.target.closest("form[method=post] button")) event.preventDefault();
});

addEventListener("DOMContentLoaded", () => {
  byId("theme").addEventListener("click", () => {
    const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
    root.dataset.theme = (root.dataset.theme || system) === "dark" ? "light" : "dark";
    localStorage.setItem("theme", root.dataset.theme === system ? "" : root.dataset.theme);
  });
  byId("pause")?.addEventListener("click", ({ target }) => {
    isPaused = !isPaused;
    target.textContent = isPaused ? "Resume" : "Pause";
    target.classList.toggle("paused", isPaused);
  });
  // A reset, purge or redrive applies the preview, so an edited form needs a new one.
  byId("preview")?.addEventListener("input", () => byId("apply")?.setAttribute("disabled", ""));
  byId("error")?.scrollIntoView({ block: "nearest" });
  if (byId("pause")) setTimeout(follow, INTERVAL_MS);
});
