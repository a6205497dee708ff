// @ts-check
// Reviews and saves the weights of a service splitter.

import { indented } from "./host.js";
import { openReview } from "./review.js";

/** @param {HTMLFormElement} form */
const weightFields = (form) => /** @type {HTMLInputElement[]} */ ([...form.querySelectorAll("[data-split]")]);

/** Returns a weight in hundredths of a percent, which is the server's precision. @param {HTMLInputElement} field */
const hundredths = (field) => Math.round(field.valueAsNumber * 100);

/** @param {HTMLFormElement} form */
const splitterOf = (form) => JSON.parse(form.dataset.splitter ?? "{}");

/** @param {HTMLFormElement} form */
const storedSplitter = (form) => (form.dataset.index === "0" ? "" : indented(splitterOf(form)));

/**
 * Shows the changes to the splitter.
 * @param {HTMLFormElement} form
 * @param {import("./host.js").Host} host
 * @param {string} [opened] The splitter that the form started from, if it has changed since.
 */
export function reviewSplit(form, host, opened) {
  const conflict = opened === undefined ? "" : "Not saved: the split was modified after you opened it. ";
  const total = weightFields(form).reduce((sum, field) => sum + hundredths(field), 0);
  if (total !== 10_000) return host.showError(form, `${conflict}The shares add up to ${total / 100}%. Make them add up to 100%.`);
  const Splits = weightFields(form).flatMap((field) => {
    const split = JSON.parse(field.dataset.split ?? "{}");
    return "Weight" in split || hundredths(field) > 0 ? [{ ...split, Weight: hundredths(field) / 100 }] : [];
  });
  const stored = storedSplitter(form);
  const body = indented({ ...splitterOf(form), Splits });
  if (body === stored) return host.showError(form, `${conflict}There are no changes to save.`);
  if (conflict) host.showError(form, `${conflict}Saving now replaces its shares with yours.`);
  const request = { method: "PUT", path: (form.dataset.send ?? "").split(" ")[1], body };
  return openReview(form, host, request, [stored, body], opened === undefined ? null : [opened, stored], () => saveSplit(form, host, request));
}

/** @param {HTMLFormElement} form @param {import("./host.js").Host} host @param {import("./host.js").Write} request @returns {Promise<void>} */
async function saveSplit(form, host, request) {
  if (await host.write(form, request)) return;
  const latest = await host.fetchLatestForm(form);
  if (!latest?.querySelector("[data-review]")) return host.showError(form, "Not saved: the split was deleted after you opened it, or can no longer be edited here.");
  const typed = new Map(weightFields(form).map((field) => [field.id, field.value]));
  for (const field of weightFields(latest)) field.value = typed.get(field.id) ?? field.value;
  form.replaceWith(latest);
  await reviewSplit(latest, host, storedSplitter(form));
}
