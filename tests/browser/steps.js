//! Shared UI steps. The peering steps use the labels from Consul's tutorials.

import assert from "node:assert/strict";

import { expect } from "./expect.js";

/** @typedef {import("./browser.js").Page} Page */
/** @typedef {import("./cluster.js").Cluster} Cluster */
/** @typedef {import("playwright-core").Locator} Locator */

/** Opens the list of peers from the start page. With ACLs, call `logIn` first. @param {Page} page @param {Cluster} cluster */
export async function openPeers(page, cluster) {
  await page.goto(cluster.address);
  // The links change when the script has loaded the token's own start page.
  if (cluster.token) await expect(page.getByRole("button", { name: "Log out" })).isVisible();
  await page.getByRole("link", { name: "Peers" }).click();
}

/** Opens a peer's page. @param {Page} page @param {Cluster} cluster @param {string} name */
export async function openPeer(page, cluster, name) {
  await openPeers(page, cluster);
  await row(page, name).getByRole("link", { name, exact: true }).click();
}

/**
 * Generates a peering token for the named peer.
 * @param {Page} page
 * @param {Cluster} cluster
 * @param {string} name
 */
export async function generateToken(page, cluster, name) {
  await openPeers(page, cluster);
  await page.getByRole("link", { name: "Add peer connection" }).click();
  await page.getByRole("dialog").getByRole("link", { name: "Generate token" }).click();
  await page.getByLabel("Name of peer").fill(name);
  await page.getByRole("button", { name: "Generate token" }).click();
  await page.getByRole("button", { name: "Copy token" }).click();
  const token = await page.evaluate(() => navigator.clipboard.readText());
  await page.getByRole("link", { name: "Close" }).last().click();
  return token;
}

/**
 * Establishes a peering with another cluster's token.
 * @param {Page} page
 * @param {Cluster} cluster
 * @param {string} name
 * @param {string} token
 */
export async function establishPeering(page, cluster, name, token) {
  await openPeers(page, cluster);
  await page.getByRole("link", { name: "Add peer connection" }).click();
  await page.getByRole("link", { name: "Establish peering" }).click();
  await page.getByLabel("Name of peer").fill(name);
  await page.getByLabel("Token", { exact: true }).fill(token);
  await page.getByRole("button", { name: "Add peer" }).click();
  await expect(page.getByRole("heading", { level: 1, name })).isVisible();
}

/**
 * Locates a table row by its header.
 * @param {Page} page
 * @param {string} name
 */
export const row = (page, name) => page.getByRole("row").filter({ has: page.getByRole("rowheader", { name, exact: true }) });

/** Exports `[NAMESPACE/]SERVICE`. @param {Page} page @param {Cluster} cluster @param {string} peer @param {string} name */
export async function exportService(page, cluster, peer, name) {
  await openPeer(page, cluster, peer);
  await page.getByRole("link", { name: "Export services" }).click();
  await page.getByRole("checkbox", { name, exact: true }).check();
  await page.getByRole("button", { name: "Export services" }).click();
  await expect(row(page, name)).isVisible();
}

/**
 * Allows a peer's `[NAMESPACE/]SERVICE` to call the first exported service that has no caller.
 * @param {Page} page
 * @param {Cluster} cluster
 * @param {string} peer
 * @param {string} caller
 */
export async function authorizeCaller(page, cluster, peer, caller) {
  await openPeer(page, cluster, peer);
  await page.getByRole("link", { name: "Authorize" }).click();
  await page.getByLabel("Source", { exact: true }).fill(caller);
  await page.getByRole("button", { name: "Save intention" }).click();
  await expect(row(page, caller)).isVisible();
}

/** Deletes a peering. @param {Page} page @param {Cluster} cluster @param {string} name */
export async function deletePeering(page, cluster, name) {
  await openPeers(page, cluster);
  await row(page, name).getByRole("button", { name: "More" }).click();
  await page.getByRole("link", { name: "Delete", exact: true }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
  await expect(row(page, name)).isHidden();
}

/** Presses Tab until the element has the focus. @param {Page} page @param {Locator} target */
export async function tabTo(page, target) {
  for (let presses = 0; presses < 60; presses += 1) {
    if (await target.evaluate((element) => element === document.activeElement)) return;
    await page.keyboard.press("Tab");
  }
  assert.fail(`Tab does not lead to ${target}`);
}

/**
 * Tabs to an element and presses Enter.
 * @param {Page} page
 * @param {Locator} target
 */
export async function press(page, target) {
  await tabTo(page, target);
  await page.keyboard.press("Enter");
}

/**
 * Logs in. The token survives page loads in this tab, unless `persist` is false.
 * @param {Page} page
 * @param {Cluster} cluster
 * @param {{ token?: string, persist?: boolean }} [options]
 */
export async function logIn(page, cluster, { token = cluster.token, persist = true } = {}) {
  await page.goto(cluster.page("login"));
  await page.getByLabel("Token", { exact: true }).fill(token);
  if (!persist) await page.getByLabel("Stay logged in").uncheck();
  await page.getByRole("button", { name: "Log in", exact: true }).click();
  // In a narrow window, the button is in the closed menu.
  await page.getByRole("button", { name: "Log out", includeHidden: true }).waitFor({ state: "attached" });
}

/** Waits until every diagnostic report on the page has its result. @param {Page} page */
export async function waitForReports(page) {
  await page.waitForFunction(() => [...document.querySelectorAll("[data-report]")].every((panel) => panel.querySelector(".checked")));
}
