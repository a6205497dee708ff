// @ts-check
// Page lifecycle: live updates, reloading, navigation and dialogs.

import { showTime, now, setClock, refreshAges } from "./clock.js";
import { all, fields, find, parseHtml, setText } from "./elements.js";
import { events } from "./events.js";
import { updateCommands } from "./form.js";
import { discardDeferred, merge, replace } from "./merge.js";
import { runDueReports } from "./reports.js";
import { previewConfirmation } from "./send.js";
import { authFetch, clearToken, hasToken } from "./session.js";
import { applySettings, readSetting } from "./settings.js";

/** @typedef {import("./elements.js").Field} Field */

// ---- Live updates

let streamUrl = "";
let isPaused = readSetting("updates") === "paused";
let lastEventAt = Date.now();
let connectedAt = 0;
let streamController = new AbortController();

/**
 * Subscribes to the page's update stream.
 * @param {string} [next] The stream's URL, if it changed.
 */
export function listen(next) {
  streamUrl = next ?? streamUrl;
  stopListening();
  discardDeferred();
  if (isPaused || !streamUrl) return;
  connectedAt = Date.now();
  streamController = new AbortController();
  consumeUpdates(streamController.signal);
}

export const updatesArePaused = () => isPaused;
export const stopListening = () => streamController.abort();
export const resume = () => streamController.signal.aborted && listen();

/** @param {AbortSignal} signal */
async function consumeUpdates(signal) {
  let retryDelay = 3000;
  let cause = "Cannot reach the server.";
  try {
    for await (const { name, data } of events(streamUrl, signal)) {
      if (signal.aborted) return;
      if (name === "beat") setClock(data);
      const fresh = name === "part" ? find("[id]", parseFragment(data)) : null;
      // A change in permissions changes the available actions, so reload the page.
      const hasSamePermissions = fresh?.id !== "rights" || find("#rights")?.isEqualNode(fresh);
      // The page's object was deleted. A dialog that deleted it opens the next page itself.
      const isGone = fresh?.id === "absent" && !find("#absent, dialog[open]");
      if (fresh) {
        // The page no longer has its fingerprint, even if the data changes back while disconnected.
        streamUrl = streamUrl.replace(/&mark=\w*/, "");
        replace(fresh);
      }
      if (!hasSamePermissions || isGone) return refresh().catch(() => setStatus("As of"));
      setStatus("Live");
    }
    // The server closed the stream, because it is stopping or the token is no longer valid.
    retryDelay = 100;
  } catch (reason) {
    if (signal.aborted) return;
    // The token lost a permission or is invalid; the reloaded page shows which.
    if (reason === 403) return refresh().catch(() => setStatus("As of"));
    if (typeof reason === "number") cause = `The server cannot send updates (HTTP status ${reason}).`;
  }
  if (signal.aborted) return;
  setText(/** @type {HTMLElement} */ (find("#away b")), cause);
  setStatus("As of");
  setTimeout(() => signal.aborted || listen(), retryDelay);
}

/** Reconnects after 25 s without events, because a connection can drop silently. */
export function reconnectIfIdle() {
  if (streamUrl && !isPaused && !streamController.signal.aborted && Date.now() - Math.max(lastEventAt, connectedAt) > 25_000) {
    setStatus("As of");
    listen();
  }
}

/** Pauses or resumes live updates. @param {HTMLElement} button */
export function togglePause(button) {
  isPaused = !isPaused;
  button.setAttribute("aria-pressed", String(isPaused));
  if (isPaused) setStatus("Paused at");
  listen();
}

/** Parses a fragment. Table rows parse correctly only in a template. @param {string} html */
function parseFragment(html) {
  const template = document.createElement("template");
  template.innerHTML = html;
  return template.content;
}

/**
 * Updates the live-update indicator and the offline banner.
 * @param {"Live" | "As of" | "Paused at"} word
 */
export function setStatus(word) {
  const fresh = find("#fresh");
  if (!fresh) return;
  const offlineBanner = find("#away");
  if (word === "Live") lastEventAt = Date.now();
  const at = lastEventAt + now() - Date.now();
  fresh.dataset.tone = word === "Live" ? "ok" : word === "As of" ? "warn" : "";
  find("use", fresh)?.setAttribute("href", word === "Live" ? "#i-passing" : word === "As of" ? "#i-warning" : "#i-unknown");
  setText(/** @type {HTMLElement} */ (find("[data-word]", fresh)), word);
  showTime(find("time", fresh), at);
  if (offlineBanner) {
    offlineBanner.hidden = word !== "As of";
    showTime(find("time", offlineBanner), at);
  }
}

