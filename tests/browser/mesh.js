//! Topology, routing, instance and proxy pages.

import assert from "node:assert/strict";
import { test } from "node:test";

import { findViolations } from "./audit.js";
import { assertNoPageErrors, open } from "./browser.js";
import { aclCluster, first } from "./cluster.js";
import { expect } from "./expect.js";
import { registerInMesh, seedMesh } from "./pages.js";
import { logIn } from "./steps.js";
import { runService, stopWorkloads } from "./workload.js";

/** @param {import("./browser.js").Page} page @param {string} destination */
const callTo = (page, destination) => page.getByRole("row").filter({ has: page.getByRole("rowheader", { name: destination }) });

test("the topology follows an intention and a sidecar's health live", async () => {
  await seedMesh(first);
  const page = await open();
  await page.goto(first.page("services/storefront"));
  await page.getByRole("navigation", { name: "Service" }).getByRole("link", { name: "Topology" }).click();
  await expect(callTo(page, "inventory").getByText("The subset v2 has no healthy instance.")).isVisible();
  await expect(callTo(page, "inventory").getByText("Not reported")).isVisible();
  const Sources = [{ Name: "storefront", Action: "deny" }];
  await first.request("PUT", "/v1/config", { Kind: "service-intentions", Name: "inventory", Sources });
  await expect(callTo(page, "inventory").getByText("An intention forbids storefront to call inventory.")).isVisible();
  await expect(page.locator('.edge[data-state="Broken"]', { hasText: "Denied" })).isVisible();
  await seedMesh(first);
  await registerInMesh(first, "inventory", { Status: "critical" });
  await expect(callTo(page, "inventory").locator(".note", { hasText: "sidecar of inventory on node" })).isVisible();
  await seedMesh(first);
  await expect(page.locator(".drawing .node", { hasText: "inventory" }).getByText("1 of 1")).isVisible();
  assertNoPageErrors();
});

test("a call is OK only while its proxies run", async (t) => {
  t.after(async () => {
    stopWorkloads();
    for (const name of ["kiosk", "ledger"]) await first.request("PUT", `/v1/agent/service/deregister/${name}`);
    await first.request("DELETE", "/v1/config/service-intentions/ledger");
  });
  await first.request("PUT", "/v1/config", { Kind: "service-intentions", Name: "ledger", Sources: [{ Name: "kiosk", Action: "allow" }] });
  await runService(first, "ledger");
  const sidecar = await runService(first, "kiosk", { upstreams: [{ DestinationName: "ledger" }] });
  const page = await open();
  await page.goto(first.page("services/ledger/topology"));
  await expect(page.locator('.edge[data-state="OK"]')).isVisible();
  sidecar.kill("SIGKILL");
  await expect(page.locator('.edge[data-state="Broken"]', { hasText: "Proxy fault" })).isVisible();
  await expect(callTo(page, "ledger").getByText("is disconnected from its agent")).isVisible();
  assertNoPageErrors();
});

/** Returns the defects of the graph: edges that miss their card, labels that overlap, and clipped names. */
function findLayoutDefects() {
  const all = (/** @type {string} */ selector) => [...document.querySelectorAll(selector)];
  const defects = [];
  for (const edge of all(".edge")) {
    const path = /** @type {SVGPathElement} */ (edge.querySelector(".line"));
    for (const [name, length] of Object.entries({ from: 0, to: path.getTotalLength() })) {
      const end = path.getPointAtLength(length);
      const { x, y } = new DOMPoint(end.x, end.y).matrixTransform(path.getScreenCTM() ?? undefined);
      const box = document.getElementById(edge.getAttribute(`data-${name}`) ?? "")?.getBoundingClientRect();
      if (!box || y < box.top - 9 || y > box.bottom || x < box.left - 9 || x > box.right + 9) defects.push(`${edge.id} misses its card`);
    }
  }
  const boxes = all(".drawing :is(.node, .pill)").map((element) => ({ element, box: element.getBoundingClientRect() }));
  for (const [index, { element, box }] of boxes.entries()) {
    const overlaps = (/** @type {DOMRect} */ other) => box.left < other.right && other.left < box.right && box.top < other.bottom && other.top < box.bottom;
    if (boxes.slice(index + 1).some((other) => overlaps(other.box))) defects.push(`${element.textContent} overlaps`);
  }
  return [...defects, ...all(".node > b").filter((name) => name.scrollHeight > name.clientHeight + 2).map((name) => `${name.textContent} is clipped`)];
}

