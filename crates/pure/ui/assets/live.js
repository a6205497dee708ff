// @ts-check
// Entry point of the UI's script. It applies live updates, opens dialogs, and submits forms to the
// public API with the user's token. Pages are readable without it. `data-` attributes control it:
//
// body    updates        URL of the update stream
//         visitor, base  the user's authentication state; the UI's base path
// any     keep           holds user state, so updates never replace it
// a       dialog, close  opens the dialog at that URL; closes the enclosing dialog
// button  copy           copies the adjacent text
//         show           reveals or hides the adjacent secret
//         dry-run        sends its form with `DryRun`, and shows the steps in the form's `plan`
//         log-out        discards the token
//         provider       logs in with the auth method that this JSON identifies
// any     reads          API path from which the enclosed secret is fetched
// input   search         URL of the list to search
//         filter         hides the checkboxes that do not match
// select  go             navigates to the selected URL
// form    send           HTTP method and path; `{Name}` and `{+Name}` expand to field values
//         raw            the field sent as the body, instead of a JSON object of all fields
//         entry          initial value of that JSON object
//         then           next step on success: `stay`, `result` or a URL
//         success        notification shown on success
//         conflict       error for the response `false`; if absent, the form is reloaded
//         guarded        compares the stored version before it writes, for an API without CAS
//         list, count    API path of a key list; the length that the user confirms
//         script         URL of the editors' script; see `editor/main.js`
//         reviewed       is submitted by that script
//         login          logs in, then opens this URL or the one in the `then` parameter
//         intention      shows its `confirmation` before replacing an intention, which the
//                        `confirms` button accepts
//         confirmation-only
//                        has no input, so its `preview` is shown when its dialog or `details` opens
// any     preview        makes its form ask before a write that may end calls. A value is the query
//                        string of a peering form, of which only the change of group is previewed
// field   kind           `path`: omitted from the JSON; `list`: an array of words; `each`: the
//                        JSON in `each` per word; `piece`: the value if checked, else `off`;
//                        `flag`: a boolean; `text`: untrimmed text
//         invalid        validation message
//         flag, word     the equivalent CLI flag; the pattern of its value, with `$` for the word
// any     bind           mirrors a field, or the `body`, `flags`, `call` or `file`, shell-quoted
//         in-file        quotes for a configuration file instead

import { refreshChart } from "./script/chart.js";
import { showChoices } from "./script/choices.js";
import { all, find } from "./script/elements.js";
import { refreshAges } from "./script/clock.js";
import { updateCommands, previewPeeringToken } from "./script/form.js";
import { startOidcLogin, completeOidcLogin, logIn, logOut } from "./script/login.js";
import { flushDeferred } from "./script/merge.js";
import { loadPage, initPage, navigate, openDialog, togglePause, refresh, resume, stopListening, toast, reconnectIfIdle } from "./script/page.js";
import { showPlan } from "./script/plan.js";
import { runDueReports } from "./script/reports.js";
import { submitQuery, submitTestRequest } from "./script/shell.js";
import { previewConfirmation, send, sendDryRun } from "./script/send.js";
import { authFetch, initSession, hasToken } from "./script/session.js";

/** @typedef {import("./script/elements.js").Field} Field */

/**
 * Returns the text next to a button, fetching it first if it is a hidden secret.
 * @param {HTMLElement} container
 */
async function readText(container) {
  const output = /** @type {HTMLElement} */ (find("pre, code", container));
  if (!container.dataset.reads || "shown" in container.dataset) return output.textContent ?? "";
  const response = await authFetch(container.dataset.reads);
  if (!response.ok) throw new Error(await response.text());
  return /** @type {string} */ ((await response.json())[output.dataset.value ?? ""]);
}

/** @param {HTMLElement} button */
async function copy(button) {
  const container = /** @type {HTMLElement | null} */ (button.closest(".code-block, .token"));
  const from = find("pre, code", container);
  if (!container || !from) return;
  const text = await readText(container);
  try {
    await navigator.clipboard.writeText(text);
  } catch {
    // The Clipboard API requires a secure context, so fall back to copying a selection.
    const before = from.textContent;
    from.textContent = text;
    getSelection()?.selectAllChildren(from);
    document.execCommand("copy");
    from.textContent = before;
  }
  // A peering token is shown only once; once it is copied, the dialog may close.
  if (button.closest(".token")) delete button.closest("dialog")?.dataset.secret;
  const label = /** @type {Text} */ (button.lastChild);
  const before = (button.dataset.label ??= label.data);
  label.data = "Copied";
  setTimeout(() => (label.data = before), 2000);
}

/** @param {HTMLElement} button */
async function reveal(button) {
  const container = /** @type {HTMLElement} */ (button.closest("[data-reads]"));
  const output = /** @type {HTMLElement} */ (find("code", container));
  const isShown = "shown" in container.dataset;
  output.textContent = isShown ? "hidden" : await readText(container);
  if (isShown) delete container.dataset.shown;
  else container.dataset.shown = "";
  button.textContent = isShown ? "Show" : "Hide";
}

