// Keeps pages fresh. Every page and action also works without this script.
"use strict";

const pollMS = 2000;
const tailRows = 200;
const pause = document.getElementById("pause");
const paused = () => pause.getAttribute("aria-pressed") === "true";

// stale says why the page does not show the present any more, or takes that back.
function stale(text) {
  const note = document.getElementById("stale");
  if (note.textContent !== text) note.textContent = text; // a screen reader repeats each change
  document.body.classList.toggle("stale", text !== "");
}

// swap replaces the content of a live part. It keeps the focus, open details and the scrolling.
function swap(part, fresh) {
  const controls = () => [...part.querySelectorAll("a, summary, details, .table")];
  const before = controls().map((c) => ({ href: c.href, open: c.open, left: c.scrollLeft, focus: c === document.activeElement }));
  part.replaceChildren(...fresh.childNodes);
  const after = controls();
  before.forEach((old, i) => {
    const now = after[i]?.href === old.href ? after[i] : old.href && after.find((c) => c.href === old.href);
    if (!now) return;
    if (old.open) now.open = true;
    if (old.left) now.scrollLeft = old.left;
    if (old.focus) now.focus({ preventScroll: true });
  });
}

let tag = "";

async function refresh() {
  const answer = await fetch(location.href, { headers: { "Millrace-Poll": "1", "If-None-Match": tag }, signal: AbortSignal.timeout(15000) });
  if (answer.status === 304) return stale("");
  if (answer.redirected) return stale("The session has ended. Reload the page to log in.");
  const page = new DOMParser().parseFromString(await answer.text(), "text/html");
  if (!answer.ok) return stale("This page is out of date. " + (page.getElementById("error")?.textContent ?? answer.statusText));
  tag = answer.headers.get("ETag");
  document.getElementById("error")?.remove();
  for (const part of document.querySelectorAll("[data-live]")) {
    const fresh = page.getElementById(part.id);
    if (fresh && !fresh.isEqualNode(part)) swap(part, fresh);
  }
  stale("");
}

// poll asks again only after the last answer, and not while nobody looks or somebody selects text.
async function poll() {
  if (!document.hidden && !paused() && getSelection().isCollapsed) {
    await refresh().catch(() => stale("This page is out of date, because its node does not answer."));
  }
  setTimeout(poll, pollMS);
}

function tail(rows) {
  const events = new EventSource(rows.dataset.tail);
  let waiting = [];
  const show = () => {
    if (paused()) return;
    for (const row of waiting.splice(0)) rows.insertAdjacentHTML("afterbegin", row); // the node has escaped it
    while (rows.children.length > tailRows) rows.lastElementChild.remove();
  };
  events.onmessage = (e) => {
    waiting = [...waiting.slice(-tailRows), JSON.parse(e.data)];
    show();
  };
  events.onerror = () => {
    events.close();
    stale("The tail has ended. Reload the page to go on.");
  };
  pause.addEventListener("click", show);
  addEventListener("pagehide", () => events.close());
}

if (document.querySelector("[data-live], [data-tail]")) {
  pause.hidden = false;
  pause.addEventListener("click", () => pause.setAttribute("aria-pressed", !paused()));
  const rows = document.querySelector("[data-tail]");
  if (rows) tail(rows);
  else setTimeout(poll, pollMS);
}

addEventListener("keydown", (e) => {
  if (e.target.matches("input, textarea") || e.ctrlKey || e.metaKey || e.altKey) return;
  const search = document.querySelector("[type=search]");
  if (e.key === "p") pause?.click();
  if (e.key === "/" && search) {
    e.preventDefault();
    search.focus();
  }
});
