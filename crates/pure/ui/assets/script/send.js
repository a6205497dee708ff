// @ts-check
// Submits forms to the public API and handles the responses.

import { all, fields, find, parseHtml, setText } from "./elements.js";
import { body, requestPath, expandPattern, updateCommands, validate, showRuleError } from "./form.js";
import { confirmReplace } from "./intention.js";
import { loadPage, navigate, restorePageUrl, refresh, showError, setStatus, toast } from "./page.js";
import { showPlan } from "./plan.js";
import { confirmEffects, showPreview } from "./preview.js";
import { authFetch } from "./session.js";

/** @typedef {import("./elements.js").Field} Field */

/** The state of each field when its form was last submitted. @type {WeakMap<Field, string | boolean>} */
const submittedStates = new WeakMap();

/** @param {Field} field */
const asToggle = (field) => (/radio|checkbox/.test(field.type) ? /** @type {HTMLInputElement} */ (field) : null);
/** @param {Field} field */
const currentState = (field) => asToggle(field)?.checked ?? field.value;
/** Returns the state that the server rendered. @param {Field} field */
const storedState = (field) => asToggle(field)?.defaultChecked ?? ("defaultValue" in field ? field.defaultValue : field.value);
/** Identifies a field across versions of its form. @param {Field} field */
const fieldKey = (field) => field.id || `${field.name}=${asToggle(field)?.value}`;

/** Loads the editors' script. @param {HTMLFormElement} form @returns {Promise<typeof import("../editor/main.js") & typeof import("../editor/review.js") & typeof import("../editor/version.js")>} */
const importEditors = (form) => import(form.dataset.script ?? "");

/** @param {HTMLFormElement} form @param {HTMLElement | null} submitter The button that was pressed. */
export async function send(form, submitter) {
  showError(form, "");
  showWarning(form, "");
  showPlan(form);
  if (!validate(form)) return;
  for (const field of fields(form)) submittedStates.set(field, currentState(field));
  if (form.matches("[data-reviewed], :has([data-reviewed]:checked)")) {
    const host = { authFetch, showError, showPreview, write: writeIfConfirmed, fetchLatestForm };
    return withButtonsDisabled(form, async () => (await importEditors(form)).submitReviewed(form, submitter, host));
  }
  const request = formRequest(form);
  const { method, path } = request;
  // Browsers normalize `a/../b`, so the request would address another object.
  if (new URL(path, location.origin).pathname !== path.split("?")[0]) {
    return showError(form, "Browsers cannot send this name. Use the command line instead.");
  }
  const mayReplace = async () => !("intention" in form.dataset) || confirmReplace(form, submitter?.hasAttribute("data-confirms") ?? false);
  await withButtonsDisabled(form, async () => {
    // The stored intention is checked again, because it may change while the user reads the preview.
    if (!(await mayReplace()) || !(await confirmEffects(form, request)) || !(await mayReplace())) return;
    if (!(await hasExpectedCount(form))) return;
    if ((await isLatestVersion(form)) && (await write(form, path, { method, body: request.body }))) return;
    if (form.dataset.conflict) showError(form, form.dataset.conflict);
    else if (method === "DELETE") showError(form, "Not deleted: this was modified after you opened the dialog. Close it, review the change, then try again.");
    else await resolveConflict(form);
  });
}

/** @param {HTMLFormElement} form @returns {import("./preview.js").Write} */
function formRequest(form) {
  const [method] = (form.dataset.send ?? "").split(" ");
  const raw = fields(form).find((field) => field.name === form.dataset.raw);
  const lines = raw?.dataset.lines === "crlf" ? raw.value.replaceAll("\n", "\r\n") : raw?.value;
  return { method, path: requestPath(form), body: method === "DELETE" ? undefined : raw ? lines : JSON.stringify(body(form)) };
}

/** Shows the preview of a confirmation that has just opened. @param {ParentNode} root */
export function previewConfirmation(root) {
  const form = /** @type {HTMLFormElement | null} */ (find("form[data-confirmation-only]", root));
  // The button is disabled without the permission, and while a preview or a write is in progress.
  if (form && find("button:not([type]):enabled", form)) showPreview(form, formRequest(form));
}

/** Sends an editor's write unless the user declines its effects. @type {import("../editor/host.js").Host["write"]} */
async function writeIfConfirmed(form, request, names) {
  return !(await confirmEffects(form, request)) || write(form, request.path, { method: request.method, body: request.body }, names);
}

