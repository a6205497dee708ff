// @ts-check
// Fills the panels of diagnostic reports, and repeats their checks while the page is visible.

import { all, find, parseHtml } from "./elements.js";
import { replace } from "./merge.js";
import { showError, updatesArePaused } from "./page.js";
import { authFetch } from "./session.js";

/** Minimum time between two automatic runs of one report, in milliseconds. */
const MIN_REPORT_INTERVAL = 2000;

/**
 * The last run of each panel. `endedAt` is `Infinity` while it is in progress.
 * @type {WeakMap<HTMLElement, { version: string | undefined, endedAt: number }>}
 */
const reportRuns = new WeakMap();

/** Runs a panel's checks, unless they are running already. @param {HTMLElement} panel */
export async function runReport(panel) {
  const result = find("[data-result]", panel);
  if (!result || reportRuns.get(panel)?.endedAt === Infinity) return;
  const run = { version: panel.dataset.version, endedAt: Infinity };
  reportRuns.set(panel, run);
  result.ariaBusy = "true";
  try {
    const response = await authFetch(panel.dataset.report ?? "");
    const fresh = parseHtml(await response.text()).getElementById(result.id);
    if (!fresh) throw new Error(`the server returned ${response.status}`);
    if (!panel.isConnected) return;
    showError(panel, "");
    result.hidden = false;
    replace(fresh);
  } catch (error) {
    // An old result must not pass for the current state.
    result.hidden = true;
    showError(panel, `Unknown. The checks could not run: ${error instanceof Error ? error.message : error}`);
  } finally {
    result.ariaBusy = null;
    run.endedAt = Date.now();
  }
}

/** Runs the reports that are new, outdated or due. */
export function runDueReports() {
  for (const panel of all("[data-report]")) {
    const last = reportRuns.get(panel);
    const interval = last?.version === panel.dataset.version ? Number(panel.dataset.interval) * 1000 : MIN_REPORT_INTERVAL;
    const isDue = last && interval > 0 && Date.now() - last.endedAt >= interval;
    if (!last || (isDue && !document.hidden && !updatesArePaused())) runReport(panel);
  }
}
