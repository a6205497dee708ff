//! The UI's budgets with 2,000 services, 10,000 keys and 50 peers. Sizes are asserted. Times are
//! printed next to their budgets, because they depend on the machine.

import assert from "node:assert/strict";
import { test } from "node:test";

import { assertNoPageErrors, open } from "./browser.js";
import { first, second } from "./cluster.js";
import { expect } from "./expect.js";
import { exportTo } from "./pages.js";
import { waitForReports } from "./steps.js";

/** @typedef {import("./browser.js").Page} Page */

const [SERVICES, KEYS, PEERS] = [2000, 10_000, 50];
const BUDGET = { firstLoadBytes: 100_000, taskMs: 50, peerChangeMs: 300 };
/** Maximum number of operations in a transaction. */
const BATCH = 128;

const MEASURED_PAGES = [
  "overview",
  "services",
  "services?page=7",
  "nodes",
  "peers",
  "peers/cluster-02",
  "peers/cluster-02/export",
  "topology",
  "intentions",
  "call",
  "kv/bulk/",
  "kv/bulk/key-5000/edit",
  "search?filter=00",
];

/**
 * @template T
 * @param {number} length
 * @param {(number: string, index: number) => T} create
 */
const numbered = (length, create) => Array.from({ length }, (_, index) => create(String(index).padStart(4, "0"), index));

/** Adds the services, keys and pending peerings to the first cluster. */
async function seed() {
  const nodes = numbered(100, (number, index) => ({ Node: { Verb: "set", Node: { Node: `bulk-${number}`, Address: `127.0.1.${index + 1}` } } }));
  const services = numbered(SERVICES, (number, index) => ({
    Service: { Verb: "set", Node: nodes[index % nodes.length].Node.Node.Node, Service: { ID: `svc-${number}`, Service: `svc-${number}`, Port: 8080 } },
  }));
  const keys = numbered(KEYS, (number) => ({ KV: { Verb: "set", Key: `bulk/key-${number}`, Value: btoa(number) } }));
  const operations = [...nodes, ...services, ...keys];
  for (let start = 0; start < operations.length; start += BATCH) await first.request("PUT", "/v1/txn", operations.slice(start, start + BATCH));
  for (const PeerName of numbered(PEERS - 1, (number) => `peer-${number}`)) await first.request("POST", "/v1/peering/token", { PeerName });
}

/**
 * Opens a page with an empty cache that records its long tasks.
 * @param {string} path
 * @param {number} [width]
 */
async function openMeasured(path, width) {
  const page = await open({ width });
  await page.addInitScript(() => {
    const record = Object.assign(window, { longestTask: 0 });
    new PerformanceObserver((list) => {
      for (const { duration } of list.getEntries()) record.longestTask = Math.max(record.longestTask, duration);
    }).observe({ type: "longtask", buffered: true });
  });
  await page.goto(first.page(path));
  await waitForReports(page);
  return page;
}

/** Formats the longest task so far. Browsers report only tasks over 50 ms. @param {Page} page */
async function longestTask(page) {
  const longest = await page.evaluate(() => Math.round(/** @type {any} */ (window).longestTask));
  return longest ? `${longest} ms, over the budget of ${BUDGET.taskMs} ms` : `within ${BUDGET.taskMs} ms`;
}

test("large lists are paginated and load within the size budget", async () => {
  await seed();
  for (const path of MEASURED_PAGES) {
    const page = await openMeasured(path);
    const bytes = await page.evaluate(() => {
      const loaded = /** @type {PerformanceResourceTiming[]} */ ([...performance.getEntriesByType("navigation"), ...performance.getEntriesByType("resource")]);
      return loaded.filter((entry) => entry.initiatorType !== "fetch").reduce((sum, entry) => sum + entry.encodedBodySize, 0);
    });
    console.log(`${path}: ${bytes} bytes, longest task ${await longestTask(page)}`);
    assert(bytes > 0 && bytes <= BUDGET.firstLoadBytes, `${path}: ${bytes} bytes`);
    const rows = await page.locator("#list tbody tr").count();
    assert(rows <= 100, `${path}: ${rows} rows`);
    await page.context().close();
  }
  assertNoPageErrors();
});

test("page links and the export button stay in view at 360 px", async () => {
  /** @param {import("playwright-core").Locator} control */
  const assertInView = async (control) => {
    const isInView = await control.evaluate((element) => element.getBoundingClientRect().bottom <= innerHeight);
    assert(isInView, `${control} is below the window`);
  };
  const page = await openMeasured("services?filter=svc-", 360);
  await assertInView(page.getByRole("link", { name: "Next" }));
  await page.getByRole("link", { name: "Next" }).click();
  await expect(page.getByText(`101–200 of ${SERVICES}`)).isVisible();

  await page.goto(first.page("peers/peer-0000/export"));
  const save = page.getByRole("button", { name: "Export services" });
  await assertInView(save);
  await page.getByRole("button", { name: "Next" }).click();
  await page.getByRole("checkbox", { name: "svc-0150" }).check();
  await page.getByLabel("Search services").fill("svc-1999");
  await page.getByRole("checkbox", { name: "svc-1999" }).check();
  console.log(`export form: longest task ${await longestTask(page)}`);
  await save.click();
  for (const name of ["svc-0150", "svc-1999"]) await expect(page.getByRole("rowheader", { name })).isVisible();
  assertNoPageErrors();
});

test("a change at the peer appears in the list of 2,000 services", async () => {
  await second.register("probe", 9040);
  await exportTo(second, first, ["probe"]);
  await first.waitFor("/v1/health/service/probe?peer=cluster-02", (rows) => rows.length === 1);
  const page = await openMeasured("services?sort=name");
  const latencies = [];
  for (const [verb, label] of /** @type {const} */ ([["warn", "Warning"], ["pass", "Passing"], ["fail", "Critical"], ["pass", "Passing"]])) {
    const seen = page.waitForFunction((label) => document.querySelector("tr[id$=-probe]")?.textContent?.includes(label), label, { polling: "raf" });
    const start = performance.now();
    await second.report("probe", verb);
    await seen;
    latencies.push(Math.round(performance.now() - start));
  }
  console.log(`seen after ${latencies.join(", ")} ms (budget: ${BUDGET.peerChangeMs} ms), longest task ${await longestTask(page)}`);
  assertNoPageErrors();
});
