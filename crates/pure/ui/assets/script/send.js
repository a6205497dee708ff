// @ts-check
// Sending forms to the public API, and what follows.

import { all, fields, find, parsed, write } from "./elements.js";
import { body, call, filled, follow, isRight, point } from "./form.js";
import { mayReplace } from "./intention.js";
import { go, lower, refresh, say, state, toast } from "./page.js";
import { ask } from "./session.js";

/** @param {HTMLFormElement} form @param {HTMLElement | null} submitter The button that was pressed. */
export async function send(form, submitter) {
  say(form, "");
  if (!isRight(form)) return;
  const [method] = (form.dataset.send ?? "").split(" ");
  const path = call(form);
  // A browser shortens `a/../b`: the call would be about something else.
  if (new URL(path, location.origin).pathname !== path.split("?")[0]) {
    return say(form, "A browser cannot send this name. Do it from the command line.");
  }
  const raw = fields(form).find((field) => field.name === form.dataset.raw);
  const lines = raw?.dataset.lines === "crlf" ? raw.value.replaceAll("\n", "\r\n") : raw?.value;
  const data = method === "DELETE" ? undefined : raw ? lines : JSON.stringify(body(form));
  await whileOff(form, async () => {
    if ("intention" in form.dataset && !(await mayReplace(form, submitter?.hasAttribute("data-confirms") ?? false))) return;
    const response = await ask(path, { method, body: data });
    const text = (await response.text()).trim();
    if (text === "ACL not found") say(form, "Your token is not valid any more. Nothing is lost here: log in in another tab, then send this again.");
    else if (!response.ok) point(form, text) || say(form, text || `The server answered ${response.status} ${response.statusText}`);
    else if (text === "false" && form.dataset.taken) say(form, form.dataset.taken);
    else if (text === "false") await settle(form);
    else await finish(form, text);
  });
}

/** Switches the buttons of a form off until something is done. @param {HTMLFormElement} form @param {() => Promise<void>} done */
export async function whileOff(form, done) {
  const buttons = /** @type {HTMLButtonElement[]} */ (all("button:not([type])", form));
  buttons.forEach((button) => (button.disabled = true));
  try {
    await done();
  } catch {
    say(form, "The server does not answer. Nothing is lost here: try again when it is back.");
  } finally {
    buttons.forEach((button) => (button.disabled = false));
  }
}

/** Shows what a write has changed. It was done, though the page cannot be read. */
const reread = () => refresh().catch(() => state("As of"));

/** After a success: `data-then` is `result`, `stay`, or the page that comes next.
 * @param {HTMLFormElement} form @param {string} text */
async function finish(form, text) {
  const then = form.dataset.then ?? "stay";
  const dialog = /** @type {HTMLDialogElement | null} */ (form.closest("dialog"));
  const result = /** @type {HTMLTemplateElement | null} */ (dialog && find("template[data-result]", dialog));
  const answer = text.startsWith("{") ? JSON.parse(text) : {};
  if (then === "result" && dialog && result) {
    const part = document.importNode(result.content, true);
    for (const place of all("[data-value]", part)) place.textContent = answer[place.dataset.value ?? ""];
    for (const place of all("[data-length]", part)) {
      place.textContent = answer[place.dataset.length ?? ""].length.toLocaleString();
    }
    write(/** @type {HTMLElement} */ (find("h2", dialog)), filled(result.dataset.title ?? "", form));
    find("[data-ask]", dialog)?.replaceWith(part);
    dialog.dataset.secret = "";
    find("[data-copy]", dialog)?.focus();
    lower();
    return reread();
  }
  const next = new URL(filled(then, form, answer), location.origin);
  if (then !== "stay" && next.pathname !== location.pathname) return go(next);
  dialog?.close();
  toast(form.dataset.said ?? "Saved");
  await reread();
  const fresh = dialog ? null : await newest(form);
  if (!fresh) return;
  form.replaceWith(fresh);
  follow(fresh);
}

/** The same form as the server would show it now. @param {HTMLFormElement} form */
async function newest(form) {
  const page = parsed(await (await ask(location.href)).text());
  const fresh = form.id && page.getElementById(form.id);
  return fresh ? /** @type {HTMLFormElement} */ (document.importNode(fresh, true)) : null;
}

/** Somebody else was faster: takes the newest state, and puts what this reader changed on top of it.
 * @param {HTMLFormElement} form */
async function settle(form) {
  const fresh = await newest(form);
  if (!fresh) return say(form, "Somebody else deleted this since you opened it. What you typed is still here.");
  for (const field of fields(form)) {
    const other = fields(fresh).find((one) => one.id === field.id);
    if (field instanceof HTMLInputElement && other instanceof HTMLInputElement && field.type === "checkbox") {
      if (field.checked !== field.defaultChecked) other.checked = field.checked;
    } else if (other && "defaultValue" in field && field.value !== field.defaultValue) other.value = field.value;
  }
  form.replaceWith(fresh);
  const theirs = find("[data-theirs]", fresh);
  const value = fields(fresh).find((field) => field.name === fresh.dataset.raw);
  if (theirs && value instanceof HTMLTextAreaElement) {
    theirs.hidden = false;
    write(/** @type {HTMLElement} */ (find("pre", theirs)), value.defaultValue);
  }
  say(fresh, "Somebody else changed this since you opened it. Their change is in, yours is kept on top and not saved yet: look, then save again.");
  follow(fresh);
}
