//! The topology and the trace, with real calls within a cluster and across a peering.

import assert from "node:assert/strict";
import { test } from "node:test";

import { findViolations } from "./audit.js";
import { assertNoPageErrors, open } from "./browser.js";
import { checkChart } from "./chart.js";
import { first, second } from "./cluster.js";
import { expect } from "./expect.js";
import { row } from "./steps.js";
import { keepCalling, runService, stopWorkloads } from "./workload.js";

/** @param {string} Kind @param {object} fields */
const configure = (Kind, fields) => first.request("PUT", "/v1/config", { Kind, Name: "quotes", ...fields });

test("both clusters' topologies follow the peer's decision and the real calls", async (t) => {
  t.after(stopWorkloads);
  const decide = (/** @type {string} */ Action) => configure("service-intentions", { Sources: [{ Name: "broker", Peer: second.name, Action }, { Name: "ticker", Action: "allow" }] });
  await configure("service-defaults", { Protocol: "http" });
  await configure("exported-services", { Name: "default", Services: [{ Name: "quotes", Consumers: [{ Peer: second.name }] }] });
  await decide("deny");
  let probes = 0;
  await runService(first, "quotes", {
    respond(request, response) {
      if (request.url === "/probe?a=b") probes += 1;
      response.statusCode = request.url === "/" ? 200 : 500;
      setTimeout(() => response.end("ok"), 50);
    },
  });
  await runService(first, "ticker", { upstreams: [{ DestinationName: "quotes" }] });
  await runService(second, "broker", { upstreams: [{ DestinationName: "quotes", DestinationPeer: first.name }] });
  const exporter = await open({ dark: true });
  const importer = await open({ width: 360 });
  await exporter.goto(first.page("topology?filter=quotes"));
  await importer.goto(second.page("topology?filter=quotes"));
  const edges = [importer.locator(".branch"), ...["broker", "ticker"].map((name) => exporter.locator(`.edge[data-from$="-${name}"]`))];
  const allShow = async (/** @type {string} */ state, /** @type {RegExp} */ hasText) => {
    for (const edge of edges) await expect(edge.and(edge.page().locator(`[data-state="${state}"]`, { hasText }))).isVisible();
  };
  await expect(importer.locator('.branch[data-state="Warning"]', { hasText: "Denied" })).isVisible();
  await decide("allow");
  await allShow("OK", /No recent calls/);
  assert.equal(await exporter.locator(".edge .pill").count(), 0);

  // Only the form sends a request to the application, and a link does not.
  const trace = await open();
  await trace.goto(first.page("call?source=ticker&destination=quotes&path=/probe%3Fa=b"));
  await expect(trace.locator(".checked")).isVisible();
  assert.equal(probes, 0);
  await trace.getByLabel("Path of a test request").fill("/probe?a=b");
  await trace.getByRole("button", { name: "Send GET request" }).click();
  await expect(trace.locator(".findings").getByText(/\b500\b/).first()).isVisible();
  assert.ok(probes > 0);
  await trace.close();

  keepCalling("ticker", "quotes");
  keepCalling("broker", "quotes");
  await expect(importer.locator(".branch", { hasText: /req\/s · [\d.]+ m?s/ })).isVisible();
  await allShow("OK", /req\/s/);
  await configure("service-defaults", { Protocol: "http", LocalRequestTimeoutMs: 5 });
  await allShow("Broken", /Calls fail.*% fail/);
  for (const page of [importer, exporter]) {
    await expect(page.locator(".calls").getByText("request timeout").first()).isVisible();
    assert.deepEqual(await findViolations(page), []);
  }
  const pages = await open();
  await pages.goto(first.page("services"));
  await expect(row(pages, "quotes").getByText(/^Calls from .* fail$/)).isVisible();
  await pages.goto(first.page("services/quotes"));
  await expect(pages.locator("#traffic tr", { hasText: "ticker" }).getByRole("img", { name: /^Rate in the last \d minutes: peak [^,]*$/ })).isVisible();
  assert.deepEqual(await findViolations(pages), []);
  await pages.locator("#traffic tr", { hasText: "ticker" }).getByRole("link", { name: /^Rate in the last/ }).click();
  await checkChart(pages, "service-resolver quotes created", () => configure("service-resolver", { ConnectTimeout: "7s" }));
  await configure("service-defaults", { Protocol: "http" });
  await allShow("OK", /req\/s/);

  const endedCall = pages.getByRole("group", { name: "Effect on calls" }).getByText(/broker → .*quotes: .* req\/s\)$/);
  await pages.goto(second.page(`peers?delete=${first.name}`));
  await expect(endedCall).isVisible();
  await pages.goto(first.page(`peers/${second.name}`));
  await pages.getByText("Suspend", { exact: true }).click();
  await expect(endedCall).isVisible();
  await pages.goto(first.page(`peers/${second.name}/export`));
  await pages.getByRole("checkbox", { name: "quotes", exact: true }).uncheck();
  await pages.getByRole("button", { name: "Export services" }).click();
  await expect(endedCall).isVisible();
  assert.equal((await first.request("GET", "/v1/config/exported-services/default")).Services.length, 1);
  assertNoPageErrors();
});
