//! The overview, diagnostic reports, global search, the tenancy switcher and narrow screens.

import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { test } from "node:test";

import { findViolations } from "./audit.js";
import { assertNoPageErrors, open } from "./browser.js";
import { aclCluster, first } from "./cluster.js";
import { expect } from "./expect.js";
import { PAGES } from "./pages.js";
import { logIn, row, waitForReports } from "./steps.js";
import { loadWithinBudget } from "./transfer.js";

test("Consul's bookmarks open the overview and the settings", async () => {
  const page = await open();
  await page.goto(first.page("overview/server-status"));
  await expect(row(page, "server-01").getByText("Leader")).isVisible();
  await expect(page.getByRole("region", { name: "Cluster diagnosis" }).getByText("Checked", { exact: true })).isVisible();
  await expect(row(page, "server-01").locator("[data-label=Proconsul]", { hasText: /^\d+\.\d+\./ })).isVisible();
  await expect(page.getByRole("region", { name: "Hosts" }).getByText("Left or removed: 0.")).isVisible();
  await page.goto(`${first.address}/ui/settings`);
  await page.getByRole("radio", { name: "Dark" }).check();
  await page.reload();
  await expect(page.locator("html[data-theme=dark]")).isVisible();
  assert(await page.getByRole("radio", { name: "Dark" }).isChecked());
  assertNoPageErrors();
});

test("the record of changes follows writes live, and filters by text and kind", async () => {
  const page = await open();
  await page.goto(first.page("overview"));
  await page.getByRole("link", { name: "Recent changes" }).click();
  await expect(page.getByRole("heading", { name: "Changes", exact: true })).isVisible();
  await first.request("PUT", "/v1/config", { Kind: "service-defaults", Name: "audited" });
  await first.request("DELETE", "/v1/config/service-defaults/audited");
  const changes = row(page, "service-defaults audited");
  await expect(changes.getByText("deleted")).isVisible();
  await page.getByLabel("Search object, action or token").fill("audited created");
  await expect(changes.getByText("deleted")).isHidden();
  const kinds = page.getByRole("navigation", { name: "Filter by kind" });
  await kinds.getByRole("link", { name: "config-entry" }).click();
  await expect(kinds.locator("[aria-current]", { hasText: "config-entry" })).isVisible();
  await expect(changes.getByText("created")).isVisible();
  assertNoPageErrors();
});

test("a report that cannot be refreshed is withdrawn", async () => {
  const page = await open();
  await page.goto(first.page("overview"));
  const servers = page.getByRole("region", { name: "Servers" });
  await expect(servers.getByText("1 of 1 healthy")).isVisible();
  await page.route(/report=servers/, (route) => route.abort());
  await expect(servers.getByText("Unknown. The checks could not run")).isVisible();
  await expect(servers.getByText("1 of 1 healthy")).isHidden();
  await page.unroute(/report=servers/);
  await expect(servers.getByText("1 of 1 healthy")).isVisible();
});

test("a report whose checks hang is withdrawn", async () => {
  const page = await open();
  await page.clock.install();
  await page.goto(first.page("overview"));
  const servers = page.getByRole("region", { name: "Servers" });
  await expect(servers.getByText("1 of 1 healthy")).isVisible();
  await new Promise((held) => page.route(/report=servers/, held));
  await page.clock.fastForward(11_000);
  await expect(servers.getByText("Unknown. The checks have not finished")).isVisible();
  await expect(servers.getByText("1 of 1 healthy")).isHidden();
});

test("the overview shows the servers only to a token that may read them", async () => {
  const page = await open();
  const { SecretID } = await aclCluster.request("PUT", "/v1/acl/token", { Description: "no permissions" });
  await logIn(page, aclCluster, { token: SecretID });
  await page.goto(aclCluster.page("overview"));
  await expect(page.getByRole("region", { name: "Servers" }).getByText("operator:read")).isVisible();
  await expect(page.getByRole("region", { name: "Hosts" }).getByText("Join tokens are not shown: they need acl:read.")).isVisible();
  await expect(row(page, "server-03")).isHidden();
  await page.getByRole("button", { name: "Log out" }).click();
  await expect(page.getByLabel("Token", { exact: true })).isVisible();
  await logIn(page, aclCluster);
  await page.getByRole("link", { name: "Overview" }).click();
  await expect(row(page, "server-03").getByText("OK", { exact: true })).isVisible();
  assert.ok(await page.locator("#nav").evaluate((nav) => nav.scrollHeight <= nav.clientHeight), "every link is in view");
  for (const height of [900, 640]) {
    await page.setViewportSize({ width: 1440, height });
    const button = await page.getByRole("button", { name: "Log out" }).boundingBox();
    assert.ok(button && button.y + button.height <= height, `Log out is in view at a height of ${height} px`);
  }
  assertNoPageErrors();
});

