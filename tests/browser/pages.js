//! The paths of all pages and dialogs, and the sample data that they display.

import { generateKeyPairSync } from "node:crypto";

import { first, aclCluster, second } from "./cluster.js";

/** Paths relative to the first cluster's datacenter, by screenshot name. */
export const PAGES = {
  overview: "overview",
  changes: "changes",
  call: "call",
  "call-result": "call?source=backend-service&destination=frontend-service&destination-peer=cluster-02",
  search: "search?filter=e",
  settings: "settings",
  peers: "peers",
  peer: "peers/cluster-02",
  "peer-imported": "peers/cluster-02/imported-services",
  "peer-exported": "peers/cluster-02/exported-services",
  "peer-addresses": "peers/cluster-02/addresses",
  "peer-terms": "peers/cluster-02/terms",
  export: "peers/cluster-02/export",
  services: "services",
  "services-none": "services?filter=nothing-like-this",
  service: "services/backend-service",
  "service-topology": "services/storefront/topology",
  "service-routing": "services/inventory/routing",
  instance: "services/storefront/instances/mesh-01/storefront",
  topology: "topology",
  proxies: "proxies",
  nodes: "nodes",
  node: "nodes/server-01",
  intentions: "intentions",
  keys: "kv/",
  folder: "kv/app/",
  key: "kv/greeting/edit",
  "key-new": "kv/create",
  sessions: "sessions",
  config: "config",
  "config-entry": "config/exported-services/default",
  "config-new": "config/create?kind=service-router",
  "dialog-delete-folder": "kv/app/?delete=1",
  "dialog-delete-entry": "config/exported-services/default?delete=default",
  "acls-disabled": "acls/tokens",
  "service-absent": "services/no-such-service",
  nowhere: "no-such-page",
  "dialog-generate": "peers?add=generate",
  "dialog-establish": "peers?add=establish",
  "dialog-delete-peer": "peers?delete=cluster-02",
  "dialog-delete-key": "kv/greeting/edit?delete=greeting",
};

/** URL of an imported service, in which the peer precedes the datacenter. */
export const IMPORTED = `${first.address}/ui/:cluster-02/dc1/services/frontend-service`;

