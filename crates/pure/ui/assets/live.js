// @ts-check
// Makes pages live: replaces what changed, opens dialogs, sends forms to the public API with the reader's token.
// Pages can be read without it. What it does with an element, the `data-` attributes say:
//
// body    updates        where the stream of updates is
//         visitor, base  whether the reader has a token; the path of the UI
// any     keep           belongs to the reader: never replaced
// a       dialog, close  opens the dialog of that address; closes the one around it
// button  copy           copies the text beside it
//         show           shows the secret beside it, and hides it again
//         log-out        forgets the token
//         provider       logs in with the auth method that this JSON names
// any     reads          the call that a secret in it comes from
// input   search, sift   searches at that address; hides the choices without the text
// select  go             leads to the address of its choice
// form    send           method and path of the call; `{Name}` and `{+Name}` stand for fields
//         raw            the field that is the body; without it that is the JSON of all fields
//         entry          what that JSON begins with
//         then, said     `stay`, `result` or the next page; what is said there
//         taken          what is said to the answer `false`; without it the newest state is fetched
//         login          logs in, and leads to this page or to the one that the address names
//         intention      asks in its `confirmation` before replacing an intention; the button `confirms` answers
// field   kind           `path`: not in the JSON; `list`: of words; `each`: the JSON `each` for each word;
//                        `piece`: the value or `off`; `flag`: true or false; `text`: as it is typed
//         wrong          what is said when it is not filled in rightly
//         flag, word     the flag of a command that says the same, and how it names a `$`
// any     follows        shows a field, the `body`, the `flags`, the `call` or the `file`, quoted for a shell
//         in-file        quoted for a configuration file

import { all, find } from "./script/elements.js";
import { tick } from "./script/clock.js";
import { follow, peek } from "./script/form.js";
import { askProvider, comeBack, logIn, logOut } from "./script/login.js";
import { catchUp } from "./script/merge.js";
import { arrive, begin, go, openDialog, pause, refresh, resume, stopListening, toast, watch } from "./script/page.js";
import { send } from "./script/send.js";
import { ask, beginSession, hasToken } from "./script/session.js";

/** @typedef {import("./script/elements.js").Field} Field */

/** What is beside a button: a text, or a secret that is fetched when somebody wants it. @param {HTMLElement} place */
async function textOf(place) {
  const shown = /** @type {HTMLElement} */ (find("pre, code", place));
  if (!place.dataset.reads || "shown" in place.dataset) return shown.textContent ?? "";
  const response = await ask(place.dataset.reads);
  if (!response.ok) throw new Error(await response.text());
  return /** @type {string} */ ((await response.json())[shown.dataset.value ?? ""]);
}

/** @param {HTMLElement} button */
async function copy(button) {
  const place = /** @type {HTMLElement | null} */ (button.closest(".code-block, .token"));
  const from = find("pre, code", place);
  if (!place || !from) return;
  const text = await textOf(place);
  try {
    await navigator.clipboard.writeText(text);
  } catch {
    // Without TLS there is no clipboard to write to, but what is selected can be copied.
    const before = from.textContent;
    from.textContent = text;
    getSelection()?.selectAllChildren(from);
    document.execCommand("copy");
    from.textContent = before;
  }
  // The token alone is lost with the dialog; commands are not.
  if (button.closest(".token")) delete button.closest("dialog")?.dataset.secret;
  const label = /** @type {Text} */ (button.lastChild);
  const before = (button.dataset.label ??= label.data);
  label.data = "Copied";
  setTimeout(() => (label.data = before), 2000);
}

/** @param {HTMLElement} button */
async function reveal(button) {
  const place = /** @type {HTMLElement} */ (button.closest("[data-reads]"));
  const shown = /** @type {HTMLElement} */ (find("code", place));
  const isShown = "shown" in place.dataset;
  shown.textContent = isShown ? "hidden" : await textOf(place);
  if (isShown) delete place.dataset.shown;
  else place.dataset.shown = "";
  button.textContent = isShown ? "Show" : "Hide";
}

