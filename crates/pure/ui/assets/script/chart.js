// @ts-check
// Shows the values of one minute on a pair's chart. A hidden slider holds the selected minute, for
// the keyboard and screen readers. The values come from the table below the chart.

import { all, find, setText } from "./elements.js";

/** Shows the current values of the selected minute. */
export function refreshChart() {
  const cursor = find("#chart-cursor");
  const [slider, readout] = [find("input", cursor), find(".readout", cursor)];
  if (!cursor || !readout || !(slider instanceof HTMLInputElement)) return;
  const [head, ...rows] = all("#hour-values tr");
  // The axis grows with the data, and the selected minute keeps its age.
  const age = Number(slider.max) - slider.valueAsNumber;
  slider.max = String(rows.length - 1);
  slider.valueAsNumber = rows.length - 1 - age;
  const step = slider.valueAsNumber;
  const lines = [...rows[rows.length - 1 - step].children]
    .map(({ textContent }, column) => (column && textContent ? `${head.children[column].textContent}: ${textContent}` : textContent))
    .filter(Boolean);
  setText(readout, lines.join("\n"));
  slider.setAttribute("aria-valuetext", lines.join(", "));
  // The CSP forbids style attributes in markup, but allows this.
  cursor.style.setProperty("--step", String(step));
  cursor.style.setProperty("--steps", String(rows.length));
  cursor.dataset.side = step < rows.length / 2 ? "after" : "before";
}

/** @param {Event} event */
function selectMinute(event) {
  const cursor = find("#chart-cursor");
  const slider = find("input", cursor);
  if (!cursor?.contains(/** @type {Node} */ (event.target)) || !(slider instanceof HTMLInputElement)) return;
  if (event instanceof MouseEvent) {
    const { left, width } = cursor.getBoundingClientRect();
    slider.valueAsNumber = Math.floor(((event.clientX - left) / width) * (Number(slider.max) + 1));
    // A finger does not hover, so the focus keeps the values visible.
    if (event.type === "click" || (event instanceof PointerEvent && event.pointerType === "touch")) slider.focus({ preventScroll: true });
  }
  cursor.dataset.shown = "";
  refreshChart();
}

for (const type of ["pointermove", "click", "focusin", "input"]) document.addEventListener(type, selectMinute);
document.addEventListener("keydown", ({ key }) => {
  if (key === "Escape") find("#chart-cursor")?.removeAttribute("data-shown");
});