/** @param {import("./browser.js").Page} page @param {string} source @param {string} destination */
async function checkCall(page, source, destination) {
  await page.getByLabel("Source", { exact: true }).fill(source);
  await page.getByLabel("Destination", { exact: true }).fill(destination);
  await page.getByRole("button", { name: "Check the call" }).click();
  return page.getByRole("region", { name: "Result" });
}

test("a call from a service without a sidecar is reported as broken", async () => {
  await first.register("meshless", 9030);
  await first.waitFor("/v1/catalog/service/meshless", (rows) => rows.length === 1);
  const page = await open();
  await page.goto(first.page("services"));
  await page.getByRole("link", { name: "Can A call B?" }).click();
  await page.getByRole("button", { name: "Check the call" }).click();
  await expect(page.getByText("Enter the source service.")).isVisible();
  const result = await checkCall(page, "meshless", "backend-service");
  await expect(result.getByText("No. The call fails")).isVisible();
  assert.match(await result.getByRole("listitem").first().innerText(), /sidecar/);
  assertNoPageErrors();
});

test("a call from a peer is checked at its destination", async () => {
  const page = await open();
  await page.goto(first.page("call"));
  await page.getByLabel("Source cluster").selectOption("cluster-02");
  const result = await checkCall(page, "frontend-service", "meshless");
  await expect(result.getByText("No. The call fails")).isVisible();
  assert.match(await result.getByRole("listitem").first().innerText(), /not exported/);
  assertNoPageErrors();
});

test("with ACLs, calls and search results depend on the token", async () => {
  await aclCluster.request("PUT", "/v1/catalog/register", { Node: "vault-01", Address: "127.0.0.1", Service: { Service: "ledger" } });
  const page = await open();
  const [call, search] = [aclCluster.page("call?source=ledger&destination=bank"), aclCluster.page("search?filter=ledger")];
  const result = page.getByRole("region", { name: "Result" });
  await page.goto(call);
  await expect(result.getByText("not every hop was checked")).isVisible();
  assert.match(await result.innerText(), /needs service:read/);
  await page.goto(search);
  await expect(page.getByText("This page needs service:read")).isVisible();
  await expect(row(page, "ledger")).isHidden();
  await logIn(page, aclCluster);
  await page.goto(call);
  await expect(result.getByText("No. The call fails")).isVisible();
  await page.goto(search);
  await expect(row(page, "ledger")).isVisible();
  assertNoPageErrors();
});

test("the peer list shows the doctor's finding about a pending peering", async () => {
  await first.request("POST", "/v1/peering/token", { PeerName: "unused" });
  const page = await open();
  await page.goto(first.page("peers"));
  const finding = page.getByRole("region", { name: "Peering diagnosis" }).getByText("unused:", { exact: true });
  await expect(finding).isVisible();
  await first.request("DELETE", "/v1/peering/unused");
  await expect(finding).isHidden();
  assertNoPageErrors();
});

