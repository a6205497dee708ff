// @ts-check
// Reviews and saves a config entry that is edited as JSON.

import { part } from "./host.js";
import { openReview } from "./review.js";
import { adoptVersion } from "./version.js";

/** @typedef {import("./host.js").Host} Host */
/** @typedef {import("./host.js").Json} Json */

/** Stand-in for a stored private key; the server's `HIDDEN_KEY`. */
const HIDDEN_KEY = "<hidden>";

/** @param {HTMLFormElement} form */
const entryField = (form) => /** @type {HTMLTextAreaElement} */ (part("#value", form));

/** Finds a field's name in any spelling that the API accepts. @param {Json} entry @param {string} name */
const spelling = (entry, name) => Object.keys(entry).find((key) => key.replaceAll("_", "").toLowerCase() === name.toLowerCase()) ?? name;

/**
 * Parses the text, or returns the reason why it cannot be saved from this form.
 * @param {HTMLFormElement} form
 * @returns {Json | string}
 */
function parseEntry(form) {
  const field = entryField(form);
  let entry;
  try {
    entry = JSON.parse(field.value);
  } catch (error) {
    const { message } = /** @type {Error} */ (error);
    const position = /position (\d+)/.exec(message);
    field.focus();
    if (position) field.setSelectionRange(Number(position[1]), Number(position[1]) + 1);
    return `The text is not valid JSON: ${message}`;
  }
  if (!entry || typeof entry !== "object" || Array.isArray(entry)) return "The text must be one JSON object.";
  // The index in the request belongs to this entry, so the text must not select another one.
  for (const [name, expected] of Object.entries(JSON.parse(form.dataset.identity ?? "{}"))) {
    const value = entry[spelling(entry, name)];
    if (!value || value === expected) continue;
    const fix = name === "Kind" || name === "Name" ? "Create a new entry instead." : `Switch to that ${name.toLowerCase()} first.`;
    return `${name} must be "${expected}" on this page. ${fix}`;
  }
  return entry;
}

/**
 * Shows the changes to the entry.
 * @param {HTMLFormElement} form
 * @param {Host} host
 * @param {string} [opened] The text that the form started from, if the entry has changed since.
 * @returns {Promise<void>}
 */
export async function reviewEntry(form, host, opened) {
  const entry = parseEntry(form);
  if (typeof entry === "string") return host.showError(form, entry);
  const { value, defaultValue } = entryField(form);
  const stored = form.dataset.index === "0" ? "" : defaultValue;
  if (value === stored) return host.showError(form, "There are no changes to save.");
  // The text is sent as typed, because parsing rounds integers above 2^53.
  const request = { method: "PUT", path: (form.dataset.send ?? "").split(" ")[1], body: value };
  const keyName = spelling(entry, "PrivateKey");
  if (form.dataset.keyPath && entry[keyName] === HIDDEN_KEY) {
    const response = await host.authFetch(form.dataset.keyPath);
    if (!response.ok) return host.showError(form, `Not saved: cannot read the stored key. ${await response.text()}`);
    request.body = JSON.stringify({ ...entry, [keyName]: (await response.json()).PrivateKey });
    // The text may have been edited during the request.
    if (entryField(form).value !== value) return reviewEntry(form, host, opened);
  }
  await openReview(form, host, request, [stored, value], opened === undefined ? null : [opened, stored], () => saveEntry(form, host, entry, request));
}

/** @param {HTMLFormElement} form @param {Host} host @param {Json} entry @param {import("./host.js").Write} request */
async function saveEntry(form, host, entry, request) {
  const Kind = entry[spelling(entry, "Kind")];
  // These kinds have one entry, whose name may be omitted.
  const impliedName = { mesh: "mesh", "proxy-defaults": "global" }[String(Kind)];
  const names = { Kind, Name: impliedName ?? entry[spelling(entry, "Name")] };
  if (await host.write(form, request, names)) return;
  if (form.dataset.index === "0") return host.showError(form, "Not saved: this entry already exists. Open it from the list to edit it.");
  const latest = await host.fetchLatestForm(form);
  if (!latest) return host.showError(form, "Not saved: this entry was deleted after you opened it. Your input is preserved.");
  const { defaultValue: opened, value: typed } = entryField(form);
  adoptVersion(form, latest, typed);
  host.showError(form, "Not saved: this entry was modified after you opened it. Saving now replaces that change, unless you add it to your text.");
  await reviewEntry(form, host, opened);
}