/** Shows what submitting the form would change. @param {HTMLFormElement} form */
export async function sendDryRun(form) {
  showError(form, "");
  showPlan(form);
  if (!validate(form)) return;
  const options = { method: "POST", body: JSON.stringify({ ...body(form), DryRun: true }) };
  await withButtonsDisabled(form, async () => void (await write(form, requestPath(form), options)));
  find("[data-plan]", form)?.scrollIntoView();
}

/**
 * Sends a write and shows its outcome, except for a check-and-set conflict, which returns false.
 * @param {HTMLFormElement} form
 * @param {string} path
 * @param {RequestInit} options
 * @param {Record<string, any>} [names] Values for the placeholders in `data-then`.
 */
async function write(form, path, options, names = {}) {
  const response = await authFetch(path, options);
  const text = (await response.text()).trim();
  if (text === "ACL not found") showError(form, "Your token is no longer valid. Your input is preserved: log in from another tab, then submit it again.");
  else if (!response.ok) showRuleError(form, text) || showError(form, text || `The server returned ${response.status} ${response.statusText}`);
  else if (text === "false") return false;
  else {
    // Browsers decode headers as Latin-1.
    const warning = Uint8Array.from(response.headers.get("X-Consul-Warning") ?? "", (character) => character.charCodeAt(0));
    await handleSuccess(form, text.startsWith("{") ? JSON.parse(text) : names, new TextDecoder().decode(warning));
  }
  return true;
}

/**
 * Stands in for check-and-set where the API has none. Returns false if the stored object differs
 * from the one that the form was opened with.
 * @param {HTMLFormElement} form
 */
async function isLatestVersion(form) {
  const latest = "guarded" in form.dataset && (await fetchLatestForm(form));
  const stored = (/** @type {HTMLFormElement} */ version) => JSON.stringify(fields(version).filter(storedState).map((field) => [fieldKey(field), storedState(field)]));
  // If the object is gone or no longer readable, the write fails and reports the reason.
  return !latest || stored(latest) === stored(form);
}

/**
 * Returns true unless the number of keys differs from the one that the user confirmed.
 * @param {HTMLFormElement} form
 */
async function hasExpectedCount(form) {
  if (!form.dataset.list) return true;
  const response = await authFetch(form.dataset.list);
  if (!response.ok && response.status !== 404) {
    showError(form, `Not deleted: cannot count the keys. ${await response.text()}`);
    return false;
  }
  const [count, stated] = [String(response.ok ? (await response.json()).length : 0), form.dataset.count];
  if (count === stated) return true;
  form.dataset.count = count;
  setText(/** @type {HTMLElement} */ (find("button", form)), `Delete ${count} ${count === "1" ? "key" : "keys"}`);
  showError(form, `Not deleted: the number of keys changed from ${stated} to ${count}. Confirm again to delete them.`);
  return false;
}

/**
 * Shows the server's warning about a successful write, or hides it if `text` is empty.
 * @param {ParentNode | null} root
 * @param {string} text
 */
function showWarning(root, text) {
  const notice = find("[data-warning]", root);
  if (!notice) return text ? toast(`Saved with a warning: ${text}`) : undefined;
  setText(notice, text && `Saved with a warning: ${text}`);
  notice.hidden = !text;
}

/**
 * Disables a form's submit buttons while an action runs.
 * @param {HTMLFormElement} form
 * @param {() => Promise<void>} action
 */
export async function withButtonsDisabled(form, action) {
  const buttons = /** @type {HTMLButtonElement[]} */ (all("button:not([type])", form));
  buttons.forEach((button) => (button.disabled = true));
  try {
    await action();
  } catch {
    showError(form, "Cannot reach the server. Your input is preserved: try again later.");
  } finally {
    buttons.forEach((button) => (button.disabled = false));
    // A button loses the focus when it is disabled, hidden or replaced.
    const current = form.isConnected ? form : document.getElementById(form.id);
    if (!document.activeElement?.matches(":enabled, a, [tabindex]") || document.activeElement.closest("[hidden]")) {
      find("button:not([type])", current)?.focus({ preventScroll: true });
    }
  }
}

/** Reloads after a write. A failed reload does not mean that the write failed. */
const reloadAfterWrite = () => refresh().catch(() => setStatus("As of"));

/**
 * Handles a successful write. `data-then` is `result`, `stay`, or the URL of the next page.
 * @param {HTMLFormElement} form
 * @param {Record<string, any>} response
 * @param {string} warning
 */