// ---- Loading pages

/** Path and query of the content on display. */
let fetchedPath = location.pathname + location.search;

/** Fetches the current URL. Returns null if the user navigated away in the meantime. */
async function fetchPage() {
  const requestedUrl = location.href;
  const response = await authFetch(requestedUrl, { headers: { "X-Consul-Refresh": "true" } });
  const page = parseHtml(await response.text());
  if (location.href !== requestedUrl) return null;
  if (!find(".shell", page)) throw new Error(`${response.status}`);
  if (response.redirected) history.replaceState(null, "", response.url);
  fetchedPath = location.pathname + location.search;
  // The server rejected the token, and the fetched page shows a notice about it.
  if (page.body.dataset.visitor === "former") clearToken();
  return page;
}

/**
 * Finds a form with unsaved input that the new page lacks, because the token lost a permission or
 * is invalid.
 * @param {Document} page
 */
function findOrphanedForm(page) {
  const isTyped = (/** @type {Field} */ field) =>
    field instanceof HTMLSelectElement ? false : field.value !== field.defaultValue || ("checked" in field && field.checked !== field.defaultChecked);
  return all("main form[data-keep]:not(#login)").find((form) => !page.getElementById(form.id) && fields(form).some(isTyped));
}

/** The form preserved after losing access. @type {HTMLElement | undefined} */
let orphanedForm;

/**
 * Clears everything on the page except a form. Its siblings are emptied but not removed, so that a
 * later merge finds the form again.
 * @param {HTMLElement} form
 * @param {boolean} isDeleted
 */
function keepOnlyForm(form, isDeleted) {
  for (let part = form; part.parentElement && part.id !== "main"; part = part.parentElement) {
    for (const other of part.parentElement.children) if (other !== part && !/^(away|rights)$/.test(other.id)) other.replaceChildren();
  }
  if (isDeleted) showError(form, "This was deleted after you opened it, or your token can no longer read it. Your input is preserved.");
  else showError(form, "You no longer have access to this page, but your input is preserved. Log in from another tab, then submit it.");
}

/** Reloads the page's content, preserving user input. */
export async function refresh() {
  const page = await fetchPage();
  const [old, fresh] = [find(".shell"), find(".shell", page)];
  if (!page || !old || !fresh) return;
  if (orphanedForm) showError(orphanedForm, "");
  orphanedForm = findOrphanedForm(page);
  if (orphanedForm) {
    keepOnlyForm(orphanedForm, Boolean(find("#absent", page)) && page.body.dataset.visitor === document.body.dataset.visitor);
    for (const part of [".side", "#rights"]) merge(/** @type {HTMLElement} */ (find(part)), /** @type {HTMLElement} */ (find(part, fresh)));
  } else merge(old, fresh);
  refreshAges();
  loadEditors();
  listen(page.body.dataset.updates);
}

/** Replaces the document with the page at the current URL. */
export async function loadPage() {
  const page = await fetchPage();
  if (!page) return;
  document.title = page.title;
  document.body.replaceWith(document.importNode(page.body, true));
  initPage();
}

/**
 * Navigates to a page. With a token the script fetches it, because a link cannot send the header.
 * `replaceHistory` replaces the current history entry.
 * @param {string | URL} next
 * @param {{ replaceHistory?: boolean }} [options]
 */
export async function navigate(next, { replaceHistory = false } = {}) {
  if (!hasToken()) return location.assign(next);
  if (replaceHistory) history.replaceState(null, "", next);
  else history.pushState(null, "", next);
  await loadPage();
  scrollTo(0, 0);
  if (location.hash) document.getElementById(location.hash.slice(1))?.scrollIntoView();
  // Move the focus to where a screen reader would start after a full page load.
  const first = find("dialog[open], [autofocus]") ? null : find("h1");
  if (first) {
    first.tabIndex = -1;
    first.focus({ preventScroll: true });
  }
}

addEventListener("popstate", () => {
  // Navigating to an anchor on the same page also fires `popstate`.
  if (!location.hash || location.pathname + location.search !== fetchedPath) loadPage().catch(() => setStatus("As of"));
});

