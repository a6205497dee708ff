//! A running shop in three peered clusters, with calls in every state.

import { aclCluster, first, second } from "./cluster.js";
import { keepCalling, runMeshGateway, runService } from "./workload.js";

/** @typedef {import("./cluster.js").Cluster} Cluster */

/** @param {Cluster} cluster @param {string} Kind @param {string} Name @param {object} fields */
const write = (cluster, Kind, Name, fields) => cluster.request("PUT", "/v1/config", { Kind, Name, ...fields });

/** @param {Cluster} cluster @param {Record<string, string[]>} consumers The peers of each service. */
function exportServices(cluster, consumers) {
  const Services = Object.entries(consumers).map(([Name, peers]) => ({ Name, Consumers: peers.map((Peer) => ({ Peer })) }));
  return write(cluster, "exported-services", "default", { Services });
}

/** @param {string} Peer @param {string} Name */
const allow = (Peer, Name) => ({ Peer, Name, Action: "allow" });

/** @param {string} DestinationPeer @param {string} DestinationName */
const upstream = (DestinationPeer, DestinationName) => ({ DestinationPeer, DestinationName });

/** Peers the first cluster with `eu-west` and `us-east`, and starts the services of all three. */
export async function runShop() {
  await aclCluster.request("PUT", "/v1/agent/token/agent", { Token: aclCluster.token });
  for (const [PeerName, cluster] of Object.entries({ "eu-west": second, "us-east": aclCluster })) {
    const { PeeringToken } = await first.request("POST", "/v1/peering/token", { PeerName });
    await cluster.request("POST", "/v1/peering/establish", { PeerName: "dc1", PeeringToken });
  }

  await write(first, "proxy-defaults", "global", { MeshGateway: { Mode: "local" } });
  for (const name of ["catalog", "checkout"]) await write(first, "service-defaults", name, { Protocol: "http" });
  await write(first, "service-resolver", "inventory", { Failover: { "*": { Targets: [{ Peer: "us-east" }] } } });
  const readOnly = [{ Action: "allow", HTTP: { Methods: ["GET"] } }];
  for (const [name, Sources] of Object.entries({
    catalog: [allow("eu-west", "storefront"), { Peer: "us-east", Name: "mobile-api", Permissions: readOnly }],
    checkout: [allow("eu-west", "storefront"), allow("us-east", "mobile-api")],
    inventory: [allow("eu-west", "warehouse")],
    payments: [{ Peer: "us-east", Name: "reports", Action: "deny" }],
  })) {
    await write(first, "service-intentions", name, { Sources });
  }
  const both = ["eu-west", "us-east"];
  await exportServices(first, { catalog: both, checkout: both, inventory: ["eu-west"], payments: ["us-east"] });
  await runMeshGateway(first, "mesh-gateway-1");
  await runMeshGateway(first, "mesh-gateway-2");
  await runService(first, "catalog", { upstreams: [upstream("eu-west", "search")] });
  await runService(first, "checkout", { upstreams: [upstream("", "inventory"), upstream("", "payments"), upstream("eu-west", "shipping")] });
  await runService(first, "payments", { upstreams: [upstream("us-east", "fraud-check")] });
  for (const ID of ["inventory-1", "inventory-2"]) await runService(first, "inventory", { ID });
  await first.report("inventory-2", "fail");

  for (const [cluster, callers] of /** @type {const} */ ([
    [second, { search: "catalog", shipping: "checkout" }],
    [aclCluster, { "fraud-check": "payments", inventory: "checkout" }],
  ])) {
    for (const [name, caller] of Object.entries(callers)) {
      await runService(cluster, name);
      await write(cluster, "service-intentions", name, { Sources: [allow("dc1", caller)] });
    }
    await exportServices(cluster, Object.fromEntries(Object.keys(callers).map((name) => [name, ["dc1"]])));
  }
  await aclCluster.report("fraud-check", "fail");

  await runService(first, "web", { upstreams: [upstream("", "catalog"), upstream("", "checkout")] });
  await runService(second, "storefront", { upstreams: [upstream("dc1", "catalog"), upstream("dc1", "checkout")] });
  await second.waitFor("/v1/health/connect/checkout?peer=dc1&passing", (endpoints) => endpoints.length > 0);
  const calls = { web: ["catalog", "checkout"], storefront: ["catalog", "checkout"], catalog: ["search"], checkout: ["inventory", "payments"], payments: ["fraud-check"] };
  for (const [source, destinations] of Object.entries(calls)) destinations.forEach((destination) => keepCalling(source, destination));
}
