// Live updates, long searches and the theme switch. Every page also works without this script.
"use strict";

const INTERVAL_MS = 2000;
const TIMEOUT_MS = 20000;
const byId = (id) => document.getElementById(id);
const root = document.documentElement;
let isPaused = false;
let updatedAt = new Date();
let searching = null;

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

// Patching goes by position, and rows change places. So a link is known by its section and its key or address.
const linkName = (link) => `${link.closest("section")?.ariaLabel} ${link.dataset.key ?? link.getAttribute("href")}`;
const linksNamed = (name) => [...byId("content").querySelectorAll("a")].filter((link) => linkName(link) === name);

// The focus follows its link. If that is gone, Enter must not open the link that took its place.
function update(fresh) {
  const link = document.activeElement?.closest("#content a");
  if (!link) return patch(byId("content"), fresh);
  const [name, title] = [linkName(link), link.closest("section")?.ariaLabel];
  const index = linksNamed(name).indexOf(link);
  patch(byId("content"), fresh);
  const section = title && [...byId("content").querySelectorAll("section[tabindex]")].find((one) => one.ariaLabel === title);
  const links = linksNamed(name);
  (links[index] || links[0] || section || byId("main")).focus({ preventScroll: true });
}

const hasSelection = () => !getSelection().isCollapsed;

// A refresh would also undo what the user types into a form in the live content.
function isHeld() {
  return isPaused || document.hidden || hasSelection() || Boolean(document.querySelector("#content #preview"));
}

// A page that does not refresh cannot notice an outage, so it must not look live.
function showAge() {
  if (!byId("pause")) return;
  const seconds = Math.round((new Date() - updatedAt) / 1000);
  const age = seconds < 120 ? `${seconds} s` : `${Math.floor(seconds / 60)} min`;
  const state = !isPaused && hasSelection() ? "Paused while text is selected" : "Paused";
  byId("pause").classList.toggle("paused", isHeld());
  byId("age").textContent = isHeld() ? `${state}. This page is ${age} old.` : "";
}

async function contentAt(address) {
  const response = await fetch(address, { signal: AbortSignal.timeout(TIMEOUT_MS) });
  if (response.redirected) location.assign(response.url);
  if (response.redirected || response.status >= 500) throw new Error(response.statusText);
  return new DOMParser().parseFromString(await response.text(), "text/html").getElementById("content");
}

const recordsIn = (content) => content.querySelector('[aria-label="Records"]');
const rowsIn = (content) => [...content.querySelectorAll('[aria-label="Records"] tbody tr')];
const hasFullPage = () => rowsIn(document).length >= byId("searched").dataset.rows;

// A step of a search shows only its own matches, so those of the earlier steps are added to it.
function addStep(fresh) {
  const earlier = rowsIn(document).map((row) => row.cloneNode(true));
  const rows = [...earlier, ...rowsIn(fresh)];
  if (earlier.length) {
    const time = (row) => row.querySelector(".line").textContent;
    rows.sort((one, other) => byId("searched").dataset.order * time(one).localeCompare(time(other)));
    recordsIn(fresh).replaceWith(recordsIn(document).cloneNode(true));
    fresh.querySelector("tbody").replaceChildren(...rows);
  }
  update(fresh);
}

// The server keeps nothing between the steps, so closing the page ends its search.
async function search() {
  const own = (searching = {});
  root.classList.add("searching");
  byId("connection").textContent = "";
  try {
    while (byId("continue") && !hasFullPage()) {
      const fresh = await contentAt(byId("continue").href);
      if (searching !== own) return;
      if (!recordsIn(fresh)) throw new Error(fresh.textContent.trim());
      addStep(fresh);
    }
  } catch (error) {
    if (searching !== own) return;
    byId("connection").textContent = `The search has stopped, because a step failed: ${error.message}`;
  }
  stopSearch();
}

function stopSearch() {
  searching = null;
  root.classList.remove("searching");
}

async function refresh() {
  let problem = "";
  try {
    const fresh = await contentAt(location.href);
    if (isHeld()) return;
    update(fresh);
    updatedAt = new Date();
  } catch {
    problem = `The broker is not responding. This page is from ${updatedAt.toLocaleTimeString()}. Retrying…`;
  }
  if (byId("connection").textContent !== problem) byId("connection").textContent = problem;
}

async function follow() {
  const began = performance.now();
  if (!isHeld()) await refresh();
  if (byId("continue")) {
    byId("pause").remove();
    byId("age").remove();
    return search();
  }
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
  if (event.target.id === "stop") stopSearch();
  if (event.target.id === "continue" && !hasFullPage()) {
    event.preventDefault();
    search();
  }
});

// Back must bring the same form again; see submissions.py. Links have its id already, but a bookmark does not.
function keepFormId(form) {
  const address = new URL(location);
  address.searchParams.set("form", form.elements.submission.value);
  history.replaceState(null, "", address);
}

addEventListener("DOMContentLoaded", () => {
  if (byId("produce")) keepFormId(byId("produce"));
  byId("theme").addEventListener("click", () => {
    const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
    root.dataset.theme = (root.dataset.theme || system) === "dark" ? "light" : "dark";
    localStorage.setItem("theme", root.dataset.theme === system ? "" : root.dataset.theme);
  });
  byId("pause")?.addEventListener("click", ({ target }) => {
    isPaused = !isPaused;
    target.textContent = isPaused ? "Resume" : "Pause";
    showAge();
  });
  // A reset, purge or redrive applies the preview, so an edited form needs a new one.
  byId("preview")?.addEventListener("input", () => byId("apply")?.setAttribute("disabled", ""));
  byId("error")?.scrollIntoView({ block: "nearest" });
  if (byId("continue")) search();
  if (byId("pause")) {
    setTimeout(follow, INTERVAL_MS);
    setInterval(showAge, 1000);
    document.addEventListener("selectionchange", showAge);
  }
});