/** Hides the choices that do not have the text of a field. @param {Field} field */
function sift(field) {
  const wanted = field.value.toLowerCase();
  for (const choice of all("[data-choice]", field.closest("fieldset, section") ?? document)) {
    choice.hidden = !choice.textContent?.toLowerCase().includes(wanted);
  }
}

/** @type {ReturnType<typeof setTimeout> | undefined} */
let typing;
/** Whether the reader has typed something on this page. */
let isTouched = false;

/** @param {HTMLInputElement} field */
function search(field) {
  const next = new URL(field.dataset.search ?? "", location.href);
  if (field.value) next.searchParams.set("filter", field.value);
  history.replaceState(null, "", next);
  refresh().catch(silence);
}

const silence = () => toast("The server does not answer");

/** Whether a link leads to another page of the UI, and not to a place on this one. @param {HTMLAnchorElement} link */
function isPage({ href, target, pathname, search, hash, origin }) {
  const isHere = hash && pathname + search === location.pathname + location.search;
  return href && !target && !isHere && origin === location.origin && pathname.startsWith(document.body.dataset.base ?? "/ui/");
}

document.addEventListener("click", (event) => {
  const target = /** @type {Element} */ (event.target);
  const on = (/** @type {string} */ selector) => /** @type {HTMLElement | null} */ (target.closest(selector));
  if (event.button || event.ctrlKey || event.metaKey || event.shiftKey) return;
  const [opens, closes, copies] = [on("a[data-dialog]"), on("dialog [data-close]"), on("[data-copy]")];
  const [shows, provider, link] = [on("[data-show]"), on("[data-provider]"), /** @type {HTMLAnchorElement | null} */ (on("a"))];
  if (opens) {
    event.preventDefault();
    openDialog(/** @type {HTMLAnchorElement} */ (opens).href, opens).catch(silence);
  } else if (closes) {
    event.preventDefault();
    /** @type {HTMLDialogElement} */ (closes.closest("dialog")).close();
  } else if (copies) copy(copies).catch((error) => toast(error.message));
  else if (shows) reveal(shows).catch((error) => toast(error.message));
  else if (provider) askProvider(provider);
  else if (on("[data-log-out]")) logOut();
  else if (on("[data-hide]")) /** @type {HTMLElement} */ (on(".toast")).hidden = true;
  else if (on("[data-pause]")) pause(/** @type {HTMLElement} */ (on("[data-pause]")));
  else if (link && hasToken() && isPage(link)) {
    event.preventDefault();
    go(link.href).catch(silence);
  }
});

document.addEventListener("submit", (event) => {
  event.preventDefault();
  const form = /** @type {HTMLFormElement} */ (event.target);
  if ("login" in form.dataset) logIn(form);
  else send(form, event.submitter);
});

document.addEventListener("input", (event) => {
  const field = /** @type {Field} */ (event.target);
  isTouched = true;
  if (field instanceof HTMLInputElement && "search" in field.dataset) {
    clearTimeout(typing);
    typing = setTimeout(search, 150, field);
  }
  if (field instanceof HTMLTextAreaElement && "tokenIn" in field.dataset) peek(field);
  if ("sift" in field.dataset) sift(field);
  if (field.form) follow(field.form);
});

document.addEventListener("change", (event) => {
  const field = /** @type {Field} */ (event.target);
  if ("go" in field.dataset) go(field.value).catch(silence);
});

// A page that nobody looks at needs no connection. Browsers have six for one server: with as many
// pages open, the next one would wait for ever.
/** @type {ReturnType<typeof setTimeout> | undefined} */
let resting;
document.addEventListener("visibilitychange", () => {
  clearTimeout(resting);
  if (document.hidden) resting = setTimeout(stopListening, 1000);
  else resume();
});

setInterval(() => {
  tick();
  watch();
  catchUp();
}, 1000);

begin();
// The server has sent the page for somebody without a token. What was typed is not taken away.
beginSession(() => (isTouched ? refresh() : arrive()).catch(silence));
if (hasToken()) arrive().catch(silence);
comeBack();
