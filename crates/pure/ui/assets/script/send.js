// @ts-check
// Submits forms to the public API and handles the responses.

import { all, fields, find, parseHtml, setText } from "./elements.js";
import { body, requestPath, expandPattern, updateCommands, validate, showRuleError } from "./form.js";
import { confirmReplace } from "./intention.js";
import { navigate, restorePageUrl, refresh, showError, setStatus, toast } from "./page.js";
import { authFetch } from "./session.js";

/** @param {HTMLFormElement} form @param {HTMLElement | null} submitter The button that was pressed. */
export async function send(form, submitter) {
  showError(form, "");
  if (!validate(form)) return;
  const [method] = (form.dataset.send ?? "").split(" ");
  const path = requestPath(form);
  // Browsers normalize `a/../b`, so the request would address another object.
  if (new URL(path, location.origin).pathname !== path.split("?")[0]) {
    return showError(form, "Browsers cannot send this name. Use the command line instead.");
  }
  const raw = fields(form).find((field) => field.name === form.dataset.raw);
  const lines = raw?.dataset.lines === "crlf" ? raw.value.replaceAll("\n", "\r\n") : raw?.value;
  const data = method === "DELETE" ? undefined : raw ? lines : JSON.stringify(body(form));
  await withButtonsDisabled(form, async () => {
    if ("intention" in form.dataset && !(await confirmReplace(form, submitter?.hasAttribute("data-confirms") ?? false))) return;
    const response = await authFetch(path, { method, body: data });
    const text = (await response.text()).trim();
    if (text === "ACL not found") showError(form, "Your token is no longer valid. Your input is preserved: log in from another tab, then submit it again.");
    else if (!response.ok) showRuleError(form, text) || showError(form, text || `The server returned ${response.status} ${response.statusText}`);
    else if (text === "false" && form.dataset.conflict) showError(form, form.dataset.conflict);
    else if (text === "false") await resolveConflict(form);
    else await handleSuccess(form, text);
  });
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
  }
}

/** Reloads after a write. A failed reload does not mean that the write failed. */
const reloadAfterWrite = () => refresh().catch(() => setStatus("As of"));

/**
 * Handles a successful write. `data-then` is `result`, `stay`, or the URL of the next page.
 * @param {HTMLFormElement} form
 * @param {string} text
 */
async function handleSuccess(form, text) {
  const then = form.dataset.then ?? "stay";
  const dialog = /** @type {HTMLDialogElement | null} */ (form.closest("dialog"));
  const result = /** @type {HTMLTemplateElement | null} */ (dialog && find("template[data-result]", dialog));
  const response = text.startsWith("{") ? JSON.parse(text) : {};
  if (then === "result" && dialog && result) {
    const part = document.importNode(result.content, true);
    for (const element of all("[data-value]", part)) element.textContent = response[element.dataset.value ?? ""];
    for (const element of all("[data-length]", part)) {
      element.textContent = response[element.dataset.length ?? ""].length.toLocaleString();
    }
    setText(/** @type {HTMLElement} */ (find("h2", dialog)), expandPattern(result.dataset.title ?? "", form));
    find("[data-prompt]", dialog)?.replaceWith(part);
    dialog.dataset.secret = "";
    find("[data-copy]", dialog)?.focus();
    restorePageUrl();
    return reloadAfterWrite();
  }
  const next = new URL(expandPattern(then, form, response), location.origin);
  if (then !== "stay" && next.pathname !== location.pathname) return navigate(next);
  dialog?.close();
  toast(form.dataset.success ?? "Saved");
  await reloadAfterWrite();
  const fresh = dialog ? null : await fetchLatestForm(form);
  if (!fresh) return;
  form.replaceWith(fresh);
  updateCommands(fresh);
}

/** Fetches the current version of a form from the server. @param {HTMLFormElement} form */
async function fetchLatestForm(form) {
  const page = parseHtml(await (await authFetch(location.href)).text());
  const fresh = form.id && page.getElementById(form.id);
  return fresh ? /** @type {HTMLFormElement} */ (document.importNode(fresh, true)) : null;
}

/**
 * Handles a check-and-set conflict by loading the current state and reapplying the user's edits.
 * @param {HTMLFormElement} form
 */
async function resolveConflict(form) {
  const fresh = await fetchLatestForm(form);
  if (!fresh) return showError(form, "This was deleted after you opened it. Your input is preserved.");
  for (const field of fields(form)) {
    const other = fields(fresh).find((candidate) => candidate.id === field.id);
    if (field instanceof HTMLInputElement && other instanceof HTMLInputElement && field.type === "checkbox") {
      if (field.checked !== field.defaultChecked) other.checked = field.checked;
    } else if (other && "defaultValue" in field && field.value !== field.defaultValue) other.value = field.value;
  }
  form.replaceWith(fresh);
  const storedValue = find("[data-stored]", fresh);
  const value = fields(fresh).find((field) => field.name === fresh.dataset.raw);
  if (storedValue && value instanceof HTMLTextAreaElement) {
    storedValue.hidden = false;
    setText(/** @type {HTMLElement} */ (find("pre", storedValue)), value.defaultValue);
  }
  showError(fresh, "This was modified after you opened it. Your edits are applied to the latest version but not saved yet. Review them, then save again.");
  updateCommands(fresh);
}
