//! Live updates, and pages without JavaScript.

import { test } from "node:test";

import { assertNoPageErrors, open } from "./browser.js";
import { first, second } from "./cluster.js";
import { expect } from "./expect.js";

test("a change in the peer appears without a reload", async () => {
  const page = await open();
  await page.goto(`${second.address}/ui/:cluster-01/dc2/services/backend-service`);
  for (const [verb, label] of /** @type {const} */ ([["warn", "Warning"], ["fail", "Critical"], ["pass", "Passing"]])) {
    await first.report("backend-service", verb);
    await expect(page.locator("main .head").getByText(label)).isVisible();
  }
  assertNoPageErrors();
});

test("pages are readable without JavaScript", async () => {
  const page = await open({ script: false });
  await page.goto(first.page("peers"));
  await page.getByRole("link", { name: "cluster-02" }).click();
  await expect(page.getByRole("rowheader", { name: "backend-service" })).isVisible();
});

test("a page reports an unreachable server and resumes when it is back", async () => {
  const page = await open();
  const updates = "**/ui/live?*";
  await page.route(updates, (route) => route.abort());
  await page.goto(first.page("services"));
  const banner = page.getByText("Cannot reach the server.");
  await expect(banner).isVisible();
  await first.register("later", 9009);
  await page.unroute(updates);
  await expect(banner).isHidden();
  await expect(page.getByRole("rowheader", { name: "later" })).isVisible();
});
