//! Applications, built-in proxies and client agents as real processes.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer, get } from "node:http";
import { tmpdir } from "node:os";

/** @typedef {import("./cluster.js").Cluster} Cluster */

/** Functions that stop what this module started. @type {(() => unknown)[]} */
const stops = [];

export function stopWorkloads() {
  stops.splice(0).forEach((stop) => stop());
}
process.on("exit", stopWorkloads);

/** The local port of each upstream, by `SOURCE DESTINATION`. @type {Map<string, number>} */
const upstreamPorts = new Map();

/** Calls an upstream up to twice a second, until the workloads stop. @param {string} source @param {string} destination */
export function keepCalling(source, destination) {
  const port = upstreamPorts.get(`${source} ${destination}`);
  if (!port) throw new Error(`${source} has no upstream ${destination}`);
  let isWaiting = false;
  const call = () => {
    // Overlapping calls would overload a slow machine.
    if (isWaiting) return;
    isWaiting = true;
    const request = get({ host: "127.0.0.1", port, agent: false }, (response) => response.resume());
    // The pages show the outcome.
    request.on("error", () => {}).on("close", () => (isWaiting = false));
  };
  const timer = setInterval(call, 500);
  stops.push(() => clearInterval(timer));
}

/** @param {import("node:http").RequestListener} respond */
async function listen(respond = (_, response) => response.end("ok")) {
  const server = createServer(respond).listen(0, "127.0.0.1");
  await once(server, "listening");
  return { server, port: /** @type {import("node:net").AddressInfo} */ (server.address()).port };
}

async function freePort() {
  const { server, port } = await listen();
  await once(server.close(), "close");
  return port;
}

/** Calls an upstream once, and returns the response's body. @param {string} source @param {string} destination */
export async function callOnce(source, destination) {
  const port = upstreamPorts.get(`${source} ${destination}`);
  const response = await fetch(`http://127.0.0.1:${port}`, { headers: { Connection: "close" }, signal: AbortSignal.timeout(5000) });
  return response.text();
}

/** Runs `consul`. @param {Cluster} cluster @param {string[]} words @param {"ignore" | "pipe"} [stdout] */
export function runConsul(cluster, words, stdout = "ignore") {
  const binary = process.env.CONSUL_BINARY;
  if (!binary) throw new Error("set CONSUL_BINARY, or run these tests with `cargo xtask browser`");
  const env = { ...process.env, CONSUL_HTTP_ADDR: cluster.address, CONSUL_HTTP_TOKEN: cluster.token };
  const child = spawn(binary, words, { env, stdio: ["ignore", stdout, "ignore"] });
  stops.push(() => child.kill());
  return child;
}

/** Runs `consul connect proxy`. @param {Cluster} cluster @param {string[]} flags */
const runProxy = (cluster, flags) => runConsul(cluster, ["connect", "proxy", ...flags]);

/**
 * Starts a client agent in a partition, and returns the address that its HTTP API will have.
 * @param {Cluster} server
 * @param {string} partition
 * @param {string} token The agent's own token.
 */
export async function runClientAgent(server, partition, token) {
  const { Member } = await server.request("GET", "/v1/agent/self");
  const directory = mkdtempSync(`${tmpdir()}/browser-agent-`);
  const ports = { http: await freePort(), serf_lan: await freePort(), dns: -1 };
  const config = {
    node_name: `${partition}-01`,
    datacenter: server.datacenter,
    partition,
    data_dir: `${directory}/data`,
    bind_addr: "127.0.0.1",
    retry_join: [`127.0.0.1:${Member.Port}`],
    ports,
    ui_config: { enabled: true },
    acl: { enabled: true, default_policy: "deny", tokens: { agent: token } },
  };
  writeFileSync(`${directory}/agent.json`, JSON.stringify(config));
  runConsul(server, ["agent", "-config-file", `${directory}/agent.json`]).on("exit", () => rmSync(directory, { recursive: true }));
  return `http://127.0.0.1:${ports.http}`;
}

/**
 * Starts and registers an HTTP application with its sidecar, and returns the sidecar's process.
 * @param {Cluster} cluster
 * @param {string} Name
 * @param {{ ID?: string, Namespace?: string, Meta?: object, upstreams?: { DestinationName: string, DestinationPeer?: string, DestinationNamespace?: string }[], proxy?: object, respond?: import("node:http").RequestListener }} [options]
 */
export async function runService(cluster, Name, { ID = Name, Namespace = "default", Meta = {}, upstreams = [], proxy = {}, respond } = {}) {
  const { server, port } = await listen(respond);
  stops.push(() => server.close().closeAllConnections());
  const Upstreams = [];
  for (const upstream of upstreams) Upstreams.push({ LocalBindPort: await freePort(), ...upstream });
  for (const { DestinationName, LocalBindPort } of Upstreams) upstreamPorts.set(`${Name} ${DestinationName}`, LocalBindPort);
  const Port = await freePort();
  const Checks = [
    { Name: "Sidecar listening", TCP: `127.0.0.1:${Port}`, Interval: "1s" },
    { Name: "Application", AliasService: ID },
  ];
  const Connect = { SidecarService: { Port, Checks, Proxy: { Upstreams, ...proxy } } };
  await cluster.request("PUT", "/v1/agent/service/register", { Name, ID, Namespace, Port: port, Meta, Check: { TTL: "3h", Status: "passing" }, Connect });
  return runProxy(cluster, ["-namespace", Namespace, "-sidecar-for", ID]);
}

/** Starts and registers a mesh gateway. @param {Cluster} cluster @param {string} ID */
export async function runMeshGateway(cluster, ID) {
  const Port = await freePort();
  const Check = { Name: "Gateway listening", TCP: `127.0.0.1:${Port}`, Interval: "1s" };
  await cluster.request("PUT", "/v1/agent/service/register", { Kind: "mesh-gateway", Name: "mesh-gateway", ID, Address: "127.0.0.1", Port, Check });
  runProxy(cluster, ["-gateway", "mesh", "-proxy-id", ID, "-concurrency", "1"]);
}
