//! Exports, intentions and concurrent KV edits.

import assert from "node:assert/strict";
import { test } from "node:test";

import { assertNoPageErrors, open } from "./browser.js";
import { first, second } from "./cluster.js";
import { expect } from "./expect.js";

test("a service is exported, and the other cluster's open page shows it", async () => {
  await first.register("backend-service", 9001);
  await second.register("frontend-service", 9002);
  const [firstPage, secondPage] = [await open(), await open()];
  await secondPage.goto(second.page("services"));
  await firstPage.goto(first.page("peers/cluster-02"));
  await firstPage.getByRole("link", { name: "Export services" }).click();
  await firstPage.getByRole("checkbox", { name: "backend-service" }).check();
  await firstPage.getByRole("button", { name: "Export services" }).click();
  await expect(firstPage.getByRole("rowheader", { name: "backend-service" })).isVisible();
  await expect(secondPage.getByRole("rowheader", { name: "backend-service" })).isVisible();
  assertNoPageErrors();
});

test("the Authorize step prefills the intention form", async () => {
  const page = await open();
  await page.goto(first.page("peers/cluster-02"));
  await page.getByRole("link", { name: "Authorize" }).click();
  await page.getByLabel("Source", { exact: true }).fill("frontend-service");
  assert.equal(await page.getByLabel("Source cluster").inputValue(), "cluster-02");
  assert.equal(await page.getByLabel("Destination", { exact: true }).inputValue(), "backend-service");
  await page.getByRole("button", { name: "Save intention" }).click();
  await expect(page.getByRole("rowheader", { name: "frontend-service" })).isVisible();
  const entry = await first.request("GET", "/v1/config/service-intentions/backend-service");
  const [{ Name, Peer, Action }] = entry.Sources;
  assert.deepEqual({ Name, Peer, Action }, { Name: "frontend-service", Peer: "cluster-02", Action: "allow" });
  await page.goto(first.page("peers/cluster-02"));
  assert.equal(await page.locator(".step", { hasText: /Connect|Stream|Export/ }).count(), 0);
  assertNoPageErrors();
});

test("concurrent edits of a key lose no data", async () => {
  const [one, other] = [await open(), await open()];
  await one.goto(first.page("kv/create"));
  await one.getByLabel("Key", { exact: true }).fill("greeting");
  await one.getByLabel("Value", { exact: true }).fill("hello");
  await one.getByRole("button", { name: "Save" }).click();
  await one.waitForURL("**/kv/greeting/edit");
  await other.goto(first.page("kv/greeting/edit"));
  await one.getByLabel("Value", { exact: true }).fill("from one");
  await other.getByLabel("Value", { exact: true }).fill("from the other");
  await one.getByRole("button", { name: "Save" }).click();
  await expect(one.getByText("Saved greeting")).isVisible();
  await other.getByRole("button", { name: "Save" }).click();
  await expect(other.getByText("This was modified after you opened it.")).isVisible();
  await expect(other.locator("ins").getByText("from one")).isVisible();
  assert.equal(await other.getByLabel("Value", { exact: true }).inputValue(), "from the other");
  await other.getByRole("button", { name: "Save" }).click();
  await expect(other.getByText("Saved greeting")).isVisible();
  const [{ Value }] = await first.request("GET", "/v1/kv/greeting");
  assert.equal(atob(Value), "from the other");
  assertNoPageErrors();
});
