//! Applications and built-in proxies as real processes.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";

/** @typedef {import("./cluster.js").Cluster} Cluster */

/** Functions that stop what this module started. @type {(() => unknown)[]} */
const stops = [];

export function stopWorkloads() {
  stops.splice(0).forEach((stop) => stop());
}
process.on("exit", stopWorkloads);

async function listen() {
  const server = createServer((_, response) => response.end("ok")).listen(0, "127.0.0.1");
  await once(server, "listening");
  return { server, port: /** @type {import("node:net").AddressInfo} */ (server.address()).port };
}

async function freePort() {
  const { server, port } = await listen();
  await once(server.close(), "close");
  return port;
}

/** Runs `consul connect proxy`. @param {Cluster} cluster @param {string[]} flags */
function runProxy(cluster, flags) {
  const binary = process.env.CONSUL_BINARY;
  if (!binary) throw new Error("set CONSUL_BINARY, or run these tests with `cargo xtask browser`");
  const env = { ...process.env, CONSUL_HTTP_ADDR: cluster.address, CONSUL_HTTP_TOKEN: cluster.token };
  const proxy = spawn(binary, ["connect", "proxy", ...flags], { env, stdio: "ignore" });
  stops.push(() => proxy.kill());
  return proxy;
}

/**
 * Starts and registers an HTTP application with its sidecar, and returns the sidecar's process.
 * @param {Cluster} cluster
 * @param {string} Name
 * @param {{ ID?: string, Meta?: object, upstreams?: object[], proxy?: object }} [options]
 */
export async function runService(cluster, Name, { ID = Name, Meta = {}, upstreams = [], proxy = {} } = {}) {
  const { server, port } = await listen();
  stops.push(() => server.close().closeAllConnections());
  const Upstreams = [];
  for (const upstream of upstreams) Upstreams.push({ LocalBindPort: await freePort(), ...upstream });
  const Port = await freePort();
  const Checks = [
    { Name: "Sidecar listening", TCP: `127.0.0.1:${Port}`, Interval: "1s" },
    { Name: "Application", AliasService: ID },
  ];
  const Connect = { SidecarService: { Port, Checks, Proxy: { Upstreams, ...proxy } } };
  await cluster.request("PUT", "/v1/agent/service/register", { Name, ID, Port: port, Meta, Check: { TTL: "3h", Status: "passing" }, Connect });
  return runProxy(cluster, ["-sidecar-for", ID]);
}

/** Starts and registers a mesh gateway. @param {Cluster} cluster @param {string} ID */
export async function runMeshGateway(cluster, ID) {
  const Port = await freePort();
  const Check = { Name: "Gateway listening", TCP: `127.0.0.1:${Port}`, Interval: "1s" };
  await cluster.request("PUT", "/v1/agent/service/register", { Kind: "mesh-gateway", Name: "mesh-gateway", ID, Address: "127.0.0.1", Port, Check });
  runProxy(cluster, ["-gateway", "mesh", "-proxy-id", ID, "-concurrency", "1"]);
}
