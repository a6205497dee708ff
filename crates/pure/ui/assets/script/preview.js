// @ts-check
// Shows what a write would do to calls, and holds back a write whose risks the user has not seen.
// A form takes part by containing `preview.html`.

import { addElement, all, find } from "./elements.js";
import { body, expandPattern } from "./form.js";
import { showError } from "./page.js";
import { authFetch } from "./session.js";

/** Time after which a preview counts as failed, in milliseconds. */
const PREVIEW_TIMEOUT = 10_000;
/** Number of rows that a list shows until it is expanded. */
const MAX_PREVIEW_ROWS = 8;

/** A request to the API. Its body is JSON text. @typedef {{ method: string, path: string, body?: string }} Write */
/**
 * The response of `POST /v1/preview`, or the reason why there is none. `isFutile` is true if the
 * real write is certain to fail too, and so needs no confirmation.
 * @typedef {{ preview?: Record<string, any>, failure?: string, isRejected?: boolean, isFutile?: boolean }} Outcome
 */

/** The write that each form shows the preview of, and the risks in it. @type {WeakMap<HTMLFormElement, { request: string, risks: string[] }>} */
const shownPreviews = new WeakMap();

/** An open review has its own panel. @param {HTMLFormElement} form */
const previewPanel = (form) => find("[data-review]:not([hidden]) [data-preview]", form) ?? find("[data-preview]", form);

/** The body is inserted as text, because parsing rounds integers above 2^53. @param {Write} write */
const previewRequest = ({ method, path, body }) => `{"Requests":[{"Method":"${method}","Path":${JSON.stringify(path)}${body ? `,"Body":${body}` : ""}}]}`;

/** @param {Write} write @returns {Promise<Outcome>} */
async function fetchPreview(write) {
  try {
    const response = await authFetch("/v1/preview", { method: "POST", body: previewRequest(write), signal: AbortSignal.timeout(PREVIEW_TIMEOUT) });
    if (response.ok) return { preview: await response.json() };
    const reason = (await response.text()).trim() || `HTTP status ${response.status}`;
    const isRejected = response.headers.has("X-Consul-Preview-Request");
    const isConflict = isRejected && response.status === 409 && /[?&]cas=/.test(write.path);
    return { failure: reason, isRejected, isFutile: isConflict || reason === "ACL not found" };
  } catch {
    return { failure: "the server did not respond." };
  }
}

/** Identifies each reason to hesitate, without the figures that change between two previews. @param {Outcome} outcome @returns {string[]} */
function risksOf({ preview, isRejected }) {
  if (!preview) return [isRejected ? "rejected" : "failed"];
  if (preview.Verdict === "ends-no-calls") return [];
  const rows = /** @type {Record<string, any>[]} */ ([...preview.EndedCalls, ...preview.Unknowns]);
  return [preview.Verdict, ...rows.map(({ Kind, Source, Destination, Port }) => JSON.stringify([Kind, Source, Destination, Port]))];
}

/** @param {Record<string, any>} call */
function describeEndedCall({ Source, Destination, Port, CallsPerSecond, HTTP, LastCallSeconds, Reason }) {
  const rate = `${CallsPerSecond?.toLocaleString("en", { maximumSignificantDigits: CallsPerSecond < 10 ? 2 : 3 })} ${HTTP ? "req" : "conn"}/s`;
  const age = LastCallSeconds >= 120 ? `, ${Math.floor(LastCallSeconds / 60)} min ago` : "";
  return `${Source} → ${Destination}${Port ? ` port ${Port}` : ""}: ${Reason} (${CallsPerSecond == null ? "an upstream without reported calls" : rate + age})`;
}

/** @param {Record<string, any>} access */
const describeAccess = ({ Kind, Source, Destination }) => (Kind === "export" ? `${Destination} exported to ${Source}` : `${Source} may call ${Destination}`);

/** @param {HTMLElement} parent @param {string} title @param {string[]} rows */
function addList(parent, title, rows) {
  if (!rows.length) return;
  /** @param {HTMLElement} list @param {string[]} texts */
  const fill = (list, texts) => texts.forEach((text) => addElement(list, "li", text));
  addElement(addElement(parent, "p", ""), "b", title);
  fill(addElement(parent, "ul", "", "list"), rows.slice(0, MAX_PREVIEW_ROWS));
  if (rows.length <= MAX_PREVIEW_ROWS) return;
  const rest = addElement(parent, "details", "");
  addElement(rest, "summary", `${rows.length - MAX_PREVIEW_ROWS} more`);
  fill(addElement(rest, "ul", "", "list"), rows.slice(MAX_PREVIEW_ROWS));
}

/** @param {HTMLElement} parent @param {Record<string, any>[]} differences */
function addDifferences(parent, differences) {
  if (!differences.length) return;
  const details = /** @type {HTMLDetailsElement} */ (addElement(parent, "details", ""));
  details.open = differences.length <= MAX_PREVIEW_ROWS;
  addElement(details, "summary", "Difference");
  const lines = addElement(details, "div", "", "diff");
  for (const { Sign, Text } of differences) addElement(lines, Sign === "Added" ? "ins" : "del", `${Sign === "Added" ? "+" : "-"} ${Text}`);
}

/** Empties a panel and gives it a headline. Returns the parent of further rows. @param {HTMLElement} panel @param {string} tone @param {string} headline */
function showHeadline(panel, tone, headline, detail = "") {
  const content = /** @type {HTMLElement} */ (find("[data-outcome]", panel));
  panel.hidden = false;
  content.replaceChildren();
  const notice = addElement(content, "p", "", "notice");
  notice.dataset.tone = tone;
  addElement(addElement(notice, "span", ""), "b", headline).after(` ${detail}`);
  return content;
}

