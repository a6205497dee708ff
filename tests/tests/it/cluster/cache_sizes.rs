//! The size of every cache after names have come and gone, as pods do.
//!
//! The test ends before the idle times have passed. Entries that are dropped with their owner must
//! follow [`LIVE`]; the others may still follow [`ROUNDS`], and their crates test their expiry.

use std::collections::{BTreeMap, VecDeque};
use std::fs;
use std::time::Duration;

use product_tests::agent::{Agent, Role};
use product_tests::cluster::{Datacenter, FAST_TIMERS};
use product_tests::peers::exported_services_entry;
use product_tests::scratch::Scratch;
use product_tests::{dns, http, poll, ports, project};
use serde_json::{Value, json};

use crate::consul_binary;

const ROOT: &str = "5ec2e700-0000-4000-8000-00000000000a";
const ROUNDS: u64 = 200;
/// Number of objects of each kind that exist at a time.
const LIVE: u64 = 10;
const ROUNDS_PER_LEAF: u64 = 10;
const ROUNDS_PER_PEERING: u64 = 20;
/// Maximum wait for the sweeps. It is shorter than the idle time, which would hide an entry that
/// outlives its owner.
const SWEEP_TIMEOUT: Duration = Duration::from_secs(40);
/// Maximum total of `cache.bytes` on one agent.
const MAX_BYTES: u64 = 16 << 20;

/// Every cache, with its maximum number of entries on a server and on a client agent. `None` means
/// that the role has no such cache.
const CACHES: &[(&str, Option<u64>, Option<u64>)] = &[
    ("agent_results", None, Some(3 * ROUNDS)),
    ("agent_tokens", None, Some(ROUNDS + 5)),
    ("cached_queries", Some(0), Some(ROUNDS + 50)),
    ("call_histories", Some(0), None),
    ("change_feed", Some(10 * LIVE + 20), None),
    ("changes", Some(3_000), None),
    ("config_history", Some(16_384), None),
    ("deleted_peerings", Some(ROUNDS / ROUNDS_PER_PEERING), None),
    ("departed_members", Some(0), Some(0)),
    ("encodings", Some(2 * ROUNDS + 50), Some(ROUNDS + 50)),
    ("envoy_listeners", Some(0), Some(0)),
    ("former_groups", Some(0), None),
    ("free_virtual_ips", Some(3 * LIVE + 10), None),
    ("histories", Some(6 * ROUNDS + 50), None),
    ("identities", Some(LIVE + 5), None),
    ("key_confirmations", Some(2), None),
    ("leaf_certificates", Some(0), Some(ROUNDS / ROUNDS_PER_LEAF)),
    ("lock_delays", Some(ROUNDS), None),
    ("peer_replies", Some(0), None),
    ("peer_streams", Some(1), None),
    ("peering_history", Some(2 * ROUNDS / ROUNDS_PER_PEERING + 20), None),
    ("provider_keys", Some(0), None),
    ("proxy_feeds", Some(0), Some(0)),
    ("proxy_records", Some(0), Some(0)),
    ("proxy_statuses", Some(ROUNDS), None),
    ("removed_hosts", Some(0), None),
    ("replies", Some(16_384), None),
    ("report_streams", Some(0), Some(0)),
    ("reserved_names", Some(0), None),
    ("results", Some(3 * ROUNDS + 50), None),
    ("rules", Some(LIVE + 5), Some(ROUNDS + 5)),
    ("tombstones", Some(14_000), None),
    ("watches", Some(10 * ROUNDS), None),
    ("xds_readers", Some(0), Some(0)),
];

