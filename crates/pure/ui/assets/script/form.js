// @ts-check
// Converts a form to an API request and to the equivalent shell commands.

import { all, fields, find, setText } from "./elements.js";

/** @typedef {import("./elements.js").Field} Field */

/** @param {Field} field */
const words = (field) => field.value.split(/[\s,]+/).filter(Boolean);

/**
 * Builds a form's JSON body, starting from the object in `data-entry`.
 * @param {HTMLFormElement} form
 * @returns {Record<string, any>}
 */
export function body(form) {
  /** @type {Record<string, any>} */
  const json = JSON.parse(form.dataset.entry ?? "{}");
  for (const field of fields(form)) {
    const { kind } = field.dataset;
    const isUnchecked = field instanceof HTMLInputElement && /radio|checkbox/.test(field.type) && !field.checked;
    if (kind === "path") continue;
    if (kind === "piece") {
      // The checkbox selects one of two list elements, either of which may be absent.
      const piece = isUnchecked ? field.dataset.off : field.value;
      if (piece) (json[field.name] ??= []).push(JSON.parse(piece));
    } else if (kind === "list") {
      if (words(field).length) json[field.name] = words(field);
    } else if (kind === "each") {
      for (const word of words(field)) (json[field.name] ??= []).push(JSON.parse((field.dataset.each ?? "").replace('"$"', JSON.stringify(word))));
    } else if (kind === "source") {
      [json.SourceName, json.SourceNS] = field.value.trim().split("/").reverse();
    } else if (kind === "flag") json[field.name] = !isUnchecked;
    else if (kind === "empty-list") json[field.name] ??= isUnchecked ? null : [];
    else if (kind === "number") json[field.name] = field.value ? Number(field.value) : null;
    else if (kind === "text") json[field.name] = field.value;
    else if (!isUnchecked && field.value.trim()) json[field.name] = field.value.trim();
  }
  return json;
}

/**
 * Expands `{Name}` placeholders, or `{+Name}` to keep slashes unescaped, with values from the
 * server's response or else from the form's fields.
 * @param {string} pattern
 * @param {HTMLFormElement} form
 * @param {Record<string, any>} [response]
 */
export function expandPattern(pattern, form, response = {}) {
  return pattern.replace(/\{(\+?)(\w+)\}/g, (_, keepsSlashes, name) => {
    const typed = () => fields(form).find((field) => field.name === name)?.value.trim();
    const value = encodeURIComponent(response[name] ?? typed() ?? "");
    // A slash that would create an empty segment stays escaped: the API would drop it.
    return keepsSlashes ? value.replace(/(?<!^|%2F)%2F/g, "/") : value;
  });
}

/** Returns the API path that a form is submitted to. @param {HTMLFormElement} form */
export function requestPath(form) {
  const typed = new FormData(form);
  // Without its peer, the namespace of an intention's source would have to exist in this cluster.
  const names = typed.get("SourcePeer") ? { SourceName: `peer:${typed.get("SourcePeer")}/${String(typed.get("SourceName")).trim()}` } : {};
  return expandPattern((form.dataset.send ?? "").split(" ")[1], form, names);
}

/**
 * Validates the fields and shows errors next to them. Returns true if all are valid.
 * @param {HTMLFormElement} form
 */
export function validate(form) {
  /** @type {Field | undefined} */
  let first;
  for (const field of fields(form)) {
    const error = document.getElementById(`${field.id}-error`);
    const isInvalid = !field.checkValidity();
    if (isInvalid) field.setAttribute("aria-invalid", "true");
    else field.removeAttribute("aria-invalid");
    if (error) {
      error.hidden = !isInvalid;
      error.textContent = isInvalid ? (field.dataset.invalid ?? field.validationMessage) : "";
    }
    if (isInvalid) first ??= field;
  }
  first?.focus();
  return !first;
}

/**
 * Quotes a word for a POSIX shell. Control characters are written as octal escapes, because a
 * terminal interprets them even inside quotes.
 * @param {string} word
 */
