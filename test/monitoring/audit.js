// Returns the faults of a page that a person would meet: sideways scrolling, columns that a phone hides, weak contrast, controls out of the tab order.
(() => {
  const faults = new Set();
  const root = document.documentElement;
  if (root.scrollWidth > root.clientWidth) faults.add(`${root.scrollWidth} pixels wide`);
  for (const e of document.querySelectorAll(".table, .entries")) {
    if (root.clientWidth <= 390 && e.scrollWidth > e.clientWidth) faults.add(`a part of ${e.parentElement.id} is out of sight`);
  }
  if (document.scripts.length !== 1) faults.add("a foreign script");
  if (document.querySelectorAll("h1").length !== 1) faults.add("not one heading");
  if (/[\0\u202e\ufffd]/.test(document.body.innerText)) faults.add("raw bytes of a name");
  for (const r of performance.getEntriesByType("resource")) if (!r.name.startsWith(location.origin)) faults.add(r.name);

  // The formulas are those of WCAG 2.2.
  const luminance = (colour) => {
    const [r, g, b] = colour.match(/[\d.]+/g).map((v) => (v <= 10 ? v / 3294.6 : ((v / 255 + 0.055) / 1.055) ** 2.4));
    return 0.2126 * r + 0.7152 * g + 0.0722 * b + 0.05;
  };
  const background = (e) => {
    const colour = getComputedStyle(e).backgroundColor;
    return colour === "rgba(0, 0, 0, 0)" ? background(e.parentElement) : colour;
  };
  for (const e of document.body.querySelectorAll("*")) {
    if (!e.checkVisibility()) continue;
    const ratio = luminance(getComputedStyle(e).color) / luminance(background(e));
    if (Math.max(ratio, 1 / ratio) < 4.5) faults.add(`contrast of ${e.tagName}.${e.className}`);
    if (e.matches("a, button, input, textarea, summary") && e.tabIndex !== 0) faults.add(`tab order of ${e.outerHTML}`);
    if (e.matches("th:not([scope])")) faults.add("a heading without a scope");
  }
  return [...faults].join("; ");
})();
