//! Establishing and deleting a peering by following Consul's tutorials.

import assert from "node:assert/strict";
import { test } from "node:test";

import { findViolations } from "./audit.js";
import { assertNoPageErrors, open } from "./browser.js";
import { first, second } from "./cluster.js";
import { expect } from "./expect.js";
import { deletePeering, establishPeering, generateToken, row } from "./steps.js";

test("the UI steps in Consul's peering tutorials work unchanged", async () => {
  const [firstPage, secondPage] = [await open(), await open()];
  const token = await generateToken(firstPage, first, "cluster-02");
  await expect(row(firstPage, "cluster-02").getByText("Pending")).isVisible();
  await establishPeering(secondPage, second, "cluster-01", token);
  // The page updates without a reload.
  await expect(row(firstPage, "cluster-02").getByText("Active")).isVisible();

  await secondPage.getByRole("link", { name: "Peers" }).first().click();
  await expect(row(secondPage, "cluster-01").getByText("Active")).isVisible();
  await secondPage.getByRole("link", { name: "cluster-01" }).click();
  await expect(secondPage.getByRole("heading", { name: "Imported services" })).isVisible();
  await expect(secondPage.getByRole("heading", { name: "Exported services" })).isVisible();
  await secondPage.getByRole("link", { name: "Addresses" }).click();
  await expect(secondPage.getByRole("rowheader", { name: "127.0.0.1:" })).isVisible();
  assertNoPageErrors();
});

test("the form reports an invalid peer name and an invalid token", async () => {
  const [firstPage, secondPage] = [await open(), await open()];
  const token = await generateToken(firstPage, first, "cluster-03");
  await secondPage.goto(second.page("peers?add=establish"));
  const dialog = secondPage.getByRole("dialog");
  await secondPage.getByLabel("Name of peer").fill("Not A Name");
  await secondPage.getByLabel("Token", { exact: true }).fill(token.slice(0, 100));
  await dialog.getByRole("button", { name: "Add peer" }).click();
  await expect(secondPage.getByText("Use lowercase letters, digits and hyphens.")).isVisible();
  await secondPage.getByLabel("Name of peer").fill("cluster-01b");
  await dialog.getByRole("button", { name: "Add peer" }).click();
  await expect(dialog.getByRole("alert")).isVisible();
  await secondPage.close();
  await deletePeering(firstPage, first, "cluster-03");
});

test("the token dialog previews and adds exports and intentions, but overrides no denial", async () => {
  const entry = "/v1/config/service-intentions/ledger";
  const callers = async () => (await first.request("GET", entry)).Sources.map((/** @type {any} */ it) => `${it.Action} ${it.Name}`);
  await first.request("PUT", "/v1/config", { Kind: "service-intentions", Name: "ledger", Sources: [{ Name: "batch", Peer: "partner", Action: "deny" }] });
  const page = await open({ width: 360, height: 640 });
  await page.goto(first.page("peers?add=generate"));
  const dialog = page.getByRole("dialog");
  const press = (/** @type {string} */ name) => dialog.getByRole("button", { name }).click();
  await page.getByLabel("Name of peer").fill("partner");
  await page.getByLabel("Services to export").fill("ledger");
  await page.getByLabel("Allowed callers").fill("web, batch");
  assert.match((await dialog.textContent()) ?? "", /-name partner -partition default -namespace default -export ledger -allow web -allow batch/);
  await press("Generate token");
  await expect(dialog.getByRole("alert").getByText("denial of peer:partner/batch => ledger")).isVisible();

  await page.getByLabel("Allowed callers").fill("cart");
  await press("Preview");
  await expect(dialog.getByText("Allow cart in partner to call ledger")).isVisible();
  await expect(dialog.getByText("no service ledger is registered")).isVisible();
  assert.ok(await dialog.evaluate((it) => it.getBoundingClientRect().bottom <= innerHeight && it.scrollWidth <= it.clientWidth));
  assert.deepEqual(await findViolations(page), []);
  assert.deepEqual(await callers(), ["deny batch"]);

  await page.getByLabel("Allowed callers").fill("web");
  await expect(dialog.getByText("Planned, not applied yet")).isHidden();
  await press("Generate token");
  await press("Copy token");
  await expect(dialog.getByText("Export ledger to partner")).isVisible();
  assert.deepEqual(await callers(), ["deny batch", "allow web"]);
  assert.deepEqual(await first.request("GET", "/v1/exported-services"), [{ Service: "ledger", Consumers: { Peers: ["partner"] } }]);
  for (const path of [entry, "/v1/config/exported-services/default", "/v1/peering/partner"]) await first.request("DELETE", path);
  assertNoPageErrors();
});