async function handleSuccess(form, response, warning) {
  if (response.Steps && !response.PeeringToken) return showPlan(form, response, warning);
  const then = form.dataset.then ?? "stay";
  const dialog = /** @type {HTMLDialogElement | null} */ (form.closest("dialog"));
  const result = /** @type {HTMLTemplateElement | null} */ (dialog && find("template[data-result]", dialog));
  if (then === "result" && dialog && result) {
    const part = document.importNode(result.content, true);
    for (const element of all("[data-value]", part)) element.textContent = response[element.dataset.value ?? ""] ?? element.textContent;
    for (const element of all("[data-length]", part)) {
      element.textContent = response[element.dataset.length ?? ""].length.toLocaleString();
    }
    showPlan(part, response, warning);
    setText(/** @type {HTMLElement} */ (find("h2", dialog)), expandPattern(result.dataset.title ?? "", form));
    find("[data-prompt]", dialog)?.replaceWith(part);
    dialog.dataset.secret = "";
    dialog.scrollTop = 0;
    find("[data-copy]", dialog)?.focus();
    restorePageUrl();
    return reloadAfterWrite();
  }
  const next = new URL(expandPattern(then, form, response), location.origin);
  if (then !== "stay" && next.pathname !== location.pathname) {
    if (!warning) return navigate(next);
    // A full page load would lose the warning.
    history.pushState(null, "", next);
    await loadPage().catch(() => setStatus("As of"));
    return showWarning(find("main"), warning);
  }
  if (dialog) restorePageUrl();
  dialog?.close();
  toast(form.dataset.success ?? "Saved");
  await reloadAfterWrite();
  const fresh = dialog ? null : await fetchLatestForm(form).catch(() => null);
  // The user may have continued to type while the write was in progress.
  if (fresh) await updateForm(form, fresh, (field) => submittedStates.get(field));
  showWarning(dialog ? null : document.getElementById(form.id), warning);
}

/** Fetches the current version of a form, or null if its page no longer has it. @param {HTMLFormElement} form */
async function fetchLatestForm(form) {
  const response = await authFetch(location.href);
  if (response.status >= 500 || response.status === 429) throw new Error(`${response.status}`);
  const fresh = form.id && parseHtml(await response.text()).getElementById(form.id);
  return fresh ? /** @type {HTMLFormElement} */ (document.importNode(fresh, true)) : null;
}

/**
 * Replaces a form with its latest version, and carries over the user's edits and focus. If an
 * edited text would replace another change, that change is displayed. Returns the current form.
 * @param {HTMLFormElement} form
 * @param {HTMLFormElement} fresh
 * @param {(field: Field) => string | boolean | undefined} uneditedState
 */
async function updateForm(form, fresh, uneditedState) {
  const editors = find(".code-field", fresh) && (await importEditors(fresh));
  const concurrent = find("[data-stored]", fresh);
  const freshFields = new Map(fields(fresh).map((field) => [fieldKey(field), field]));
  const oldFields = fields(form);
  for (const field of oldFields.filter((candidate) => currentState(candidate) !== uneditedState(candidate))) {
    const other = freshFields.get(fieldKey(field));
    if (!other) continue;
    Object.assign(other, { [asToggle(field) ? "checked" : "value"]: currentState(field) });
    if (concurrent && other instanceof HTMLTextAreaElement && ![uneditedState(field), field.value].includes(other.defaultValue)) {
      editors?.showDiff(concurrent, [String(uneditedState(field)), other.defaultValue]);
      concurrent.hidden = false;
    }
  }
  const focused = oldFields.find((field) => field === document.activeElement);
  if (editors) editors.replaceAroundField(form, fresh);
  else form.replaceWith(fresh);
  if (focused && !focused.isConnected) {
    const other = freshFields.get(fieldKey(focused));
    other?.focus({ preventScroll: true });
    if (other instanceof HTMLInputElement && other.type === "text") other.selectionStart = other.value.length;
  }
  const current = editors ? form : fresh;
  updateCommands(current);
  return current;
}

/**
 * Handles a check-and-set conflict by loading the current state and reapplying the user's edits.
 * @param {HTMLFormElement} form
 */
async function resolveConflict(form) {
  const fresh = await fetchLatestForm(form);
  if (!fresh) return showError(form, "This was deleted after you opened it, or can no longer be edited here. Your input is preserved.");
  const current = await updateForm(form, fresh, storedState);
  // A preview of the result may be collapsed.
  find("details", current)?.setAttribute("open", "");
  const advice = find("[data-stored]:not([hidden])", current)
    ? "Nothing is saved yet. Saving again replaces the change shown above, unless you add it to your text."
    : "Your edits are applied to the latest version but not saved yet. Review them, then save again.";
  showError(current, `This was modified after you opened it. ${advice}`);
}