/// Starts a server, and optionally a client agent, with ACLs, DNS and xDS.
fn start(scratch: &Scratch, name: &str, has_client: bool) -> Datacenter {
    let tokens = format!("initial_management = {ROOT:?}  agent = {ROOT:?}  dns = {ROOT:?}");
    let acl = format!("acl {{ enabled = true  default_policy = \"deny\"  tokens {{ {tokens} }} }}");
    let hcl = format!("{FAST_TIMERS}{acl}\n");
    let mut datacenter = Datacenter::new(scratch, &consul_binary(), name, 1, &hcl);
    if has_client {
        datacenter.define(&format!("{name}-c1"), Role::Client);
    }
    for spec in datacenter.specs.values_mut() {
        spec.dns_port = Some(ports::free_port());
        spec.grpc_port = Some(ports::free_port());
    }
    datacenter.set_token(ROOT);
    datacenter.launch_all();
    datacenter.leader();
    datacenter
}

fn send(agent: &Agent, method: &str, path: &str, body: &Value) -> Value {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    agent.request_json(method, path, &body).unwrap_or_else(|error| panic!("{error}"))
}

fn resolve(agent: &Agent, name: &str) {
    let mut packet = vec![0, 7, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    for label in name.split('.') {
        packet.push(u8::try_from(label.len()).unwrap());
        packet.extend(label.bytes());
    }
    packet.extend([0, 0, 1, 0, 1]);
    dns::query_udp(agent.spec.dns_port.unwrap(), &packet).unwrap();
}

/// The objects of one round.
struct Pod {
    name: String,
    accessor: String,
    session: String,
}

impl Pod {
    /// Creates the objects through the exporter's client agent, and reads them on both sides.
    fn create(round: u64, client: &Agent, importer: &Agent) -> Self {
        let name = format!("pod-{round}");
        let put = |path: &str, body: Value| send(client, "PUT", path, &body);
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        put("/v1/catalog/register", json!({"Node": name, "Address": "192.0.2.1"}));
        // The alias check replaces the default checks, which would open connections.
        let sidecar = json!({"Port": 21_000 + round, "Check": {"AliasService": name}});
        let service = json!({"Name": name, "Port": 80, "Connect": {"SidecarService": sidecar}});
        put("/v1/agent/service/register", service);
        let token = put("/v1/acl/token", json!({"ServiceIdentities": [{"ServiceName": name}]}));
        let session = put("/v1/session/create", json!({"Node": name, "NodeChecks": []}));
        let session = text(&session["ID"]);
        put(&format!("/v1/kv/{name}?acquire={session}"), Value::Null);
        let sources = json!([{"Name": "web", "Action": "allow"}]);
        put("/v1/config", json!({"Kind": "service-intentions", "Name": name, "Sources": sources}));

        let secret = text(&token["SecretID"]);
        let read = |path: &str| {
            let port = client.spec.http_port;
            let reply = http::request_with_token(Some(&secret), port, "GET", path, "").unwrap();
            assert_eq!(reply.status, 200, "{path}: {}", reply.body);
        };
        read(&format!("/v1/health/service/{name}?cached"));
        if round.is_multiple_of(ROUNDS_PER_LEAF) {
            read(&format!("/v1/agent/connect/ca/leaf/{name}"));
        }
        resolve(client, &format!("{name}.service.consul"));
        send(importer, "GET", &format!("/v1/health/service/{name}?peer=east"), &Value::Null);
        resolve(importer, &format!("{name}.service.east.peer.consul"));
        send(importer, "GET", &format!("/v1/health/service/unknown-{round}"), &Value::Null);
        Self { accessor: text(&token["AccessorID"]), name, session }
    }

    fn delete(self, client: &Agent) {
        let Self { name, accessor, session } = self;
        for (method, path) in [
            ("DELETE", format!("/v1/config/service-intentions/{name}")),
            ("PUT", format!("/v1/session/destroy/{session}")),
            ("DELETE", format!("/v1/kv/{name}")),
            ("DELETE", format!("/v1/acl/token/{accessor}")),
            ("PUT", format!("/v1/agent/service/deregister/{name}")),
        ] {
            send(client, method, &path, &Value::Null);
        }
        send(client, "PUT", "/v1/catalog/deregister", &json!({"Node": name}));
    }
}

/// Returns the values of the gauge `cache.entries` or `cache.bytes`, by cache.
fn gauges(agent: &Agent, suffix: &str) -> BTreeMap<String, u64> {
    let metrics = send(agent, "GET", "/v1/agent/metrics", &Value::Null);
    let mut values = BTreeMap::new();
    for gauge in metrics["Gauges"].as_array().unwrap() {
        if gauge["Name"].as_str().unwrap().ends_with(suffix) {
            let cache = gauge["Labels"]["cache"].as_str().unwrap();
            values.insert(cache.to_owned(), gauge["Value"].as_f64().unwrap() as u64);
        }
    }
    values
}

/// Compares the agent's caches with [`CACHES`].
fn check_sizes(agent: &Agent) -> Result<(), String> {
    let node = &agent.spec.node;
    let mut entries = gauges(agent, ".cache.entries");
    for (name, on_server, on_client) in CACHES {
        let limit = if matches!(agent.spec.role, Role::Client) { on_client } else { on_server };
        let Some(limit) = limit else { continue };
        let count = entries.remove(*name).unwrap_or_else(|| panic!("{node} omits {name}"));
        if count > *limit {
            return Err(format!("{name} on {node} has {count} entries, expected {limit} at most"));
        }
    }
    assert!(entries.is_empty(), "{node} reports caches that CACHES lacks: {entries:?}");
    let bytes = gauges(agent, ".cache.bytes");
    let is_small = bytes.values().sum::<u64>() <= MAX_BYTES;
    is_small.then_some(()).ok_or_else(|| format!("{node} holds too many bytes: {bytes:?}"))
}

#[test]
fn caches_stay_small_while_unique_names_come_and_go() {
    let scratch = Scratch::new("cache-sizes").unwrap();
    let east = start(&scratch, "east", true);
    let west = start(&scratch, "west", false);
    let exporter = east.agent("east-s1");
    let client = east.agent("east-c1");
    let importer = west.agent("west-s1");
    east.wait("the clusters are peered", || {
        let token = exporter.request_json("POST", "/v1/peering/token", r#"{"PeerName":"west"}"#)?;
        let body = json!({"PeerName": "east", "PeeringToken": token["PeeringToken"]});
        importer.request_json("POST", "/v1/peering/establish", &body.to_string())
    });
    let exports = exported_services_entry(&["*"], &["west"]);
    east.wait("all services are exported", || client.request_json("PUT", "/v1/config", &exports));

    let mut pods = VecDeque::new();
    for round in 0..ROUNDS {
        pods.push_back(Pod::create(round, client, importer));
        if round >= LIVE {
            pods.pop_front().unwrap().delete(client);
        }
        if round.is_multiple_of(ROUNDS_PER_PEERING) {
            let name = format!("peer-{round}");
            send(client, "POST", "/v1/peering/token", &json!({"PeerName": name}));
            send(client, "DELETE", &format!("/v1/peering/{name}"), &Value::Null);
        }
    }
    let newest = format!("/v1/health/service/pod-{}?peer=east", ROUNDS - 1);
    importer.wait_for(&newest, "the last service is imported", |rows| rows[0].is_object());

    for (agent, cache) in [(exporter, "identities"), (importer, "results"), (client, "rules")] {
        assert!(gauges(agent, ".cache.entries")[cache] >= LIVE, "{cache} lacks live entries");
    }
    poll::until(SWEEP_TIMEOUT, || {
        [exporter, importer, client].into_iter().try_for_each(check_sizes)
    })
    .unwrap_or_else(|error| panic!("{error}"));
}

#[test]
fn the_sizing_page_lists_every_cache() {
    let page = fs::read_to_string(project::path("docs/operations/sizing.md")).unwrap();
    for (name, ..) in CACHES {
        assert!(page.contains(&format!("| `{name}` |")), "the page lacks {name}");
    }
}