/** Creates ACL objects in the third cluster and returns the paths of their pages. */
export async function seedAcls() {
  const Rules = 'key_prefix "shop/" {\n  policy = "write"\n}\nservice_prefix "" {\n  policy = "read"\n}\n';
  const policy = await aclCluster.request("PUT", "/v1/acl/policy", { Name: "shop", Description: "The shop and its keys", Rules });
  const Policies = [{ ID: policy.ID }];
  const role = await aclCluster.request("PUT", "/v1/acl/role", { Name: "operators", Description: "On-call operators", Policies });
  const token = await aclCluster.request("PUT", "/v1/acl/token", {
    Description: "deploys the shop",
    Policies,
    Roles: [{ ID: role.ID }],
    ServiceIdentities: [{ ServiceName: "shop" }],
    ExpirationTTL: "24h",
  });
  const { publicKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
  const Config = { BoundIssuer: "pipelines", JWTValidationPubKeys: [publicKey.export({ type: "spki", format: "pem" })] };
  await aclCluster.request("PUT", "/v1/acl/auth-method", { Name: "pipelines", Type: "jwt", MaxTokenTTL: "1h", Config });
  await aclCluster.request("PUT", "/v1/acl/binding-rule", { AuthMethod: "pipelines", BindType: "role", BindName: "operators" });
  return {
    "overview-acls": "overview",
    tokens: "acls/tokens",
    token: `acls/tokens/${token.AccessorID}`,
    "token-new": "acls/tokens/create",
    policies: "acls/policies",
    policy: `acls/policies/${policy.ID}`,
    "policy-new": "acls/policies/create",
    roles: "acls/roles",
    role: `acls/roles/${role.ID}`,
    "role-new": "acls/roles/create",
    "auth-methods": "acls/auth-methods",
    "auth-method": "acls/auth-methods/pipelines",
    "dialog-clone-token": `acls/tokens/${token.AccessorID}?clone=1`,
    "dialog-delete-token": `acls/tokens?delete=${token.AccessorID}`,
  };
}

/** Adds tags, a gateway, L7 permissions and a lock to the first cluster, and returns the paths of their pages. */
export async function seedDetails() {
  const put = (/** @type {string} */ path, /** @type {unknown} */ body) => first.request("PUT", `/v1/${path}`, body);
  const Meta = { version: "2.4.1", "external-source": "kubernetes" };
  await put("agent/service/register", { Name: "orders", Port: 9007, Tags: ["primary", "v2"], Meta, Check: { TTL: "1h", Status: "critical" } });
  await put("catalog/register", { Node: "mesh-01", Address: "127.0.0.1", NodeMeta: { zone: "eu-west-1a" }, Service: { Service: "egress", Kind: "terminating-gateway", Port: 8443 } });
  await put("config", { Kind: "terminating-gateway", Name: "egress", Services: [{ Name: "billing" }] });
  const Permissions = [{ Action: "deny", HTTP: { PathPrefix: "/admin" } }, { Action: "allow", HTTP: { PathPrefix: "/", Methods: ["GET", "POST"] } }];
  await put("config", { Kind: "service-defaults", Name: "orders", Protocol: "http" });
  await put("config", { Kind: "service-intentions", Name: "orders", Sources: [{ Name: "billing", Permissions }, { Name: "*", Action: "deny" }] });
  const { ID } = await put("session/create", { Name: "scheduler", TTL: "1h" });
  await put(`kv/app/leader?acquire=${ID}`, { node: "server-01" });
  return {
    "service-tags": "services/orders",
    "service-gateway": "services/egress/services",
    "instance-plain": "services/orders/instances/server-01/orders",
    "instance-proxy": "services/storefront-sidecar-proxy/instances/mesh-01/storefront-sidecar-proxy",
    "node-external": "nodes/mesh-01",
    "intention-l7": "intentions?source=billing&destination=orders",
    "key-locked": "kv/app/leader/edit",
    "dialog-end-session": `sessions?end-session=${ID}`,
  };
}

/** Pages of the third cluster to visit without a token. */
export const WITHOUT_TOKEN = { login: "login", "overview-unseen": "overview", "services-unseen": "services", "peers-unseen": "peers", "key-refused": "kv/app/edit" };

/** Peers the two clusters through the API and adds services, intentions and keys. */
export async function seedClusters() {
  const { PeeringToken } = await first.request("POST", "/v1/peering/token", { PeerName: second.name });
  await second.request("POST", "/v1/peering/establish", { PeerName: first.name, PeeringToken });
  await first.register("backend-service", 9001);
  await first.register("billing", 9005);
  await first.report("billing", "warn");
  await second.register("frontend-service", 9002);
  await exportTo(first, second, ["backend-service"]);
  await exportTo(second, first, ["frontend-service"]);
  const Sources = [{ Name: "frontend-service", Peer: second.name, Action: "allow", Description: "The shop shows stock" }];
  await first.request("PUT", "/v1/config", { Kind: "service-intentions", Name: "backend-service", Sources });
  await seedMesh(first);
  await first.request("PUT", "/v1/kv/greeting", "hello");
  await first.request("PUT", "/v1/kv/app/mode", "fast");
  const arrived = (/** @type {any[]} */ rows) => rows.length === 1;
  await first.waitFor("/v1/health/service/frontend-service?peer=cluster-02", arrived);
  await second.waitFor("/v1/health/service/backend-service?peer=cluster-01", arrived);
}

/**
 * Registers an instance and its sidecar in the catalog. No proxy runs.
 * @param {import("./cluster.js").Cluster} cluster
 * @param {string} name
 * @param {{ Upstreams?: object[], Status?: string, Node?: string }} [sidecar]
 */
export async function registerInMesh(cluster, name, { Upstreams = [], Status = "passing", Node = "mesh-01" } = {}) {
  const node = { Node, Address: "127.0.0.1" };
  const Meta = { version: "1" };
  const Check = { Name: name, ServiceID: name, Status: "passing", Notes: "Owned by the shop team", Output: "HTTP 200\nall shards are up" };
  await cluster.request("PUT", "/v1/catalog/register", { ...node, Service: { ID: name, Service: name, Port: 9100, Meta }, Check });
  const ID = `${name}-sidecar-proxy`;
  const Proxy = { DestinationServiceName: name, DestinationServiceID: name, Upstreams };
  const Service = { ID, Service: ID, Kind: "connect-proxy", Port: 9101, Meta, Proxy };
  await cluster.request("PUT", "/v1/catalog/register", { ...node, Service, Check: { Name: ID, ServiceID: ID, Status } });
}

/** Adds `storefront`, which calls a peer's service and `inventory`, whose traffic is split. @param {import("./cluster.js").Cluster} cluster */
export async function seedMesh(cluster) {
  const Upstreams = [
    { DestinationName: "inventory", LocalBindPort: 9191 },
    { DestinationName: "frontend-service", DestinationPeer: second.name, LocalBindPort: 9192 },
  ];
  await registerInMesh(cluster, "storefront", { Upstreams });
  await registerInMesh(cluster, "inventory");
  const Subsets = { v1: { Filter: 'Service.Meta.version == "1"' }, v2: { Filter: 'Service.Meta.version == "2"' } };
  for (const entry of [
    { Kind: "service-defaults", Protocol: "http" },
    { Kind: "service-resolver", Subsets },
    { Kind: "service-splitter", Splits: [{ Weight: 90, ServiceSubset: "v1" }, { Weight: 10, ServiceSubset: "v2" }] },
    { Kind: "service-intentions", Sources: [{ Name: "storefront", Action: "allow" }] },
  ]) {
    await cluster.request("PUT", "/v1/config", { Name: "inventory", ...entry });
  }
}

/** Exports exactly these services. @param {import("./cluster.js").Cluster} from @param {import("./cluster.js").Cluster} to @param {string[]} names */
export async function exportTo(from, to, names) {
  const Services = names.map((Name) => ({ Name, Consumers: [{ Peer: to.name }] }));
  await from.request("PUT", "/v1/config", { Kind: "exported-services", Name: "default", Services });
}
