// Keeps pages fresh, continues searches, and copies entries. Every page and action also works without this script.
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
  // Rows wait while an entry is open, so that it stays where its reader looks.
  const show = () => {
    const reading = rows.querySelector(".entry > [open]");
    rows.parentElement.querySelector(".line > :last-child").textContent =
      waiting.length && (reading || paused()) ? `Fields (new entries wait until you ${paused() ? "go on" : "close the open one"})` : "Fields";
    if (reading || paused()) return;
    for (const row of waiting.splice(0)) rows.insertAdjacentHTML("afterbegin", row); // the node has escaped it
    while (rows.children.length > tailRows) rows.lastElementChild.remove();
  };
  events.onmessage = (e) => {
    waiting = [...waiting.slice(-tailRows), JSON.parse(e.data)];
    show();
  };
  rows.addEventListener("toggle", (e) => e.target.matches(".entry > *") && show(), true);
  events.onerror = () => {
    events.close();
    stale("The tail has ended. Reload the page to go on.");
  };
  pause.addEventListener("click", show);
  addEventListener("pagehide", () => events.close());
}

// search follows the link of an unfinished search again and again, and adds the rows to the list. The link changes only together
// with the rows, so a request that fails or is stopped can be repeated.
function search(bar) {
  const part = bar.parentElement;
  const rows = part.querySelector(".entries > :last-child");
  const [progress, text, link, button] = bar.children;
  const trouble = document.getElementById("trouble");
  let running = null;

  // step returns what to do next.
  async function step(signal) {
    const headers = { "Millrace-Poll": "1", "Millrace-Search": rows.children.length };
    const answer = await fetch(link.href, { headers, signal: AbortSignal.any([signal, AbortSignal.timeout(15000)]) });
    const page = new DOMParser().parseFromString(await answer.text(), "text/html");
    const fresh = page.getElementById(part.id);
    signal.throwIfAborted();
    if (!fresh) {
      trouble.textContent = answer.redirected ? "The session has ended. Reload the page to log in." : (page.getElementById("error")?.textContent ?? answer.statusText);
      return answer.status >= 500 ? "retry" : "halt";
    }
    rows.append(...fresh.querySelectorAll(".entry"));
    for (const note of fresh.querySelectorAll(":scope > .note:not(#trouble)")) {
      if (![...part.children].some((old) => old.isEqualNode(note))) trouble.before(note);
    }
    const next = fresh.querySelector("[data-search]");
    if (!next) return finish(fresh);
    progress.value = next.querySelector("progress").value;
    text.textContent = next.querySelector("span").textContent;
    link.href = next.querySelector("a").href;
    trouble.textContent = page.getElementById("trouble").textContent;
    return next.dataset.search;
  }

  function finish(fresh) {
    trouble.remove();
    bar.remove();
    if (!rows.children.length) rows.parentElement.replaceWith(...fresh.querySelectorAll(".empty"));
    const [links, older] = [part, fresh].map((p) => p.querySelector(":scope > .links"));
    if (links && older) links.append(...older.children);
    else if (older) part.append(older);
    return "halt";
  }

  async function run(next) {
    const { signal } = (running = new AbortController());
    button.textContent = "Stop";
    while (next !== "halt" && !signal.aborted) {
      if (next === "retry") await new Promise((wake) => setTimeout(wake, pollMS));
      next = await step(signal).catch(() => {
        if (!signal.aborted) trouble.textContent = "The search waits, because its node does not answer.";
        return "retry";
      });
    }
    if (!signal.aborted) stop();
  }

  function stop() {
    running.abort();
    button.textContent = link.textContent;
  }

  button.hidden = false;
  button.addEventListener("click", () => (running.signal.aborted ? run("on") : stop()));
  run(bar.dataset.search);
}

// copy puts a text on the clipboard, and reports whether it could. Browsers offer navigator.clipboard only with TLS or on localhost.
async function copy(text) {
  if (await navigator.clipboard?.writeText(text).then(() => true, () => false)) return true;
  const focused = document.activeElement;
  const area = Object.assign(document.createElement("textarea"), { value: text, className: "offscreen", readOnly: true });
  document.body.append(area);
  area.select();
  const done = document.execCommand("copy");
  area.remove();
  focused.focus({ preventScroll: true });
  return done;
}

async function copyPart(button) {
  const label = (button.dataset.label ??= button.textContent);
  const done = await copy(button.closest(".entry").querySelector(button.dataset.copy).textContent.trim());
  button.textContent = done ? "Copied" : "The browser refuses to copy";
  setTimeout(() => (button.textContent = label), 1500);
}

// fold closes all objects and arrays in an entry, or opens them again.
function fold(button) {
  const open = button.textContent !== "Fold";
  for (const part of button.closest(".entry").querySelectorAll(":is(.json, .decoded) ul details")) part.open = open;
  button.textContent = open ? "Fold" : "Unfold";
}

// complete replaces the beginning of a large entry with the whole one. If that fails, the entry still says that it is shortened.
async function complete(entry) {
  const answer = await fetch(entry.dataset.whole, { signal: AbortSignal.timeout(15000) });
  const whole = new DOMParser().parseFromString(await answer.text(), "text/html").querySelector(".opened");
  if (!whole) return;
  entry.querySelector(".opened").replaceWith(whole);
  delete entry.dataset.whole;
}

document.documentElement.classList.add("scripted");
document.addEventListener("toggle", (e) => e.target.open && e.target.dataset.whole && complete(e.target).catch(() => {}), true);
document.addEventListener("click", (e) => {
  if (e.target.matches("[data-copy]")) copyPart(e.target);
  if (e.target.matches("[data-fold]")) fold(e.target);
});

if (document.querySelector("[data-live], [data-tail]")) {
  pause.hidden = false;
  pause.addEventListener("click", () => pause.setAttribute("aria-pressed", !paused()));
  const rows = document.querySelector("[data-tail]");
  if (rows) tail(rows);
  else setTimeout(poll, pollMS);
}

document.querySelectorAll("[data-search]").forEach(search);

addEventListener("keydown", (e) => {
  if (e.target.matches("input, select, textarea") || e.ctrlKey || e.metaKey || e.altKey) return;
  const search = document.querySelector("[type=search]");
  if (e.key === "p") pause?.click();
  if (e.key === "/" && search) {
    e.preventDefault();
    search.focus();
  }
});
