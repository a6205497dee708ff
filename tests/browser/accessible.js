//! Accessibility audit of every page and dialog with `axe`, in both themes.

import assert from "node:assert/strict";
import { test } from "node:test";

import { findViolations } from "./audit.js";
import { assertNoPageErrors, open } from "./browser.js";
import { first, aclCluster } from "./cluster.js";
import { expect } from "./expect.js";
import { seedAcls, IMPORTED, PAGES, WITHOUT_TOKEN } from "./pages.js";
import { logIn, waitForReports } from "./steps.js";

/**
 * Returns the accessibility violations of the current page.
 * @param {import("./browser.js").Page} page
 */
async function findings(page) {
  await waitForReports(page);
  return findViolations(page);
}

test("axe finds no violations on any page or dialog, in both themes", async () => {
  await first.request("PUT", "/v1/kv/app/mode", "fast");
  const page = await open();
  const failures = [];
  const addresses = Object.values(PAGES).map((path) => first.page(path));
  for (const address of [...addresses, IMPORTED]) {
    await page.goto(address);
    for (const finding of await findings(page)) failures.push(`${address}: ${finding}`);
  }
  await page.goto(first.page("peers?add=generate"));
  await page.getByLabel("Name of peer").fill("cluster-04");
  await page.getByRole("button", { name: "Generate token" }).click();
  await page.getByRole("button", { name: "Copy token" }).waitFor();
  for (const finding of await findings(page)) failures.push(`the token: ${finding}`);
  assert.deepEqual(failures, []);
  assertNoPageErrors();
});

test("axe finds no violations in the menus of a narrow window", async (t) => {
  await first.request("PUT", "/v1/namespace", { Name: "audited" });
  t.after(() => first.request("DELETE", "/v1/namespace/audited"));
  const page = await open({ width: 360 });
  await page.goto(first.page("overview"));
  assert.deepEqual(await findings(page), []);
  for (const name of ["Menu", "Namespace default"]) {
    await page.getByRole("button", { name }).click();
    assert.deepEqual(await findings(page), [], name);
    await page.keyboard.press("Escape");
  }
});

test("axe finds no violations with ACLs, with and without a token", async () => {
  const pages = await seedAcls();
  const page = await open();
  const failures = [];
  for (const path of Object.values(WITHOUT_TOKEN)) {
    await page.goto(aclCluster.page(path));
    for (const finding of await findings(page)) failures.push(`${path}, without a token: ${finding}`);
  }
  await logIn(page, aclCluster);
  for (const path of [...Object.values(pages), "services", "search?filter=e", "call?source=storefront&destination=inventory", "settings"]) {
    await page.goto(aclCluster.page(path));
    await expect(page.locator("[data-visitor=holder]")).isVisible();
    for (const finding of await findings(page)) failures.push(`${path}: ${finding}`);
  }
  assert.deepEqual(failures, []);
  assertNoPageErrors();
});
