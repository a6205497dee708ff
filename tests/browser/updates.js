//! Page weight and live updates. Timings are printed but not asserted, because they depend on the
//! machine.

import assert from "node:assert/strict";
import { test } from "node:test";

import { assertNoPageErrors, open } from "./browser.js";
import { first, second } from "./cluster.js";
import { expect } from "./expect.js";

/** Maximum compressed size of a page and its resources, in bytes. */
const MAX_FIRST_LOAD_BYTES = 100_000;

test(`the first load of the peers page transfers less than ${MAX_FIRST_LOAD_BYTES} bytes`, async () => {
  const paints = [];
  let bytes = 0;
  // Every attempt has an empty cache. The first also includes browser warm-up.
  for (let attempt = 0; attempt < 4; attempt++) {
    const page = await open();
    await page.goto(first.page("peers"));
    await expect(page.getByRole("link", { name: "cluster-02" })).isVisible();
    const metrics = await page.evaluate(() => {
      const loaded = /** @type {PerformanceResourceTiming[]} */ ([...performance.getEntriesByType("navigation"), ...performance.getEntriesByType("resource")]);
      return {
        bytes: loaded.map((entry) => entry.encodedBodySize).reduce((sum, size) => sum + size, 0),
        paint: performance.getEntriesByName("first-contentful-paint")[0]?.startTime,
      };
    });
    bytes = metrics.bytes;
    paints.push(Math.round(metrics.paint ?? NaN));
    assert(bytes > 0 && bytes < MAX_FIRST_LOAD_BYTES, `${bytes} bytes`);
  }
  console.log(`${bytes} bytes, first paint after ${paints.join(", ")} ms`);
  assertNoPageErrors();
});

test("a change in the peer appears without a reload", async () => {
  const page = await open();
  await page.goto(`${second.address}/ui/:cluster-01/dc2/services/backend-service`);
  const latencies = [];
  for (const [verb, label] of /** @type {const} */ ([["warn", "Warning"], ["fail", "Critical"], ["pass", "Passing"], ["warn", "Warning"], ["pass", "Passing"]])) {
    const seen = page.waitForFunction((label) => document.querySelector("main .head")?.textContent?.includes(label), label, { polling: "raf" });
    const start = performance.now();
    await first.report("backend-service", verb);
    await seen;
    latencies.push(Math.round(performance.now() - start));
  }
  console.log(`seen after ${latencies.join(", ")} ms`);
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
