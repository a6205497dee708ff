//! A running shop in three peered clusters, with working calls and a failing one.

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
  for (const name of ["checkout", "inventory"]) await write(first, "service-defaults", name, { Protocol: "http" });
  await write(first, "service-intentions", "checkout", { Sources: [allow("eu-west", "storefront")] });
  await exportServices(first, { checkout: ["eu-west"] });
  await runMeshGateway(first, "mesh-gateway");
  await runService(first, "checkout", { upstreams: [upstream("", "inventory"), upstream("us-east", "payments")] });
  await runService(first, "inventory");
  await runService(first, "web", { upstreams: [upstream("", "checkout")] });

  await runService(aclCluster, "payments");
  await write(aclCluster, "service-intentions", "payments", { Sources: [allow("dc1", "checkout")] });
  await exportServices(aclCluster, { payments: ["dc1"] });
  await aclCluster.report("payments", "fail");

  await runService(second, "storefront", { upstreams: [upstream("dc1", "checkout")] });
  await second.waitFor("/v1/health/connect/checkout?peer=dc1&passing", (endpoints) => endpoints.length > 0);
  const calls = { web: ["checkout"], storefront: ["checkout"], checkout: ["inventory", "payments"] };
  for (const [source, destinations] of Object.entries(calls)) destinations.forEach((destination) => keepCalling(source, destination));
}