/** @param {HTMLElement} panel @param {Outcome} outcome */
function showOutcome(panel, { preview, failure, isRejected }) {
  if (isRejected) return showHeadline(panel, "warn", "The server would reject this change:", failure);
  if (!preview) return showHeadline(panel, "warn", "The effect on calls is unknown.", `The preview failed: ${failure}`);
  const { Verdict, Changes, EndedCalls, Unknowns, NewAccess, HasHiddenAccess, RemovedAccess, Omitted } = preview;
  /** @type {Record<string, [string, string]>} */
  const headlines = { "ends-calls": ["bad", "This change would end calls."], "ends-no-calls": ["", "No call would end."] };
  const content = showHeadline(panel, ...(headlines[Verdict] ?? ["warn", "This change may end calls that the preview cannot see."]));
  addList(content, "Would end", EndedCalls.map(describeEndedCall));
  addList(content, "Cannot be judged", Unknowns.map((/** @type {Record<string, any>} */ { Summary }) => Summary));
  addList(content, "Would grant", [...NewAccess.map(describeAccess), ...(HasHiddenAccess ? ["Access that ACLs hide."] : [])]);
  addList(content, "Would remove", RemovedAccess.map(describeAccess));
  if (Omitted) addElement(content, "p", `Further rows that these lists omit: ${Omitted}.`, "after");
  // A review has its own diff.
  if (!panel.closest("[data-review]")) addDifferences(content, Changes[0].Differences);
}

/**
 * Shows the preview of a write before the user confirms it. The form cannot be submitted meanwhile.
 * @param {HTMLFormElement} form
 * @param {Write} write
 */
export async function showPreview(form, write) {
  const panel = previewPanel(form);
  if (!panel) return;
  const buttons = all("button:not([type]):enabled", form);
  buttons.forEach((button) => button.toggleAttribute("disabled", true));
  shownPreviews.delete(form);
  showHeadline(panel, "", "Checking the effect on calls…");
  try {
    const outcome = await fetchPreview(write);
    showOutcome(panel, outcome);
    shownPreviews.set(form, { request: previewRequest(write), risks: risksOf(outcome) });
  } finally {
    buttons.forEach((button) => button.removeAttribute("disabled"));
  }
}

/**
 * Returns true if a write may be sent: it ends no calls, the form already shows its risks, or the
 * user accepts them now. The preview always runs again, because the one on display may be old.
 * @param {HTMLFormElement} form
 * @param {Write} write
 */
export async function confirmEffects(form, write) {
  const panel = previewPanel(form);
  if (!panel) return true;
  const listeners = new AbortController();
  const { signal } = listeners;
  let isEdited = false;
  form.addEventListener("input", () => (isEdited = true), { signal });
  try {
    const previewed = panel.dataset.preview ? await groupChange(form, panel.dataset.preview) : write;
    if (!previewed) return true;
    const outcome = await fetchPreview(previewed);
    const shown = shownPreviews.get(form);
    const accepted = shown?.request === previewRequest(previewed) ? shown.risks : [];
    if (outcome.isFutile || risksOf(outcome).every((risk) => accepted.includes(risk))) return true;
    if (!isEdited) return await askToProceed(form, panel, outcome, signal);
    showError(form, "Not saved: you edited the form during the preview. Submit it again.");
    return false;
  } finally {
    listeners.abort();
  }
}

/**
 * Shows the risks and waits for a decision. An edit, or any other button of the form, declines.
 * @param {HTMLFormElement} form
 * @param {HTMLElement} panel
 * @param {Outcome} outcome
 * @param {AbortSignal} signal Removes the listeners.
 * @returns {Promise<boolean>}
 */
async function askToProceed(form, panel, outcome, signal) {
  shownPreviews.delete(form);
  showOutcome(panel, outcome);
  const buttons = addElement(panel, "div", "", "buttons");
  const [, proceed] = ["Go back", "Continue anyway"].map((text) => Object.assign(addElement(buttons, "button", text, "btn"), { type: "button" }));
  proceed.dataset.kind = "danger";
  // The focus is not on a button, so that a second Enter decides nothing.
  panel.focus({ preventScroll: true });
  panel.scrollIntoView({ block: "nearest" });
  const proceeds = await new Promise((resolve) => {
    form.addEventListener("input", () => resolve(false), { signal });
    /** @param {MouseEvent} event */
    const decide = ({ target, detail }) => {
      const button = /** @type {Element} */ (target).closest("button");
      // The second half of a double click on the submit button may land on one of these.
      if (button && detail < 2) resolve(button === proceed);
    };
    form.addEventListener("click", decide, { signal });
  });
  buttons.remove();
  panel.hidden = true;
  return proceeds;
}

/**
 * Returns the write that equals a peering form's `Group`, or null if the form moves no existing
 * peer. The rest of such a form only adds access.
 * @param {HTMLFormElement} form
 * @param {string} query The query string that selects the partition.
 * @returns {Promise<Write | null>}
 */
async function groupChange(form, query) {
  const { Group } = body(form);
  if (!Group) return null;
  const suffix = expandPattern(`{PeerName}${query}`, form);
  const response = await authFetch(`/v1/peering/${suffix}`);
  if (response.status === 404 || (response.ok && /TERMINATED|DELETING/.test((await response.json()).State))) return null;
  return { method: "PUT", path: `/v1/operator/peering-group/${suffix}`, body: JSON.stringify({ Group }) };
}
