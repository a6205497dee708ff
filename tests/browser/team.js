//! A team follows the peering tutorials on an agent of its partition, with only its administrator's
//! token. The default partition and namespace hold decoys with the same names.

import assert from "node:assert/strict";
import { text } from "node:stream/consumers";
import { after, before, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";

import { assertNoPageErrors, close, open } from "./browser.js";
import { Cluster, TIMEOUT_MS, aclCluster as operator, second as partner } from "./cluster.js";
import { expect } from "./expect.js";
import { authorizeCaller, deletePeering, establishPeering, exportService, generateToken, logIn, openPeer, openPeers, row } from "./steps.js";
import { callOnce, runClientAgent, runConsul, runService, stopWorkloads } from "./workload.js";

const POLL_INTERVAL_MS = 100;

/** The team's agent, with the administrator's token. @type {Cluster} */
let team;

/** Repeats an action until it succeeds. @template T @param {() => Promise<T>} action */
async function eventually(action) {
  for (const deadline = Date.now() + TIMEOUT_MS; Date.now() < deadline; ) {
    try {
      return await action();
    } catch {
      await pause(POLL_INTERVAL_MS);
    }
  }
  return action();
}

function readDecoys() {
  const paths = ["peerings", "config/exported-services", "config/service-intentions?ns=*", "config/service-intentions?partition=finance"];
  return Promise.all(paths.map((path) => operator.request("GET", `/v1/${path}`)));
}

before(async () => {
  await eventually(() => operator.request("PUT", "/v1/partition", { Name: "finance" }));
  const { stdout } = runConsul(operator, ["partition", "bootstrap", "-format=json", "finance"], "pipe");
  assert(stdout);
  const { SecretID } = JSON.parse(await text(stdout));
  team = new Cluster("east", operator.datacenter, await runClientAgent(operator, "finance", SecretID), SecretID);
  await eventually(() => team.request("PUT", "/v1/namespace", { Name: "billing" }));
  await eventually(() => team.request("GET", "/v1/catalog/services?ns=billing"));
  await runService(team, "api", { Namespace: "billing", respond: (_, response) => response.end("billing") });
  await partner.request("PUT", "/v1/namespace", { Name: "shop" });
  await runService(partner, "web", { Namespace: "shop", upstreams: [{ DestinationName: "api", DestinationNamespace: "billing", DestinationPeer: "east" }] });

  await operator.request("PUT", "/v1/namespace", { Name: "billing" });
  await runService(team, "api", { respond: (_, response) => response.end("decoy") });
  await runService(operator, "api", { Namespace: "billing", respond: (_, response) => response.end("decoy") });
  await operator.request("POST", "/v1/peering/token", { PeerName: "west", Export: ["billing/api"], Allow: ["decoy"] });
  await team.waitFor("/v1/health/connect/api?ns=billing&passing", (instances) => instances.length > 0);
});

after(close);
after(stopWorkloads);

test("a team peers, exports, authorizes a call and deletes the peering in its partition", async () => {
  const decoys = await readDecoys();
  const page = await open();
  const partnerPage = await open();
  await logIn(page, team);
  await page.waitForURL("**/ui/_finance/dc3/services");
  await establishPeering(partnerPage, partner, "east", await generateToken(page, team, "west"));
  await expect(row(page, "west").getByText("Active")).isVisible();

  await exportService(page, team, "west", "billing/api");
  await partnerPage.getByRole("link", { name: "billing/api", exact: true }).first().click();
  await expect(partnerPage.getByRole("link", { name: "finance-01" }).first()).isVisible();
  await assert.rejects(callOnce("web", "api"));
  await authorizeCaller(page, team, "west", "shop/web");
  await expect(row(page, "shop/web").getByRole("link", { name: "billing/api" })).isVisible();
  assert.equal(await page.getByText("decoy").count(), 0);
  assert.equal(await eventually(() => callOnce("web", "api")), "billing");
  await openPeer(page, team, "west");
  await expect(row(page, "billing/api").getByText("shop/web", { exact: true }).first()).isVisible();

  await deletePeering(page, team, "west");
  await openPeers(partnerPage, partner);
  await expect(row(partnerPage, "east").getByText("Terminated")).isVisible();
  assert.deepEqual(await readDecoys(), decoys);
  assertNoPageErrors();
});

test("on the team's agent, a page of the default partition deletes only the peering that it shows", async () => {
  for (const cluster of [operator, team]) await cluster.request("POST", "/v1/peering/token", { PeerName: "north" });
  const page = await open();
  await logIn(page, team, { token: operator.token });
  await page.goto(team.page("peers?delete=north"));
  await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
  await operator.waitFor("/v1/peerings", (peerings) => peerings.every((/** @type {any} */ it) => it.Name !== "north"));
  assert.equal((await team.request("GET", "/v1/peering/north")).State, "PENDING");
  assertNoPageErrors();
});
