//! The preview before a change that ends calls, and the rollback on the Changes page.

import assert from "node:assert/strict";
import { test } from "node:test";

import { findViolations } from "./audit.js";
import { assertNoPageErrors, open } from "./browser.js";
import { first } from "./cluster.js";
import { expect } from "./expect.js";
import { row } from "./steps.js";
import { keepCalling, runService, stopWorkloads } from "./workload.js";

/** @typedef {import("./browser.js").Page} Page */

const ENTRY = "/v1/config/service-intentions/receipts";
/** @param {string} Action @param {object} [fields] */
const decide = (Action, fields) => first.request("PUT", "/v1/config", { Kind: "service-intentions", Name: "receipts", Sources: [{ Name: "till", Action }], ...fields });
const storedSources = async () => (await first.request("GET", ENTRY)).Sources.map((/** @type {any} */ it) => `${it.Action} ${it.Name}`).sort();
/** @param {Page} page @param {string} name */
const click = (page, name) => page.getByRole("button", { name, exact: true }).click();
/** @param {Page} page */
const effects = (page) => page.getByRole("group", { name: "Effect on calls" });

test("a denial names the calls that it ends, and the Changes page rolls it back", async (t) => {
  t.after(stopWorkloads);
  await first.request("PUT", "/v1/config", { Kind: "service-defaults", Name: "receipts", Protocol: "http" });
  await decide("allow");
  await runService(first, "receipts");
  await runService(first, "till", { upstreams: [{ DestinationName: "receipts" }] });
  keepCalling("till", "receipts");
  const page = await open({ width: 360, height: 640 });
  await page.goto(first.page("services/receipts"));
  await expect(page.locator("#traffic tr", { hasText: /till.*req\/s/ })).isVisible();

  await page.goto(first.page("intentions?source=till&destination=receipts"));
  await page.getByRole("radio", { name: "Deny" }).check();
  for (const decision of ["Go back", "Continue anyway"]) {
    await click(page, "Save intention");
    await click(page, "Replace intention");
    await expect(effects(page).getByText(/^till → receipts: .* req\/s\)$/)).isVisible();
    assert.deepEqual(await storedSources(), ["allow till"]);
    if (decision === "Go back") assert.deepEqual(await findViolations(page), []);
    await click(page, decision);
  }
  await expect(page.getByText("Saved the intention")).isVisible();
  assert.deepEqual(await storedSources(), ["deny till"]);

  await page.goto(first.page("changes?filter=intentions+receipts"));
  const denial = row(page, "service-intentions receipts").filter({ hasText: "+ deny till" });
  const dialog = page.getByRole("dialog");
  await denial.getByRole("link", { name: "Roll back…" }).click();
  await expect(effects(page).getByText("till may call receipts")).isVisible();
  assert.deepEqual(await findViolations(page), []);
  await decide("deny", { Meta: { owner: "finance" } });
  await click(page, "Roll back");
  await expect(dialog.getByRole("alert").getByText("was modified after you opened")).isVisible();
  assert.deepEqual(await storedSources(), ["deny till"]);
  await dialog.getByRole("link", { name: "Cancel" }).click();
  await denial.getByRole("link", { name: "Roll back…" }).click();
  await expect(dialog.getByText("It also undoes 1 later change.")).isVisible();
  await click(page, "Roll back");
  await expect(page.getByText("Rolled back service-intentions receipts")).isVisible();
  assert.deepEqual([await storedSources(), (await first.request("GET", ENTRY)).Meta], [["allow till"], undefined]);
  assertNoPageErrors();
});

test("a preview that fails, or finds a new risk, holds the write until the user accepts it", async () => {
  await decide("deny");
  const page = await open();
  const path = "**/v1/preview";
  await page.route(path, (route) => route.fulfill({ status: 501, body: "<b>the leader is too old</b>" }));
  await page.goto(first.page("intentions?source=kiosk&destination=receipts"));
  await click(page, "Save intention");
  await expect(effects(page).getByText("The effect on calls is unknown. The preview failed: <b>the leader is too old</b>")).isVisible();
  // An edit withdraws the question.
  await page.getByLabel("Description").fill("later");
  await expect(effects(page)).isHidden();
  assert.deepEqual(await storedSources(), ["deny till"]);
  await click(page, "Save intention");
  await click(page, "Continue anyway");
  await expect(page.getByText("Saved the intention")).isVisible();
  assert.deepEqual(await storedSources(), ["allow kiosk", "deny till"]);

  const harmless = { Verdict: "ends-no-calls", Changes: [{ Differences: [] }], EndedCalls: [], Unknowns: [], NewAccess: [], RemovedAccess: [], Omitted: 0 };
  await page.route(path, (route) => route.fulfill({ json: harmless }));
  await page.goto(first.page("config/service-intentions/receipts?delete=1"));
  await expect(effects(page).getByText("No call would end.")).isVisible();
  await page.route(path, (route) => route.fulfill({ json: { ...harmless, Verdict: "unknown", Unknowns: [{ Kind: "hidden", Summary: "<i>pairs</i> are hidden" }] } }));
  await click(page, "Delete");
  await expect(effects(page).getByText("<i>pairs</i> are hidden")).isVisible();
  await expect(page.getByText("No call would end.")).isHidden();
  assert.equal((await storedSources()).length, 2);
  await click(page, "Continue anyway");
  await page.waitForURL("**/config");
  await assert.rejects(storedSources(), /404/);
  assertNoPageErrors();
});
