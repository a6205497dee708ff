// @ts-check
// The fields of an intention's L7 permissions.
//
// Each group of fields remembers the object that it was built from, and only overwrites the
// properties that it shows. Others, such as `JWT`, are saved as they were stored.

import { part } from "./host.js";

/** @typedef {import("./host.js").Json} Json */

const PATH_TYPES = ["PathPrefix", "PathExact", "PathRegex"];
const MATCHERS = ["Exact", "Prefix", "Suffix", "Contains", "Regex", "Present"];
/** Number of permissions whose fields are built in one task. */
const BATCH_SIZE = 3;

/** @type {WeakMap<Element, Json>} */
const originals = new WeakMap();

/** Returns an input or select of a group. @param {Element} item @param {string} name */
const control = (item, name) => /** @type {HTMLInputElement} */ (part(`[data-field="${name}"]`, item));
/** @param {Element} item */
const methodBoxes = (item) => /** @type {HTMLInputElement[]} */ ([...item.querySelectorAll('[data-field="method"]')]);
/** Returns the field that holds the permissions as JSON. @param {ParentNode} root */
export const permissionsField = (root) => /** @type {HTMLTextAreaElement} */ (part('[name="Permissions"]', root));

/** @param {Element} editor @param {string} name @param {Json} original */
function instantiate(editor, name, original) {
  const template = /** @type {HTMLTemplateElement} */ (part(`[data-template="${name}"]`, editor));
  const item = /** @type {HTMLElement} */ (document.importNode(template.content, true).firstElementChild);
  originals.set(item, original);
  return item;
}

/** @param {Element} editor @param {Json} header */
function buildHeader(editor, header) {
  const item = instantiate(editor, "header", header);
  const matcher = MATCHERS.find((name) => header[name]) ?? MATCHERS[0];
  control(item, "name").value = header.Name ?? "";
  control(item, "matcher").value = matcher;
  control(item, "text").value = matcher === "Present" ? "" : (header[matcher] ?? "");
  control(item, "invert").checked = Boolean(header.Invert);
  control(item, "ignore-case").checked = Boolean(header.IgnoreCase);
  return item;
}

/** @param {Element} editor @param {Json} permission */
function buildPermission(editor, permission) {
  const item = instantiate(editor, "permission", permission);
  const http = permission.HTTP ?? {};
  const pathType = PATH_TYPES.find((name) => http[name]) ?? PATH_TYPES[0];
  control(item, "action").value = permission.Action;
  control(item, "path-type").value = pathType;
  control(item, "path").value = http[pathType] ?? "";
  for (const box of methodBoxes(item)) box.checked = http.Methods?.includes(box.value) ?? false;
  for (const header of http.Header ?? []) part("[data-headers]", item).append(buildHeader(editor, header));
  const providers = /** @type {Json[]} */ (permission.JWT?.Providers ?? []).map(({ Name }) => Name);
  part("[data-jwt]", item).hidden = !providers.length;
  part("[data-jwt]", item).textContent = `Also requires a JWT from ${providers.join(" or ")}. Saving keeps this; edit the config entry to change it.`;
  return item;
}

/**
 * Overwrites properties in place, so that the diff shows no moves, and omits the empty ones.
 * @param {Json | undefined} original
 * @param {Json} shown
 * @returns {Json}
 */
function overwritten(original, shown) {
  const isKept = (/** @type {[string, any]} */ [name, value]) => !(name in shown) || (Array.isArray(value) ? value.length : value);
  return Object.fromEntries(Object.entries({ ...original, ...shown }).filter(isKept));
}

/** Sets one of several exclusive properties. @param {string[]} names @param {string} chosen @param {unknown} value */
const oneOf = (names, chosen, value) => Object.fromEntries(names.map((name) => [name, name === chosen ? value : ""]));

/** @param {Element} item */
function readHeader(item) {
  const matcher = control(item, "matcher").value;
  control(item, "text").disabled = matcher === "Present";
  control(item, "ignore-case").disabled = matcher === "Present" || matcher === "Regex";
  return overwritten(originals.get(item), {
    Name: control(item, "name").value,
    ...oneOf(MATCHERS, matcher, matcher === "Present" || control(item, "text").value),
    Invert: control(item, "invert").checked,
    IgnoreCase: control(item, "ignore-case").checked && !control(item, "ignore-case").disabled,
  });
}

/** @param {Element} item @param {number} index */
function readPermission(item, index) {
  const title = `Permission ${index + 1}`;
  if (part("legend", item).textContent !== title) part("legend", item).textContent = title;
  const original = originals.get(item);
  const checked = methodBoxes(item).filter((box) => box.checked).map((box) => box.value);
  const kept = /** @type {string[]} */ (original?.HTTP?.Methods ?? []).filter((method) => checked.includes(method));
  const HTTP = overwritten(original?.HTTP, {
    ...oneOf(PATH_TYPES, control(item, "path-type").value, control(item, "path").value),
    Header: [...part("[data-headers]", item).children].map(readHeader),
    Methods: [...new Set([...kept, ...checked])],
  });
  return overwritten(original, { Action: control(item, "action").value, HTTP });
}

/** Copies the fields to the JSON field. @param {HTMLElement} editor */
export function syncPermissions(editor) {
  // A list that is still being built is incomplete.
  if (editor.ariaBusy) return;
  permissionsField(editor).value = JSON.stringify([...part("[data-items]", editor).children].map(readPermission));
}

/** Builds the fields from the JSON field. @param {HTMLElement} editor */
export async function buildPermissions(editor) {
  const permissions = /** @type {Json[]} */ (JSON.parse(permissionsField(editor).value));
  editor.ariaBusy = "true";
  for (const [index, permission] of permissions.entries()) {
    if (index && index % BATCH_SIZE === 0) await new Promise((resolve) => requestAnimationFrame(resolve));
    part("[data-items]", editor).append(buildPermission(editor, permission));
  }
  editor.ariaBusy = null;
  part('[data-edit="add-permission"]', editor).hidden = false;
  syncPermissions(editor);
}

/** Adds, moves or removes a permission or a header. @param {HTMLElement} editor @param {HTMLElement} button */
export function editPermissions(editor, button) {
  const item = button.closest("[data-item]");
  const { edit } = button.dataset;
  if (!item) {
    const added = part("[data-items]", editor).appendChild(buildPermission(editor, { Action: "allow" }));
    control(added, "action").focus();
  } else if (edit === "add-header") control(part("[data-headers]", item).appendChild(buildHeader(editor, {})), "name").focus();
  // The neighbor moves, because moving an element drops its focus.
  else if (edit === "up" && item.previousElementSibling) item.after(item.previousElementSibling);
  else if (edit === "down" && item.nextElementSibling) item.before(item.nextElementSibling);
  else if (edit === "remove") {
    const addButton = /** @type {HTMLElement} */ (item.parentElement?.nextElementSibling);
    item.remove();
    addButton.focus();
  }
  syncPermissions(editor);
}
