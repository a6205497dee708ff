//! Establishing and deleting a peering by following Consul's tutorials.

import { test } from "node:test";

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

test("deleting a peering removes it locally and terminates it in the peer", async () => {
  const [firstPage, secondPage] = [await open(), await open()];
  await firstPage.goto(first.page("peers"));
  await deletePeering(secondPage, second, "cluster-01");
  await expect(row(firstPage, "cluster-02").getByText("Terminated")).isVisible();
  await deletePeering(firstPage, first, "cluster-02");
  assertNoPageErrors();
});
