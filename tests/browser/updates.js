//! Live updates, and pages without JavaScript.

import { test } from "node:test";

import { assertNoPageErrors, open } from "./browser.js";
import { first, second } from "./cluster.js";
import { expect } from "./expect.js";
import { row } from "./steps.js";

test("a change in the peer appears without a reload", async () => {
  const page = await open();
  await page.goto(`${second.address}/ui/:cluster-01/dc2/services/backend-service`);
  for (const [verb, label] of /** @type {const} */ ([["warn", "Warning"], ["fail", "Critical"], ["pass", "Passing"]])) {
    await first.report("backend-service", verb);
    await expect(page.locator("main .head").getByText(label)).isVisible();
  }
  assertNoPageErrors();
});

test("a resumed page shows data that changed back while it was paused", async () => {
  await first.register("flapping", 9008);
  await first.report("flapping", "fail");
  const becomes = (/** @type {string} */ status) => first.waitFor("/v1/health/checks/flapping", (checks) => checks[0]?.Status === status);
  await becomes("critical");
  const page = await open();
  await page.goto(first.page("services?filter=flapping&peer=."));
  await first.report("flapping", "pass");
  await expect(row(page, "flapping").getByText("Passing")).isVisible();
  await page.getByRole("button", { name: "Pause updates" }).click();
  await first.report("flapping", "fail");
  await becomes("critical");
  await page.getByRole("button", { name: "Pause updates" }).click();
  await expect(row(page, "flapping").getByText("Critical")).isVisible();
  await first.request("PUT", "/v1/agent/service/deregister/flapping");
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
  await page.route(updates, (route) => route.fulfill({ status: 500 }), { times: 1 });
  await expect(page.getByText("The server cannot send updates (HTTP status 500).")).isVisible();
  await first.register("later", 9009);
  await page.unroute(updates);
  await expect(page.locator("#away")).isHidden();
  await expect(page.getByRole("rowheader", { name: "later" })).isVisible();
});