/** Loads the editors' script, which is a separate asset, if a form needs it. */
function loadEditors() {
  const url = find("form[data-script]")?.dataset.script;
  if (url) import(url).then((editors) => editors.default(), () => toast("Cannot load the editor. Reload the page."));
}

/** Initializes a newly loaded page. */
export function initPage() {
  setClock(find("#fresh time")?.getAttribute("datetime"));
  const button = find("[data-pause]");
  if (button) button.hidden = false;
  button?.setAttribute("aria-pressed", String(isPaused));
  applySettings();
  if (isPaused) {
    lastEventAt = Date.now();
    setStatus("Paused at");
  }
  refreshAges();
  const dialog = /** @type {HTMLDialogElement | null} */ (find("dialog[open]"));
  if (dialog) {
    pageUrl = /** @type {HTMLAnchorElement | null} */ (find("[data-close]", dialog))?.href ?? location.pathname;
    show(dialog);
  } else find("[autofocus]")?.focus();
  all("form").forEach((form) => updateCommands(/** @type {HTMLFormElement} */ (form)));
  loadEditors();
  listen(document.body.dataset.updates);
  const ratesScript = find("[data-rates-script]")?.dataset.ratesScript;
  if (ratesScript) import(ratesScript).then((rates) => rates.default({ authFetch }), () => setStatus("As of"));
  runDueReports();
}

// ---- Dialogs: each has a URL, and the server renders it when JavaScript is disabled

/** URL to restore when the dialog closes. */
let pageUrl = "";
/** @type {HTMLElement | null} */
let opener = null;

/** Restores the URL of the page behind the dialog. */
export const restorePageUrl = () => history.replaceState(null, "", pageUrl);

/** @param {HTMLDialogElement} dialog */
function show(dialog) {
  // Avoid `close()`, which would fire the event that means the user dismissed it.
  dialog.removeAttribute("open");
  dialog.showModal();
  previewConfirmation(dialog);
  dialog.addEventListener("cancel", (event) => {
    if (!("secret" in dialog.dataset)) return;
    // Escape must not discard a token that is shown only once.
    event.preventDefault();
    showError(dialog, "Copy the token before you leave: it is not shown again. Select Close to discard it.");
  });
  dialog.addEventListener("close", () => {
    dialog.remove();
    restorePageUrl();
    opener?.focus();
  });
}

/** @param {string} href @param {HTMLElement} from */
export async function openDialog(href, from) {
  const response = await authFetch(href);
  const fresh = /** @type {HTMLDialogElement | null} */ (parseHtml(await response.text()).getElementById("dialog"));
  if (!fresh) return navigate(href);
  const dialog = /** @type {HTMLDialogElement} */ (document.importNode(fresh, true));
  const old = /** @type {HTMLDialogElement | null} */ (find("dialog[open]"));
  if (old) {
    // Switching tabs within a dialog carries over the input.
    for (const field of fields(dialog)) {
      const typed = fields(old).find((other) => other.name === field.name);
      if (typed) field.value = typed.value;
    }
    old.replaceWith(dialog);
  } else {
    pageUrl = location.href;
    // The opener may be in a menu that is now closed, so return the focus to the menu's button.
    const menu = /** @type {HTMLElement | null} */ (from.closest("[popover]"));
    menu?.hidePopover();
    opener = menu ? find(`[popovertarget="${CSS.escape(menu.id)}"]`) : from;
    document.body.append(dialog);
  }
  history.replaceState(null, "", href);
  show(dialog);
  all("form", dialog).forEach((form) => updateCommands(/** @type {HTMLFormElement} */ (form)));
}

// ---- Messages

/**
 * Shows an error in a form or dialog, or hides it if `text` is empty.
 * @param {ParentNode} root
 * @param {string} text
 */
export function showError(root, text) {
  const notice = find("[data-error]", root);
  if (!notice) return;
  notice.textContent = text;
  notice.hidden = !text;
}

/** Shows a temporary notification. @param {string} text */
export function toast(text) {
  const element = find("#toast");
  if (!element) return;
  setText(/** @type {HTMLElement} */ (find("[data-text]", element)), text);
  element.hidden = false;
  setTimeout(() => (element.hidden = true), 8000);
}
