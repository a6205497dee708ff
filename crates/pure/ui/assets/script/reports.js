// @ts-check
// Fills the panels of diagnostic reports, and repeats their checks while the page is visible.

import { all, find, parseHtml, setText } from "./elements.js";
import { replace } from "./merge.js";
import { showError, updatesArePaused } from "./page.js";
import { authFetch } from "./session.js";

/** Minimum time between two automatic runs of one report, in milliseconds. */
const MIN_REPORT_INTERVAL = 2000;
/** Time after which a run withdraws the previous result, in milliseconds. */
const REPORT_OVERDUE_AFTER = 10_000;
/** Time after which a run is abandoned, in milliseconds. The server traces a call for 45 s. */
const REPORT_TIMEOUT = 60_000;

/**
 * The last run of each panel. `endedAt` is `Infinity` while it is in progress.
 * @type {WeakMap<HTMLElement, { version: string | undefined, endedAt: number, path: string }>}
 */
const reportRuns = new WeakMap();

/** Marks the leader in the node list, for as long as the report that names it is shown. */
function markLeader() {
  const leader = find("[data-result]:not([hidden]) [data-leader]")?.dataset.leader;
  for (const mark of all("[data-server]")) setText(mark, mark.dataset.server === leader ? "(leader)" : "");
}

/**
 * Runs a panel's checks, unless they are running already.
 * @param {HTMLElement} panel
 * @param {string} path The path of a test request. A run that has one supersedes the current run.
 */
export async function runReport(panel, path = "") {
  const result = find("[data-result]", panel);
  if (!result || (!path && reportRuns.get(panel)?.endedAt === Infinity)) return;
  const run = { version: panel.dataset.version, endedAt: Infinity, path };
  const isAwaited = panel.id === "report-call" && !reportRuns.has(panel);
  reportRuns.set(panel, run);
  result.ariaBusy = "true";
  // An old result must not pass for the current state.
  const withdraw = (/** @type {string} */ reason) => {
    if (reportRuns.get(panel) !== run) return;
    result.hidden = true;
    markLeader();
    showError(panel, `Unknown. ${reason}`);
  };
  const overdue = setTimeout(withdraw, REPORT_OVERDUE_AFTER, "The checks have not finished yet.");
  try {
    /** @type {Record<string, string>} */
    const headers = { "X-Consul-Refresh": "true" };
    if (path) headers["X-Consul-Test-Path"] = path;
    const response = await authFetch(`${panel.dataset.report}&panel`, { headers, signal: AbortSignal.timeout(REPORT_TIMEOUT) });
    const fresh = parseHtml(await response.text()).getElementById(result.id);
    if (!fresh || !find(".checked", fresh)) throw new Error(response.ok ? "their subject was not found" : `the server returned ${response.status}`);
    if (!panel.isConnected || reportRuns.get(panel) !== run) return;
    showError(panel, "");
    replace(fresh);
    markLeader();
    // On a narrow screen the form fills the window.
    if (isAwaited && scrollY === 0 && result.getBoundingClientRect().top > innerHeight - 100) panel.scrollIntoView();
  } catch (error) {
    const isFromServer = error instanceof Error && error.name === "Error";
    withdraw(`The checks could not run: ${isFromServer ? error.message : "the server did not respond"}.`);
  } finally {
    clearTimeout(overdue);
    if (reportRuns.get(panel) === run) result.ariaBusy = null;
    run.endedAt = Date.now();
  }
}

/** Runs the reports that are new, outdated or due. */
export function runDueReports() {
  // An update of a row removes its mark.
  markLeader();
  for (const panel of all("[data-report]")) {
    const last = reportRuns.get(panel);
    const interval = last?.version === panel.dataset.version ? Number(panel.dataset.interval) * 1000 : MIN_REPORT_INTERVAL;
    // A test request is never repeated, and its result stays until the token changes.
    if (last?.path && last.version === panel.dataset.version) continue;
    const isDue = last && Date.now() - last.endedAt >= interval;
    if (!last || (isDue && !document.hidden && !updatesArePaused())) runReport(panel);
  }
}