/** @type {ReturnType<typeof setTimeout> | undefined} */
let searchTimer;
/** True once the user has typed into this page. */
let isTouched = false;

/** @param {HTMLInputElement} field */
function search(field) {
  const next = new URL(field.dataset.search ?? "", location.href);
  next.searchParams.delete("page");
  next.searchParams.delete("focus");
  if (field.value) next.searchParams.set("filter", field.value);
  history.replaceState(null, "", next);
  refresh().catch(reportOffline);
}

const reportOffline = () => toast("Cannot reach the server");

/**
 * Returns true if a link leads to another UI page, not to an anchor on this one.
 * @param {HTMLAnchorElement} link
 */
function isPage({ href, target, pathname, search, hash, origin }) {
  const isAnchor = hash && pathname + search === location.pathname + location.search;
  return href && !target && !isAnchor && origin === location.origin && pathname.startsWith(document.body.dataset.base ?? "/ui/");
}

/** Changes the graph's selection in place, and keeps the focus on the card. @param {HTMLAnchorElement} link */
async function selectCard(link) {
  history.pushState(null, "", link.href);
  await refresh();
  const card = all(".node[aria-current]").find((it) => it.checkVisibility());
  (card ?? (link.isConnected ? link : find("#graph-canvas")))?.focus({ preventScroll: true });
  card?.scrollIntoView({ block: "nearest", inline: "center" });
}

document.addEventListener("click", (event) => {
  const target = /** @type {Element} */ (event.target);
  const closest = (/** @type {string} */ selector) => /** @type {HTMLElement | null} */ (target.closest(selector));
  if (event.button || event.ctrlKey || event.metaKey || event.shiftKey) return;
  const [dialogLink, closeButton, copyButton] = [closest("a[data-dialog]"), closest("dialog [data-close]"), closest("[data-copy]")];
  const [showButton, provider, link] = [closest("[data-show]"), closest("[data-provider]"), target.closest("a")];
  if (dialogLink) {
    event.preventDefault();
    openDialog(/** @type {HTMLAnchorElement} */ (dialogLink).href, dialogLink).catch(reportOffline);
  } else if (closeButton) {
    event.preventDefault();
    /** @type {HTMLDialogElement} */ (closeButton.closest("dialog")).close();
  } else if (copyButton) copy(copyButton).catch((error) => toast(error.message));
  else if (showButton) reveal(showButton).catch((error) => toast(error.message));
  else if (provider) startOidcLogin(provider);
  else if (closest("[data-dry-run]")) sendDryRun(/** @type {HTMLFormElement} */ (closest("form")));
  else if (closest("[data-log-out]")) logOut();
  else if (closest("[data-hide]")) /** @type {HTMLElement} */ (closest(".toast")).hidden = true;
  else if (closest("[data-pause]")) togglePause(/** @type {HTMLElement} */ (closest("[data-pause]")));
  else if (link && "select" in link.dataset) {
    event.preventDefault();
    selectCard(link).catch(reportOffline);
  } else if (link && hasToken() && isPage(link)) {
    event.preventDefault();
    navigate(link.href).catch(reportOffline);
  }
});

document.addEventListener("submit", (event) => {
  event.preventDefault();
  const form = /** @type {HTMLFormElement} */ (event.target);
  if ("login" in form.dataset) logIn(form);
  else if ("ask" in form.dataset) submitQuery(form);
  else if ("testRequest" in form.dataset) submitTestRequest(form);
  else send(form, event.submitter);
});

document.addEventListener("input", (event) => {
  const field = /** @type {Field} */ (event.target);
  isTouched = true;
  if (field instanceof HTMLInputElement && "search" in field.dataset) {
    clearTimeout(searchTimer);
    searchTimer = setTimeout(search, 150, field);
  }
  if (field instanceof HTMLTextAreaElement && "tokenIn" in field.dataset) previewPeeringToken(field);
  if ("filter" in field.dataset) showChoices(field);
  if (!field.form) return;
  updateCommands(field.form);
  showPlan(field.form);
});

document.addEventListener("change", (event) => {
  const field = /** @type {Field} */ (event.target);
  if ("go" in field.dataset) navigate(field.value).catch(reportOffline);
});

// This event does not bubble.
document.addEventListener("toggle", ({ target }) => target instanceof HTMLDetailsElement && target.open && previewConfirmation(target), true);

// Hidden tabs release their connection. Browsers allow six per server, so a seventh tab would
// otherwise hang.
/** @type {ReturnType<typeof setTimeout> | undefined} */
let idleTimer;
document.addEventListener("visibilitychange", () => {
  clearTimeout(idleTimer);
  if (document.hidden) idleTimer = setTimeout(stopListening, 1000);
  else resume();
});

setInterval(() => {
  refreshAges();
  reconnectIfIdle();
  flushDeferred();
  refreshChart();
  runDueReports();
}, 1000);

initPage();
// The initial page was rendered without a token. Reload it with one, preserving typed input.
initSession(() => (isTouched ? refresh() : loadPage()).catch(reportOffline));
if (hasToken()) loadPage().catch(reportOffline);
completeOidcLogin();
