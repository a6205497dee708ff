// @ts-check
// Controls of the shell and of the diagnostic pages, selected by `data-` attributes:
//
// input   find     URL of the global search, opened with Enter
//         setting  stores the field as a preference of this browser
// form    ask      URL to open with the fields as its query
//         test-request  reruns the call's report with the field as the path of a request
// button  retry    API path that redials a peer
//         recheck  reruns the enclosing report
//         step     moves the checkboxes by this number of pages
// section report   URL of the page that contains the report; see `reports.js`

import { showChoices } from "./choices.js";
import { all, fields } from "./elements.js";
import { validate } from "./form.js";
import { navigate, toast } from "./page.js";
import { runReport } from "./reports.js";
import { authFetch } from "./session.js";
import { writeSetting } from "./settings.js";

/** @param {string} href @param {string[][]} pairs Names and values; empty values are omitted. */
function openWithQuery(href, pairs) {
  const next = new URL(href, location.href);
  for (const [name, value] of pairs) if (value.trim()) next.searchParams.set(name, value.trim());
  navigate(next).catch(() => toast("Cannot reach the server"));
}

/** @param {HTMLFormElement} form */
export function submitQuery(form) {
  if (validate(form)) openWithQuery(form.dataset.ask ?? "", fields(form).map(({ name, value }) => [name, value]));
}

/** @param {HTMLFormElement} form */
export function submitTestRequest(form) {
  const panel = document.getElementById("report-call");
  if (panel && validate(form)) runReport(panel, fields(form)[0].value);
}

/** @param {HTMLButtonElement} button */
async function retryPeering(button) {
  button.disabled = true;
  toast("Connecting to the peer…");
  try {
    const response = await authFetch(button.dataset.retry ?? "", { method: "PUT" });
    toast(response.ok ? "Connected to the peer" : `Still not connected: ${(await response.text()).trim()}`);
    all("[data-report]").forEach((panel) => runReport(panel));
  } catch {
    toast("Cannot reach the server");
  } finally {
    button.disabled = false;
  }
}

document.addEventListener("click", (event) => {
  const button = /** @type {Element} */ (event.target).closest("button");
  if (button?.dataset.retry) retryPeering(button);
  else if (button?.dataset.step) showChoices(button, Number(button.dataset.step));
  else if (button && "recheck" in button.dataset) runReport(/** @type {HTMLElement} */ (button.closest("[data-report]")));
});

document.addEventListener("keydown", ({ key, target, isComposing }) => {
  if (key !== "Enter" || isComposing || !(target instanceof HTMLInputElement) || !target.dataset.find) return;
  openWithQuery(target.dataset.find, [["filter", target.value]]);
});

document.addEventListener("change", ({ target }) => {
  if (!(target instanceof HTMLInputElement && "setting" in target.dataset)) return;
  try {
    writeSetting(target);
    toast("Saved in this browser");
  } catch {
    toast("Not saved: this browser blocks local storage");
  }
});
