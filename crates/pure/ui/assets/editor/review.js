// @ts-check
// The review step: a diff, its effect on calls, and a button that saves exactly what the diff shows.

import { diffLines, hunks } from "./diff.js";
import { part } from "./host.js";

/** Limits on the displayed diff, which keep its layout within one short task. */
const MAX_DIFF_LINES = 300;
const MAX_DIFF_LENGTH = 20_000;
const MAX_LINE_LENGTH = 2000;

/** The write that each form's open review describes. @type {WeakMap<HTMLFormElement, () => Promise<void>>} */
const pendingWrites = new WeakMap();

/** @param {string} tag @param {string} text */
function diffRow(tag, text) {
  const row = document.createElement(tag);
  row.textContent = text;
  return row;
}

/** Cuts a long line, and says so. @param {string} text */
const shortened = (text) => (text.length > MAX_LINE_LENGTH ? `${text.slice(0, MAX_LINE_LENGTH)} … (${text.length - MAX_LINE_LENGTH} more characters)` : text);

/** Fills the `.diff` in a section. @param {HTMLElement} section @param {[string, string]} texts */
export function showDiff(section, [before, after]) {
  /** @type {HTMLElement[]} */
  const rows = [];
  let [omitted, length] = [0, 0];
  const isFull = () => rows.length >= MAX_DIFF_LINES || length >= MAX_DIFF_LENGTH;
  for (const hunk of hunks(diffLines(before, after))) {
    if (rows.length && !isFull()) rows.push(diffRow("div", "  …"));
    for (const { sign, text } of hunk) {
      if (!isFull()) {
        rows.push(diffRow({ "-": "del", "+": "ins", " ": "div" }[sign], `${sign} ${shortened(text)}`));
        length += Math.min(text.length, MAX_LINE_LENGTH);
      } else if (sign !== " ") omitted += 1;
    }
  }
  if (omitted) rows.push(diffRow("strong", `${omitted} more changed lines are not shown.`));
  part(".diff", section).replaceChildren(...rows);
}

/**
 * Shows the changes and waits for the user to save them.
 * @param {HTMLFormElement} form
 * @param {import("./host.js").Host} host
 * @param {import("./host.js").Write} request The write that `save` sends.
 * @param {[string, string]} changes The stored text and the text to save.
 * @param {[string, string] | null} concurrent The text when the form was opened and the stored text, if they differ.
 * @param {() => Promise<void>} save
 */
export async function openReview(form, host, request, changes, concurrent, save) {
  const review = part("[data-review]", form);
  showDiff(part("[data-changes]", review), changes);
  part("[data-concurrent]", review).hidden = !concurrent;
  if (concurrent) showDiff(part("[data-concurrent]", review), concurrent);
  pendingWrites.set(form, save);
  review.hidden = false;
  review.focus({ preventScroll: true });
  // The error above the diff may explain it.
  (form.querySelector("[data-error]:not([hidden])") ?? review).scrollIntoView({ block: "start" });
  await host.showPreview(form, request);
}

/** Withdraws the review, so that a later edit cannot be saved unseen. @param {HTMLFormElement} form */
export function closeReview(form) {
  if (pendingWrites.delete(form)) part("[data-review]", form).hidden = true;
}

/** Sends the reviewed write. @param {HTMLFormElement} form */
export async function saveReviewed(form) {
  const save = pendingWrites.get(form);
  await save?.();
  if (pendingWrites.get(form) === save) closeReview(form);
}
