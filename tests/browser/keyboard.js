//! Keyboard-only operation, peering in the opposite direction to `peering.js`.

import assert from "node:assert/strict";
import { test } from "node:test";

import { assertNoPageErrors, open } from "./browser.js";
import { first, second } from "./cluster.js";
import { expect } from "./expect.js";
import { press, tabTo, row } from "./steps.js";

/** @typedef {import("./browser.js").Page} Page */

/**
 * Opens the "Add peer connection" dialog.
 * @param {Page} page
 * @param {string} address
 */
async function add(page, address) {
  await page.goto(address);
  await press(page, page.getByRole("link", { name: "Peers" }));
  await page.waitForURL("**/peers");
  await press(page, page.getByRole("link", { name: "Add peer connection" }));
  await expect(page.getByRole("dialog")).isVisible();
}

test("a peering can be established by keyboard", async () => {
  const [firstPage, secondPage] = [await open(), await open()];
  await add(secondPage, second.address);
  // The name field has the initial focus.
  await secondPage.keyboard.type("cluster-01");
  await press(secondPage, secondPage.getByRole("button", { name: "Generate token" }));
  const copy = secondPage.getByRole("button", { name: "Copy token" });
  await expect(copy).isVisible();
  await secondPage.keyboard.press("Escape");
  // Escape must not discard a token that is shown only once.
  await expect(secondPage.getByText("Copy the token before you leave")).isVisible();
  await press(secondPage, copy);
  const token = await secondPage.evaluate(() => navigator.clipboard.readText());
  await secondPage.keyboard.press("Escape");
  await expect(secondPage.getByRole("dialog")).isHidden();
  const opener = secondPage.getByRole("link", { name: "Add peer connection" });
  assert(await opener.evaluate((element) => element === document.activeElement), "the focus returns to the opener");

  await add(firstPage, first.address);
  await press(firstPage, firstPage.getByRole("link", { name: "Establish peering" }));
  await tabTo(firstPage, firstPage.getByLabel("Name of peer"));
  await firstPage.keyboard.type("cluster-02");
  await tabTo(firstPage, firstPage.getByLabel("Token", { exact: true }));
  await firstPage.keyboard.insertText(token);
  await press(firstPage, firstPage.getByRole("button", { name: "Add peer" }));
  await expect(firstPage.locator(".head").getByText("Active", { exact: true })).isVisible();
  await expect(row(secondPage, "cluster-01").getByText("Active")).isVisible();
  assertNoPageErrors();
});

test("Enter in a delete dialog cancels it and restores the focus", async () => {
  const page = await open();
  await page.goto(first.page("peers"));
  const more = row(page, "cluster-02").getByRole("button", { name: "More" });
  await press(page, more);
  await press(page, page.getByRole("link", { name: "Delete", exact: true }));
  await expect(page.getByRole("heading", { name: "Delete cluster-02?" })).isVisible();
  await page.keyboard.press("Enter");
  await expect(page.getByRole("dialog")).isHidden();
  assert(await more.evaluate((element) => element === document.activeElement), "the focus returns to the opener");
  await expect(row(page, "cluster-02")).isVisible();
});
