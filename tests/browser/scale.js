//! Measures the UI's budgets with 2,000 services, 10,000 keys and 50 connected peers. Run it with
//! `cargo xtask browser scale`. Sizes are asserted. Times are printed next to their budgets,
//! because they depend on the machine.

import assert from "node:assert/strict";
import { after, afterEach, test } from "node:test";

import { assertNoPageErrors, close, closePages, open } from "./browser.js";
import { first, second } from "./cluster.js";
import { expect } from "./expect.js";
import { exportTo, seedClusters } from "./pages.js";
import { loadWithinBudget, MAX_FIRST_LOAD_BYTES } from "./transfer.js";

/** @typedef {import("./browser.js").Page} Page */

afterEach(closePages);
after(close);

const [SERVICES, SIDECARS, KEYS, PEERS] = [2000, 200, 10_000, 50];
const BUDGET = { taskMs: 50, peerChangeMs: 300 };
/** Maximum number of operations in a transaction. */
const BATCH = 128;

const MEASURED_PAGES = [
  "overview",
  "services",
  "services?page=7",
  "services/svc-0000/topology",
  "nodes",
  "peers",
  "peers/cluster-02",
  "peers/cluster-02/export",
  "topology",
  "proxies",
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

/** Each peer is a partition of the second cluster that exports one service. @param {string} name */
async function addPeer(name) {
  await second.request("PUT", "/v1/partition", { Name: name });
  const { PeeringToken } = await first.request("POST", "/v1/peering/token", { PeerName: name });
  await second.request("POST", `/v1/peering/establish?partition=${name}`, { PeerName: first.name, PeeringToken });
  await second.request("PUT", `/v1/catalog/register?partition=${name}`, { Node: name, Address: "127.0.0.1", Service: { Service: "shop", Port: 8080 } });
  const Services = [{ Name: "shop", Consumers: [{ Peer: first.name }] }];
  await second.request("PUT", `/v1/config?partition=${name}`, { Kind: "exported-services", Name: name, Services });
}

async function seed() {
  await seedClusters();
  for (const name of numbered(PEERS - 1, (number) => `peer-${number}`)) await addPeer(name);
  const nodes = numbered(100, (number, index) => ({ Node: { Verb: "set", Node: { Node: `bulk-${number}`, Address: `127.0.1.${index + 1}` } } }));
  const onNode = (/** @type {number} */ index, /** @type {object} */ Service) => ({ Service: { Verb: "set", Node: nodes[index % nodes.length].Node.Node.Node, Service } });
  const services = numbered(SERVICES, (number, index) => onNode(index, { ID: `svc-${number}`, Service: `svc-${number}`, Port: 8080 }));
  const sidecars = numbered(SIDECARS, (number, index) => {
    const DestinationPeer = `peer-${String(index % (PEERS - 1)).padStart(4, "0")}`;
    const Upstreams = [{ DestinationName: "svc-0000", LocalBindPort: 9191 }, { DestinationName: "shop", DestinationPeer, LocalBindPort: 9192 }];
    const Proxy = { DestinationServiceName: `svc-${number}`, DestinationServiceID: `svc-${number}`, Upstreams };
    return onNode(index, { ID: `proxy-${number}`, Service: `svc-${number}-sidecar-proxy`, Kind: "connect-proxy", Port: 8081, Proxy });
  });
  const keys = numbered(KEYS, (number) => ({ KV: { Verb: "set", Key: `bulk/key-${number}`, Value: btoa(number) } }));
  const operations = [...nodes, ...services, ...sidecars, ...keys];
  for (let start = 0; start < operations.length; start += BATCH) await first.request("PUT", "/v1/txn", operations.slice(start, start + BATCH));
  await first.waitFor("/v1/peerings", (peers) => peers.filter((/** @type {any} */ peer) => peer.State === "ACTIVE").length === PEERS);
}

/**
 * Runs `action`, and describes the longest task of the page's main thread. Its CPU time excludes
 * the time for which other processes kept the thread waiting.
 * @param {Page} page
 * @param {() => Promise<unknown>} action
 */
async function longestTask(page, action) {
  const browser = page.context().browser();
  assert(browser);
  await browser.startTracing(page, { categories: ["disabled-by-default-devtools.timeline"] });
  /** @type {Buffer} */
  let trace;
  try {
    await action();
  } finally {
    trace = await browser.stopTracing();
  }
  /** @type {{ name: string, pid: number, tid: number, dur?: number, tdur?: number, args: { name?: string } }[]} */
  const events = JSON.parse(trace.toString()).traceEvents;
  const mainThreads = new Set(events.filter(({ args }) => args?.name === "CrRendererMain").map(({ pid, tid }) => `${pid} ${tid}`));
  const tasks = events.filter(({ name, pid, tid }) => name === "RunTask" && mainThreads.has(`${pid} ${tid}`));
  assert(tasks.length > 0, "the trace has no tasks");
  const longest = (/** @type {"dur" | "tdur"} */ field) => Math.round(tasks.reduce((most, task) => Math.max(most, task[field] ?? 0), 0) / 1000);
  return `longest task ${longest("dur")} ms (CPU ${longest("tdur")} ms)`;
}

test("large lists are paginated and load within the size budget", async () => {
  await seed();
  console.log(`Budgets: ${MAX_FIRST_LOAD_BYTES} bytes, ${BUDGET.taskMs} ms for a task, ${BUDGET.peerChangeMs} ms for a change at the peer`);
  const page = await open();
  // The first page of a new browser also loads its fonts.
  await page.goto(first.page("settings"));
  for (const path of MEASURED_PAGES) {
    const bytes = await loadWithinBudget(page, first.page(path));
    const rows = await page.locator("#list tbody tr").count();
    assert(rows <= 50, `${path}: ${rows} rows`);
    await page.goto(first.page("settings"));
    const task = await longestTask(page, async () => {
      await page.goto(first.page(path));
      await page.waitForFunction(() => document.querySelector("#fresh[data-tone=ok]") && !document.querySelector("[aria-busy]"));
    });
    console.log(`${path}: ${bytes} bytes, ${task}`);
  }
  assertNoPageErrors();
});

test("page links and the export button stay in view at 360 px", async () => {
  /** @param {import("playwright-core").Locator} control */
  const assertInView = async (control) => {
    const isInView = await control.evaluate((element) => element.getBoundingClientRect().bottom <= innerHeight);
    assert(isInView, `${control} is below the window`);
  };
  const page = await open({ width: 360 });
  await page.goto(first.page("services?filter=svc-"));
  await assertInView(page.getByRole("link", { name: "Next" }));
  await page.getByRole("link", { name: "Next" }).click();
  await expect(page.getByText(`51–100 of ${SERVICES}`)).isVisible();

  await page.goto(first.page("peers/cluster-02/export"));
  const save = page.getByRole("button", { name: "Export services" });
  await assertInView(save);
  // Locators by role would be the longest tasks.
  const choice = (/** @type {string} */ name) => page.locator(`input[value*='"${name}"']`);
  const task = await longestTask(page, async () => {
    await page.locator("[data-step='1']").click();
    await choice("svc-0070").check();
    await page.locator("[data-filter]").fill("svc-1999");
    await choice("svc-1999").check();
  });
  console.log(`paging, searching and choosing in the export form: ${task}`);
  await save.click();
  for (const name of ["svc-0070", "svc-1999"]) await expect(page.getByRole("rowheader", { name })).isVisible();
  assertNoPageErrors();
});

test("a change at the peer appears in an open page", async () => {
  await second.register("probe", 9040);
  await exportTo(second, first, ["probe"]);
  await first.waitFor("/v1/health/service/probe?peer=cluster-02", (rows) => rows.length === 1);
  const page = await open();
  for (const [path, selector] of [["services?sort=name", "tr[id$=-probe]"], ["../:cluster-02/dc1/services/probe", "main .head"]]) {
    await page.goto(first.page(path));
    await page.locator("#fresh[data-tone=ok]").waitFor();
    /** @type {number[]} */
    const latencies = [];
    const task = await longestTask(page, async () => {
      for (let round = 0; round < 10; round += 1) {
        const [verb, label] = /** @type {const} */ ([["fail", "Critical"], ["pass", "Passing"]])[round % 2];
        // Updates are batched within 100 ms of the previous one; the budget is for a single change.
        await page.waitForTimeout(500);
        const seen = page.waitForFunction(([selector, label]) => document.querySelector(selector)?.textContent?.includes(label) && Date.now(), [selector, label]);
        const start = Date.now();
        await second.report("probe", verb);
        latencies.push(Number(await (await seen).jsonValue()) - start);
      }
    });
    latencies.sort((one, other) => one - other);
    console.log(`${path}: change at the peer seen after ${latencies[5]} ms (median of 10; at most ${latencies[9]} ms), ${task}`);
  }
  assertNoPageErrors();
});
