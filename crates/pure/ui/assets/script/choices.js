// @ts-check
// Search and pagination of checkboxes. Hidden ones stay in their form, and so keep their state.

import { all, find, setText } from "./elements.js";

/**
 * Shows the checkboxes that match the search next to `control`, one page at a time if the list
 * has a `data-page-size`.
 * @param {HTMLElement} control
 * @param {number} [step] Number of pages to move by. Without it, the first page is shown.
 */
export function showChoices(control, step) {
  const scope = control.closest("fieldset, section") ?? document;
  const needle = /** @type {HTMLInputElement | null} */ (find("[data-filter]", scope))?.value.toLowerCase() ?? "";
  const choices = all("[data-choice]", scope);
  const matches = choices.filter((choice) => choice.textContent?.toLowerCase().includes(needle));
  const pager = find("[data-page-size]", scope);
  const size = Number(pager?.dataset.pageSize ?? choices.length);
  const start = pager && step ? Number(pager.dataset.start ?? 0) + step * size : 0;
  const shown = new Set(matches.slice(start, start + size));
  for (const choice of choices) if (choice.hidden === shown.has(choice)) choice.hidden = !shown.has(choice);
  if (!pager) return;
  pager.dataset.start = String(start);
  setText(/** @type {HTMLElement} */ (find("[role=status]", pager)), shown.size ? `${start + 1}–${start + shown.size} of ${matches.length}` : "No matches");
  const [previous, next] = /** @type {HTMLButtonElement[]} */ (all("[data-step]", pager));
  previous.disabled = start === 0;
  next.disabled = start + size >= matches.length;
  if (step) scrollTo(0, 0);
}