test("a failing peering is flagged in the header, and can be retried", async (context) => {
  const generate = (/** @type {object} */ options) => aclCluster.request("POST", "/v1/peering/token", { PeerName: "relayed", ...options });
  const [address] = JSON.parse(atob((await generate({})).PeeringToken)).ServerAddresses;
  /** @type {import("node:net").Socket[]} */
  const sockets = [];
  let isBlocked = false;
  const relay = createServer((client) => {
    if (isBlocked) return client.destroy();
    const server = connect(Number(address.split(":")[1]), "127.0.0.1");
    for (const socket of [client, server]) sockets.push(socket.on("error", () => {}));
    client.pipe(server).pipe(client);
  });
  const block = () => {
    isBlocked = true;
    for (const socket of sockets) socket.destroy();
  };
  context.after(() => (block(), relay.close()));
  await once(relay.listen(0, "127.0.0.1"), "listening");
  const { port } = /** @type {import("node:net").AddressInfo} */ (relay.address());
  const { PeeringToken } = await generate({ ServerExternalAddresses: [`127.0.0.1:${port}`] });
  await first.request("POST", "/v1/peering/establish", { PeerName: "relayed", PeeringToken });
  const page = await open({ width: 360 });
  await page.goto(first.page("peers"));
  await expect(row(page, "relayed").getByText("Active")).isVisible();

  block();
  await expect(page.getByRole("button", { name: "Menu 1 failing" })).isVisible();
  await expect(page.getByRole("region", { name: "Peering diagnosis" }).getByText("relayed:", { exact: true })).isVisible();
  assert.deepEqual(await findViolations(page), []);
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 360);
  await page.getByRole("button", { name: "Retry now" }).click();
  await expect(page.getByText("Still not connected")).isVisible();
  // Unblocking only now keeps the dialer's own retry from removing the button first.
  await page.route("**/v1/peering/retry/*", (route) => ((isBlocked = false), route.continue()));
  await page.getByRole("button", { name: "Retry now" }).click();
  await expect(page.getByText("Connected to the peer")).isVisible();
  await expect(row(page, "relayed").getByText("Active")).isVisible();
  await first.request("DELETE", "/v1/peering/relayed");
  assertNoPageErrors();
});

test("the global search opens a nested key", async () => {
  await first.request("PUT", "/v1/kv/deep/down/needle", "found");
  const page = await open();
  await page.goto(first.page("nodes"));
  await page.getByLabel("Find anything").fill("needle");
  await page.keyboard.press("Enter");
  await page.getByRole("link", { name: "deep/down/needle" }).click();
  await page.waitForURL("**/kv/deep/down/needle/edit");
  assertNoPageErrors();
});

test("the switcher changes the namespace, and an unknown one is not found", async () => {
  await first.request("PUT", "/v1/namespace", { Name: "switched" });
  const page = await open({ width: 360 });
  await page.goto(first.page("nodes"));
  await page.getByRole("button", { name: "Namespace default" }).click();
  await page.getByRole("link", { name: "switched" }).click();
  await expect(page.getByRole("button", { name: "Namespace switched" })).isVisible();
  await page.getByRole("button", { name: "Menu" }).click();
  await page.getByRole("link", { name: "Services", exact: true }).click();
  await page.waitForURL("**/~switched/dc1/services");
  const response = await page.goto(`${first.address}/ui/_nosuch/dc1/services`);
  assert.equal(response?.status(), 404);
  await first.request("DELETE", "/v1/namespace/switched");
  assertNoPageErrors();
});

test("the heaviest pages load within the size budget, also with a token", async () => {
  const page = await open();
  for (const path of [PAGES.overview, PAGES.peer, PAGES["service-topology"], PAGES["config-entry"], PAGES.intentions]) await loadWithinBudget(page, first.page(path));
  // With a token the page is fetched twice, because a navigation cannot send the header.
  await logIn(page, aclCluster);
  for (const path of [PAGES.overview, PAGES["config-new"]]) await loadWithinBudget(page, aclCluster.page(path), "holder");
});

test("no page is wider than 360 px", async () => {
  const Tags = [`traefik.http.routers.shop.rule=Host(\`${"shop.".repeat(20)}example.com\`)`];
  await first.request("PUT", "/v1/agent/service/register", { Name: "long-tag", Port: 9031, Tags });
  await first.waitFor("/v1/catalog/service/long-tag", (rows) => rows.length === 1);
  const page = await open({ width: 360 });
  const tooWide = [];
  for (const path of [...Object.values(PAGES), "services/long-tag"]) {
    await page.goto(first.page(path));
    await waitForReports(page);
    const width = await page.evaluate(() => document.documentElement.scrollWidth);
    if (width > 360) tooWide.push(`${path}: ${width} px`);
  }
  assert.deepEqual(tooWide, []);
});