test("a peer joins and leaves a group on its page", async () => {
  const path = "/v1/operator/peering-group/cluster-02";
  const page = await open({ width: 360, height: 640 });
  await page.goto(first.page("peers/cluster-02/terms"));
  await page.getByLabel("Name of group").fill("customers");
  await page.getByRole("button", { name: "Set group" }).click();
  await first.waitFor(path, (status) => status.Group === "customers");
  await page.getByText("Leave the group").click();
  await page.getByRole("button", { name: "Remove from group" }).click();
  await first.waitFor(path, (status) => !status.Group);
  assertNoPageErrors();
});

test("a peer's page changes its terms, overwrites no other change, and suspends and resumes", async () => {
  const path = "/v1/operator/peering-terms/cluster-02";
  const page = await open({ width: 360, height: 640 });
  const press = (/** @type {string} */ name) => page.getByRole("button", { name }).click();
  await page.goto(first.page("peers/cluster-02/terms"));
  await page.getByLabel("End date").fill("2099-06-30");
  await page.getByLabel("Import only these services").fill("api\nbilling");
  await first.request("PUT", path, { HideInstances: true });
  await press("Save terms");
  await expect(page.getByText("This was modified after you opened it.")).isVisible();
  await press("Save terms");
  // A new server cannot know who used the imports that the allow-list removes.
  await expect(page.getByText("This change may end calls that the preview cannot see.")).isVisible();
  await press("Continue anyway");
  const saved = await first.waitFor(path, (terms) => terms.Imports);
  assert.deepEqual([saved.EndsAt, saved.Imports, saved.HideInstances], ["2099-06-30T00:00:00Z", ["api", "billing"], true]);

  await page.goto(first.page("peers/cluster-02"));
  await page.getByText("Suspend", { exact: true }).click();
  await press("Suspend peering");
  await expect(page.locator("#condition").getByText("is suspended")).isVisible();
  assert.deepEqual(await findViolations(page), []);
  // An earlier visit to the start page may have cached a survey from before the suspension.
  await first.waitFor("/v1/operator/doctor?cached", (report) => JSON.stringify(report).includes("is suspended"));
  await page.goto(first.page("services"));
  await expect(page.getByRole("region", { name: "Needs attention" }).getByText("is suspended").first()).isVisible();
  assert.deepEqual(await findViolations(page), []);
  await page.getByRole("link", { name: "All findings and their fixes" }).click();
  await page.getByRole("link", { name: "Resume…" }).first().click();
  await expect(page.locator("#terms-summary").getByText(/^2099-06-30 00:00 UTC, in \d+ days$/)).isVisible();
  await press("Resume peering");
  await expect(page.locator("#condition")).isHidden();
  assert.deepEqual({ ...(await first.request("GET", path)), ModifyIndex: 0 }, { ...saved, ModifyIndex: 0 });
  await first.request("DELETE", path);
  assertNoPageErrors();
});

test("deleting a peering removes it locally and terminates it in the peer", async () => {
  const [firstPage, secondPage] = [await open(), await open()];
  await firstPage.goto(first.page("peers"));
  await deletePeering(secondPage, second, "cluster-01");
  await expect(row(firstPage, "cluster-02").getByText("Terminated")).isVisible();
  await deletePeering(firstPage, first, "cluster-02");
  assertNoPageErrors();
});
