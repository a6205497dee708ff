//! Topology, routing, instance and proxy pages.

import assert from "node:assert/strict";
import { test } from "node:test";

import { assertNoPageErrors, open } from "./browser.js";
import { aclCluster, first } from "./cluster.js";
import { expect } from "./expect.js";
import { registerInMesh, seedMesh } from "./pages.js";
import { logIn } from "./steps.js";

/** @param {import("./browser.js").Page} page @param {string} destination */
const callTo = (page, destination) => page.getByRole("row").filter({ has: page.getByRole("rowheader", { name: destination }) });

test("the topology follows an intention and a sidecar's health live", async () => {
  await seedMesh(first);
  const page = await open();
  await page.goto(first.page("services/storefront"));
  await page.getByRole("navigation", { name: "Service" }).getByRole("link", { name: "Topology" }).click();
  await expect(callTo(page, "inventory").getByText("The subset v2 has no healthy instance.")).isVisible();
  await expect(page.getByText("No request or error rates.")).isVisible();
  const Sources = [{ Name: "storefront", Action: "deny" }];
  await first.request("PUT", "/v1/config", { Kind: "service-intentions", Name: "inventory", Sources });
  await expect(callTo(page, "inventory").getByText("An intention denies the call.")).isVisible();
  await expect(page.locator("#graph").getByRole("link", { name: /^inventory.*Broken/ })).isVisible();
  await seedMesh(first);
  await registerInMesh(first, "inventory", { Status: "critical" });
  await expect(callTo(page, "inventory").getByText("No instance of inventory is healthy.")).isVisible();
  await seedMesh(first);
  await expect(callTo(page, "inventory").getByText("1 of 1 healthy")).isVisible();
  assertNoPageErrors();
});

test("pages fit 360 px, and graphs do so without shrinking their text", async () => {
  const page = await open({ width: 360, height: 800 });
  for (const path of ["services/storefront/topology", "topology"]) {
    await page.goto(first.page(path));
    const widths = await page.locator(".graph svg:visible rect").evaluateAll((cards) => cards.map((card) => card.getBoundingClientRect().width));
    assert.ok(widths.length > 1 && widths.every((width) => width >= 195), `${path}: ${widths}`);
    assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), path);
  }
  for (const path of ["services/inventory/routing", "services/storefront/instances/mesh-01/storefront", "proxies"]) {
    await page.goto(first.page(path));
    assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), path);
  }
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
  await page.goto(first.page("proxies?filter=storefront"));
  await expect(callTo(page, "storefront-sidecar-proxy").getByText("Unknown", { exact: true })).isVisible();
  assertNoPageErrors();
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
  await logIn(limited, aclCluster, { token: SecretID, persist: true });
  await limited.goto(aclCluster.page("services/storefront/topology"));
  await expect(callTo(limited, "inventory").getByText("needs service:read on inventory")).isVisible();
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
  await expect(page.locator("#rates", { hasText: "Rates are" })).isVisible();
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
    upstream_rq_xx: [sample(envoy("v1", "2"), 9), sample(envoy("v2", "5"), 1), sample({ ...envoy("v1", "5"), consul_source_namespace: "other" }, 7)],
    upstream_cx_total: [
      sample({ envoy_cluster_name: "db.default.east.external.domain.consul" }, 2.5),
      sample({ envoy_cluster_name: "idle.default.dc1.internal.domain.consul" }, 0),
    ],
  });
  assert.deepEqual(texts.slice(0, 4), ["10 req/s, 10% errors", "2.5 conn/s", "0 conn/s", "No data"]);
  assert.deepEqual(await showRates(403, {}), [...Array(4).fill("Unknown"), "Rates are unknown: 403 Permission denied"]);
  assertNoPageErrors();
});
