//! Editing an intention preserves its fields, and replacing one requires confirmation.

import assert from "node:assert/strict";
import { test } from "node:test";

import { findViolations } from "./audit.js";
import { assertNoPageErrors, open } from "./browser.js";
import { first } from "./cluster.js";
import { expect } from "./expect.js";
import { row } from "./steps.js";

/** Returns the first source of a destination. @param {string} destination */
const stored = async (destination) => (await first.request("GET", `/v1/config/service-intentions/${destination}`)).Sources[0];

test("editing a Deny intention keeps it a Deny until a change is confirmed", async () => {
  const Sources = [{ Name: "batch", Peer: "cluster-02", Action: "deny", Description: "incident" }];
  await first.request("PUT", "/v1/config", { Kind: "service-intentions", Name: "ledger", Meta: { owner: "finance" }, Sources });
  const page = await open();
  await page.goto(first.page("intentions"));
  await row(page, "batch").getByRole("button", { name: "More" }).click();
  await page.getByRole("link", { name: "Edit", exact: true }).click();
  await page.waitForURL("**/intentions?*destination=ledger");
  assert.ok(await page.getByRole("radio", { name: "Deny" }).isChecked());
  assert.equal(await page.getByLabel("Description").inputValue(), "incident");
  await page.getByLabel("Description").fill("still under review");
  await page.getByRole("button", { name: "Save intention" }).click();
  // The form is replaced by a fresh one after it is saved.
  await expect(page.locator("input[value='still under review']")).isVisible();
  const { Action, Peer, Description } = await stored("ledger");
  assert.deepEqual({ Action, Peer, Description }, { Action: "deny", Peer: "cluster-02", Description: "still under review" });

  await page.getByRole("radio", { name: "Allow" }).check();
  await page.getByRole("button", { name: "Save intention" }).click();
  await expect(page.getByText("The intention batch → ledger is deny. Replace it with allow?")).isVisible();
  assert.equal((await stored("ledger")).Action, "deny");
  assert.deepEqual(await findViolations(page), []);
  await page.getByRole("button", { name: "Replace intention" }).click();
  await expect(row(page, "batch").getByText("Allow")).isVisible();
  assert.equal((await stored("ledger")).Action, "allow");
  assert.deepEqual((await first.request("GET", "/v1/config/service-intentions/ledger")).Meta, { owner: "finance" });
  await first.request("DELETE", "/v1/config/service-intentions/ledger");
  assertNoPageErrors();
});

test("typing the names of an L7 intention does not replace its permissions without confirmation", async () => {
  await first.request("PUT", "/v1/config", { Kind: "service-defaults", Name: "reports", Protocol: "http" });
  const Permissions = [{ Action: "allow", HTTP: { PathPrefix: "/public" } }];
  await first.request("PUT", "/v1/config", { Kind: "service-intentions", Name: "reports", Sources: [{ Name: "portal", Permissions }] });
  const page = await open();
  await page.goto(first.page("intentions"));
  await page.getByLabel("Source", { exact: true }).fill("portal");
  await page.getByLabel("Destination", { exact: true }).fill("reports");
  await page.keyboard.press("Enter");
  await expect(page.getByText("has 1 L7 permission. Replace it with allow?")).isVisible();
  // A confirmation is valid only for the values that it was shown for.
  await page.getByRole("radio", { name: "Deny" }).check();
  await page.getByRole("button", { name: "Replace intention" }).click();
  await expect(page.getByText("has 1 L7 permission. Replace it with deny?")).isVisible();
  assert.deepEqual((await stored("reports")).Permissions, Permissions);
  await first.request("DELETE", "/v1/config/service-intentions/reports");
  assertNoPageErrors();
});

test("another spelling of a caller does not add an intention that overrides a Deny", async () => {
  const Sources = [{ Name: "intern", Action: "deny" }, { Name: "intern", Namespace: "team", Peer: "cluster-02", Action: "deny" }];
  await first.request("PUT", "/v1/config", { Kind: "service-intentions", Name: "payroll", Sources });
  const count = async () => (await first.request("GET", "/v1/config/service-intentions/payroll")).Sources.length;
  const page = await open();
  await page.goto(first.page("intentions?source=Intern&destination=payroll"));
  await page.getByRole("button", { name: "Save intention" }).click();
  await expect(page.getByText('there is an intention for "intern". Edit or delete that one.')).isVisible();
  assert.equal(await count(), 2);

  // The same name in another cluster or namespace is another caller.
  await page.goto(first.page("intentions?source-peer=cluster-02&source=Intern&destination=payroll"));
  await page.getByRole("button", { name: "Save intention" }).click();
  await expect(page.getByText("Saved the intention")).isVisible();
  assert.equal(await count(), 3);
  await first.request("DELETE", "/v1/config/service-intentions/payroll");
  assertNoPageErrors();
});