function quoted(word) {
  if (/^[\w@%+=:,./-]+$/.test(word)) return word;
  const quotes = (/** @type {string} */ text) => text.replaceAll("'", "'\\''");
  if (!/\p{Cc}/u.test(word)) return `'${quotes(word)}'`;
  const octal = (/** @type {string} */ character) =>
    [...new TextEncoder().encode(character)].map((byte) => `\\0${byte.toString(8).padStart(3, "0")}`).join("");
  return `"$(printf %b '${quotes(word.replaceAll("\\", "\\\\")).replace(/\p{Cc}/gu, octal)}')"`;
}

/** Formats the fields as CLI flags. @param {HTMLFormElement} form */
function flags(form) {
  /** @param {Field} field */
  const flag = (field) => {
    const name = field.dataset.flag;
    if (!name) return [];
    if (field instanceof HTMLInputElement && field.type === "checkbox") return field.checked ? [name] : [];
    const values = field.dataset.kind ? words(field) : [field.value.trim()].filter(Boolean);
    return values.map((value) => `${name} ${quoted((field.dataset.word ?? "$").replace("$", () => value))}`);
  };
  return fields(form).flatMap(flag).map((text) => ` ${text}`).join("");
}

/** Updates the displayed commands to match the form's values. @param {HTMLFormElement} form */
export function updateCommands(form) {
  const scope = form.closest("dialog, main") ?? document;
  for (const target of all("[data-bind]", scope)) {
    const name = target.dataset.bind ?? "";
    const example = (target.dataset.example ??= target.textContent ?? "");
    const named = fields(form).filter((field) => field.name === name);
    const value = (named.length > 1 ? named.find((field) => "checked" in field && field.checked) : named[0])?.value.trim();
    const isFilled = fields(form).every((field) => !field.required || field.value);
    if (name === "body") setText(target, isFilled ? quoted(JSON.stringify(body(form))) : example);
    else if (name === "call") setText(target, isFilled ? quoted(location.origin + requestPath(form)) : example);
    else if (name === "flags") setText(target, flags(form));
    else if (name === "file") setText(target, JSON.stringify(body(form), null, 2));
    else if ("inFile" in target.dataset) setText(target, value || isFilled ? JSON.stringify(body(form)[name] ?? "") : example);
    else setText(target, value ? quoted(value) : example);
  }
}

/**
 * Decodes a peering token locally and shows its datacenter and addresses.
 * @param {HTMLTextAreaElement} field
 */
export function previewPeeringToken(field) {
  const preview = document.getElementById(field.dataset.tokenIn ?? "");
  if (!preview) return;
  preview.hidden = true;
  try {
    const token = JSON.parse(atob(field.value.replace(/\s/g, "")));
    const addresses = token.ManualServerAddresses ?? token.ServerAddresses ?? [];
    setText(/** @type {HTMLElement} */ (find("[data-datacenter]", preview)), token.Remote?.Datacenter || "Unknown");
    setText(/** @type {HTMLElement} */ (find("[data-addresses]", preview)), addresses.join(", "));
    preview.hidden = false;
  } catch {
    // The token is incomplete or invalid; the server reports the error on submit.
  }
}

/**
 * Shows a policy syntax error at the rules field and selects the offending line. Returns false if
 * the error is about something else.
 * @param {HTMLFormElement} form
 * @param {string} reason
 */
export function showRuleError(form, reason) {
  const field = fields(form).find((candidate) => candidate.dataset.kind === "text");
  const error = field && document.getElementById(`${field.id}-error`);
  if (!(field instanceof HTMLTextAreaElement) || !error || !/rules|policy: /i.test(reason)) return false;
  const lines = field.value.split("\n");
  const target = /\b(\d+):\d+\b|line (\d+)/.exec(reason);
  // An error about an invalid value has no position, but quotes the value.
  const word = /"[^"]+"/.exec(reason)?.[0] ?? "";
  const line = target ? Number(target[1] ?? target[2]) - 1 : lines.findIndex((text) => word && text.includes(word));
  field.setAttribute("aria-invalid", "true");
  error.textContent = lines[line] === undefined ? reason : `Line ${line + 1}: ${reason}`;
  error.hidden = false;
  field.focus();
  const begin = lines.slice(0, line).join("\n").length + (line > 0 ? 1 : 0);
  if (lines[line] !== undefined) field.setSelectionRange(begin, begin + lines[line].length);
  return true;
}
