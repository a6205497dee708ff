//! Checks of the chart on a pair's page.

import assert from "node:assert/strict";

import { findViolations } from "./audit.js";
import { expect } from "./expect.js";

/**
 * Reads the chart with the pointer and the keyboard, also across a live update.
 * @param {import("./browser.js").Page} page The page of a pair whose calls began within the last minutes.
 * @param {string} description The text of the change that `change` records.
 * @param {() => Promise<unknown>} change
 */
export async function checkChart(page, description, change) {
  const slider = page.getByRole("slider", { name: "Minute of the last hour" });
  const readout = (/** @type {RegExp | string} */ hasText) => page.locator(".readout", { hasText });
  await page.locator("#fresh[data-tone=ok]").waitFor();
  await page.locator("#chart-cursor").hover({ position: { x: 1, y: 50 } });
  await expect(readout(/^\d min ago\s+Rate: /)).isVisible();
  await page.mouse.move(0, 0);
  await slider.press("End");
  await expect(readout(/Now\s+Rate: .* req\/s/)).isVisible();
  await change();
  await expect(readout(description)).isVisible();
  await page.keyboard.press("ArrowLeft");
  assert.match((await slider.getAttribute("aria-valuetext")) ?? "", /^1 min ago/);
  await page.keyboard.press("Escape");
  assert.equal(await readout("ago").isVisible(), false);
  await page.getByText("Values by minute").click();
  assert.deepEqual(await findViolations(page), []);
}