test("a crowded graph with long and hostile names stays legible at every width", async (t) => {
  const hostile = '"></svg><img src=x onerror=f>';
  const callers = Array.from({ length: 25 }, (_, index) => `settlement-reconciliation-worker-eu-west-${index}`);
  const Node = "mesh-02";
  t.after(() => first.request("PUT", "/v1/catalog/deregister", { Node }));
  for (const [index, name] of callers.entries()) {
    const remote = { DestinationName: index % 4 ? `remote-${index % 5}` : hostile, DestinationPeer: `peer-${index % 3}`, LocalBindPort: 9192 };
    await registerInMesh(first, name, { Node, Upstreams: [{ DestinationName: "inventory", LocalBindPort: 9191 }, remote] });
  }
  const page = await open();
  for (const path of ["services/inventory/topology", "topology"]) {
    await page.setViewportSize({ width: 1440, height: 900 });
    await page.goto(first.page(path));
    await expect(page.getByText("Not drawn:")).isVisible();
    assert.deepEqual(await page.evaluate(findLayoutDefects), [], path);
    assert.deepEqual(await findViolations(page), [], path);
  }
  await page.setViewportSize({ width: 1280, height: 900 });
  assert.deepEqual(await page.evaluate(findLayoutDefects), []);
  await expect(page.locator(".node", { hasText: hostile }).first()).isVisible();
  assert.equal(await page.locator("main img").count(), 0);
  await page.setViewportSize({ width: 360, height: 800 });
  assert.deepEqual(await findViolations(page), []);
  // A phone shows every edge of the drawing, without scrolling sideways.
  assert.equal(await page.locator(".branch:visible").count(), await page.locator(".edge").count());
  assert.ok(await page.locator(".branches").evaluate((list) => list.scrollWidth <= list.clientWidth));
  const paths = ["topology", "services/inventory/topology", "services/inventory/routing", `services/${callers[0]}/instances/${Node}/${callers[0]}`, "proxies"];
  for (const path of paths) {
    await page.goto(first.page(path));
    for (const width of [360, 1024]) {
      await page.setViewportSize({ width, height: 800 });
      assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${path} at ${width} px`);
    }
  }
  assertNoPageErrors();
});

test("the keyboard selects a service, whose paths stay highlighted in a live update", async (t) => {
  const Node = "mesh-03";
  t.after(() => first.request("PUT", "/v1/catalog/deregister", { Node }));
  const link = (/** @type {string} */ from, /** @type {string} */ DestinationName) => registerInMesh(first, from, { Node, Upstreams: [{ DestinationName, LocalBindPort: 9191 }] });
  await link("hop1", "hop2");
  await link("hop2", "hop3");
  await link("hop8", "hop9");
  const page = await open();
  await page.goto(first.page("topology?filter=hop"));
  await page.locator("#graph").getByRole("link", { name: /^hop1/ }).press("Enter");
  await expect(page.locator(".node[aria-current]:focus", { hasText: "hop1" })).isVisible();
  await link("hop3", "hop1");
  await expect(page.locator(".edge:not([data-dimmed])", { hasText: "hop3 to hop1" })).isVisible();
  await expect(page.locator(".edge[data-dimmed]", { hasText: "hop8 to hop9" })).isVisible();
  assert.deepEqual(await findViolations(page), []);
  await page.keyboard.press("Enter");
  await expect(page.getByText("Select a service to follow its paths.")).isVisible();
  assertNoPageErrors();
});

test("routing, instance and proxy pages show what needs attention", async () => {
  const page = await open();
  await page.goto(first.page("routing-config/inventory"));
  await expect(page.getByText("90%")).isVisible();
  await expect(page.getByText("This traffic fails.")).isVisible();
  await page.goto(first.page("services/storefront/instances"));
  await page.getByRole("link", { name: "storefront", exact: true }).click();
  await expect(page.getByText("127.0.0.1:9191")).isVisible();
  await expect(page.getByText("Owned by the shop team")).isVisible();
  await page.getByText("HTTP 200 …").click();
  await expect(page.getByText("all shards are up")).isVisible();
  await page.locator(".checks").getByRole("button", { name: "Copy" }).click();
  await expect(page.getByRole("button", { name: "Copied" })).isVisible();
  assert.match(await page.evaluate(() => navigator.clipboard.readText()), /^HTTP 200\s+all shards are up/);
  await page.goto(first.page("proxies?filter=storefront"));
  await expect(callTo(page, "storefront-sidecar-proxy").getByText("Unknown", { exact: true })).isVisible();
  assertNoPageErrors();
});

test("the form changes a split, and never overwrites a change unseen", async (t) => {
  t.after(() => seedMesh(first));
  const stored = () => first.request("GET", "/v1/config/service-splitter/inventory");
  const weights = async () => (await stored()).Splits.map((/** @type {{ Weight: number }} */ split) => split.Weight);
  const page = await open();
  const press = (/** @type {string} */ name) => page.getByRole("button", { name }).click();
  const review = async (/** @type {string[]} */ ...shares) => {
    for (const [index, share] of shares.entries()) await page.getByLabel(`inventory subset v${index + 1}`).fill(share);
    await press("Review changes");
  };
  await page.goto(first.page("services/inventory/routing"));
  await review("110", "10");
  await expect(page.getByText("Enter a percentage from 0 to 100.")).isVisible();
  await review("66.67", "10");
  await expect(page.getByText("The shares add up to 76.67%.")).isVisible();
  await review("66.67", "33.33");
  const RequestHeaders = { Set: { "x-canary": "1" } };
  const Splits = [{ Weight: 50, ServiceSubset: "v1" }, { Weight: 50, ServiceSubset: "v2", RequestHeaders }];
  await first.request("PUT", "/v1/config", { Kind: "service-splitter", Name: "inventory", Meta: { owner: "shop" }, Splits });
  await expect(page.getByText("The split has changed")).isVisible();
  await press("Save changes");
  await expect(page.locator("[data-concurrent]").getByText("x-canary")).isVisible();
  assert.deepEqual(await weights(), [50, 50]);
  assert.deepEqual(await findViolations(page), []);
  await press("Save changes");
  await expect(page.locator(".shares").getByText("33.33%")).isVisible();
  const saved = await stored();
  assert.deepEqual([await weights(), saved.Meta, saved.Splits[1].RequestHeaders], [[66.67, 33.33], { owner: "shop" }, RequestHeaders]);

  await first.request("DELETE", "/v1/config/service-splitter/inventory");
  await page.reload();
  await review("100", "0");
  await press("Save changes");
  await expect(page.getByRole("heading", { name: "Change the split" })).isVisible();
  assert.deepEqual(await weights(), [100]);
  assertNoPageErrors();
});

test("a narrow intention has its source and destination on one line", async () => {
  const page = await open({ width: 360 });
  await page.goto(first.page("intentions?filter=inventory"));
  const box = (/** @type {string} */ selector) => page.locator(`tbody ${selector}`).first().evaluate((cell) => cell.getBoundingClientRect().toJSON());
  const [source, destination, action] = await Promise.all(["th", '[data-label="Destination"]', ".state"].map(box));
  assert.ok(destination.top < source.bottom && source.right <= destination.left && destination.bottom <= action.top);
});

test("a card's link keeps the token, and ACLs hide the rest", async () => {
  await seedMesh(aclCluster);
  const page = await open();
  await logIn(page, aclCluster);
  await page.getByRole("navigation", { name: "Main" }).getByRole("link", { name: "Services" }).click();
  await page.getByRole("link", { name: "storefront", exact: true }).click();
  await page.getByRole("navigation", { name: "Service" }).getByRole("link", { name: "Topology" }).click();
  await page.locator("#graph").getByRole("link", { name: /^inventory/ }).click();
  await expect(page.getByRole("heading", { name: "inventory", level: 1 })).isVisible();

  const Rules = 'service_prefix "storefront" { policy = "read" }\nnode_prefix "" { policy = "read" }';
  const { ID } = await aclCluster.request("PUT", "/v1/acl/policy", { Name: "storefront", Rules });
  const { SecretID } = await aclCluster.request("PUT", "/v1/acl/token", { Policies: [{ ID }] });
  const limited = await open();
  await logIn(limited, aclCluster, { token: SecretID });
  await limited.goto(aclCluster.page("services/storefront/topology"));
  await expect(callTo(limited, "Services hidden by ACLs").locator(".note", { hasText: "needs service:read" })).isVisible();
  assert.doesNotMatch(await limited.content(), /inventory|frontend-service/);
  assert.deepEqual(await findViolations(limited), []);
  assertNoPageErrors();
});

/**
 * Runs the rates script on four calls of `web`, against a stand-in for the metrics proxy.
 * @param {number} status
 * @param {Record<string, object[]>} series The result for each metric.
 */
async function showRates(status, series) {
  const page = await open();
  await page.goto(first.page("proxies"));
  const run = async (/** @type {{ status: number, series: Record<string, object[]>, script: string }} */ { status, series, script }) => {
    for (const cluster of ["/default/api", "east/default/db", "/default/idle", "/default/absent"]) {
      document.body.appendChild(document.createElement("p")).dataset.rate = JSON.stringify(["web", "default", cluster]);
    }
    document.body.appendChild(document.createElement("p")).id = "rates";
    const authFetch = async (/** @type {string} */ path) => {
      const result = Object.entries(series).find(([name]) => path.includes(name))?.[1] ?? [];
      return new Response(status === 200 ? JSON.stringify({ data: { result } }) : "Permission denied", { status });
    };
    (await import(script)).default({ authFetch });
  };
  await page.evaluate(run, { status, series, script: "/ui/assets/mesh.js" });
  await expect(page.locator("#rates", { hasText: "Prometheus are" })).isVisible();
  return page.locator("[data-rate], #rates").allTextContents();
}

test("rates come from both proxies' series, and absent ones are not zero", async () => {
  const sample = (/** @type {object} */ labels, /** @type {number} */ rate) => ({ metric: { local_cluster: "web", ...labels }, value: [0, String(rate)] });
  const envoy = (/** @type {string} */ subset, /** @type {string} */ code) => ({
    envoy_cluster_name: subset,
    consul_destination_full_target: `${subset}.api.default.dc1.internal.domain`,
    envoy_response_code_class: code,
  });
  const texts = await showRates(200, {
    upstream_rq_xx: [sample(envoy("v1", "2"), 9), sample(envoy("v2", "5"), 1), sample(envoy("v2", "4"), 10), sample({ ...envoy("v1", "5"), consul_source_namespace: "other" }, 7)],
    upstream_cx_none_healthy: [sample({ envoy_cluster_name: "db.default.east.external.domain.consul" }, 1)],
    upstream_cx_total: [
      sample({ envoy_cluster_name: "db.default.east.external.domain.consul" }, 2.5),
      sample({ envoy_cluster_name: "idle.default.dc1.internal.domain.consul" }, 0),
    ],
  });
  assert.deepEqual(texts.slice(0, 4), ["20 req/s, 5% 5xx, 50% 4xx", "2.5 conn/s, 1 failed/s", "0 conn/s", "No data"]);
  assert.deepEqual(await showRates(403, {}), [...Array(4).fill("Unknown"), "Rates from Prometheus are unknown: 403 Permission denied"]);
  assertNoPageErrors();
});
