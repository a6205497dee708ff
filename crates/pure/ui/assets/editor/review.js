// @ts-check
// The review step: a diff, and a button that saves exactly what the diff shows.

import { diffLines, hunks } from "./diff.js";
import { part } from "./host.js";

/** Limits on the displayed diff, which keep its layout within one short task. */
const MAX_DIFF_LINES = 400;
const MAX_LINE_LENGTH = 2000;

/** The write that each form's open review describes. @type {WeakMap<HTMLFormElement, () => Promise<void>>} */
const pendingWrites = new WeakMap();

/** @param {string} tag @param {string} text */
function diffRow(tag, text) {
  const row = document.createElement(tag);
  row.textContent = text;
  return row;
}

/** @param {HTMLElement} section @param {[string, string]} texts */
function showDiff(section, [before, after]) {
  const changes = hunks(diffLines(before, after));
  /** @type {HTMLElement[]} */
  const rows = [];
  let omitted = 0;
  for (const hunk of changes) {
    if (rows.length && rows.length < MAX_DIFF_LINES) rows.push(diffRow("div", "  …"));
    for (const { sign, text } of hunk) {
      if (rows.length >= MAX_DIFF_LINES) {
        if (sign !== " ") omitted += 1;
        continue;
      }
      const cut = text.length > MAX_LINE_LENGTH ? ` … (${text.length - MAX_LINE_LENGTH} more characters)` : "";
      rows.push(diffRow({ "-": "del", "+": "ins", " ": "div" }[sign], `${sign} ${text.slice(0, MAX_LINE_LENGTH)}${cut}`));
    }
  }
  if (omitted) rows.push(diffRow("strong", `${omitted} more changed lines are not shown.`));
  part(".diff", section).replaceChildren(...rows);
}

/**
 * Shows the changes and waits for the user to save them.
 * @param {HTMLFormElement} form
 * @param {[string, string]} changes The stored text and the text to save.
 * @param {[string, string] | null} concurrent The text when the form was opened and the stored text, if they differ.
 * @param {() => Promise<void>} save
 */
export function openReview(form, changes, concurrent, save) {
  const review = part("[data-review]", form);
  showDiff(part("[data-changes]", review), changes);
  part("[data-concurrent]", review).hidden = !concurrent;
  if (concurrent) showDiff(part("[data-concurrent]", review), concurrent);
  pendingWrites.set(form, save);
  review.hidden = false;
  review.focus();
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
