//! Compares the CPU time of each kind of small write at 100,000 nodes with that at 1,000. Writes go
//! through a client agent to three servers, and the CPU time of all four agents counts.

use std::ops::Range;

use serde_json::{Value, json};
use tokio::time::sleep;

use super::Measurements;
use crate::cluster::Cluster;
use crate::harness::{Harness, Target};
use crate::load::encode_request;
use crate::meter::{DEFERRED_WORK_DELAY, Meter, Traffic};
use crate::server::Server;

const FEW_NODES: usize = 1_000;
const MANY_NODES: usize = 100_000;
const NODES_PER_SERVICE: usize = 100;
const NODES_PER_TRANSACTION: usize = 40;
/// Number of writes in a sample. More would share, and so hide, the work that follows a write.
const WRITES: usize = 20;
/// Number of samples of each kind. Their median leaves out periodic work, such as a snapshot.
const SAMPLES: usize = 5;
const ADDRESS: &str = "127.0.0.1";
const SETTINGS: &str = r#"
acl {
  enabled = true
  default_policy = "allow"
  tokens {
    initial_management = "00000000-0000-4000-8000-00000000be9c"
    default = "00000000-0000-4000-8000-00000000be9c"
  }
}
"#;

/// Builds the request for a new name.
type Request = fn(&str) -> Vec<u8>;

/// The requests by metric ID. Each kind uses the same names, so the order matters.
const KINDS: [(&str, Request); 11] = [
    ("node", |name| put("/v1/catalog/register", &json!({"Node": name, "Address": ADDRESS}))),
    ("service", |name| register(name, "Service", &json!({"Service": name}))),
    ("check", |name| register("node-0", "Check", &check("node-0", name))),
    ("kv", |name| put(&format!("/v1/kv/{name}"), &json!(1))),
    ("session", |name| put("/v1/session/create", &json!({"Name": name, "TTL": "1h"}))),
    ("config", |name| put("/v1/config", &json!({"Kind": "service-defaults", "Name": name}))),
    ("intention", |name| {
        let path = format!("/v1/connect/intentions/exact?source=web-0&destination={name}");
        put(&path, &json!({"Action": "allow"}))
    }),
    ("token", |name| put("/v1/acl/token", &json!({"Description": name}))),
    ("coordinate", |name| {
        let position = [0.01; 8];
        let coordinate = json!({"Vec": position, "Error": 1, "Adjustment": 0, "Height": 0.01});
        put("/v1/coordinate/update", &json!({"Node": name, "Coord": coordinate}))
    }),
    ("deregister", |name| put("/v1/catalog/deregister", &json!({"Node": name}))),
    ("metrics", |_| encode_request("GET", "/v1/agent/metrics", "")),
];

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let cluster = Cluster::start_mixed(harness, target, target, SETTINGS).await?;
    // A session needs the client agent's node and its check.
    cluster.client.request_with_retry("PUT", "/v1/session/create", "{}").await?;
    add_nodes(&cluster.leader, 0..FEW_NODES).await?;
    let few = measure(&cluster, "few").await?;
    add_nodes(&cluster.leader, FEW_NODES..MANY_NODES).await?;
    let many = measure(&cluster, "many").await?;
    let mut results = vec![("highest", many.iter().map(|it| it.1).fold(0.0, f64::max))];
    results.extend(few.iter().zip(&many).map(|(few, many)| (few.0, many.1 / few.1)));
    Ok(results)
}

/// Returns the CPU time of one request of each kind, in microseconds.
async fn measure(cluster: &Cluster, prefix: &str) -> Result<Measurements, String> {
    cluster.wait_until_idle().await?;
    let pids = cluster.servers().chain([&cluster.client]).map(Server::pid).collect();
    let meter = Meter { pids, traffic: Traffic::None, log: None };
    let mut costs = Vec::new();
    for (id, request) in KINDS {
        // Only a server's metrics describe the catalog.
        let agent = if id == "metrics" { &cluster.leader } else { &cluster.client };
        let mut connection = agent.connect().await?;
        let mut samples = Vec::new();
        for sample in 0..SAMPLES {
            let start = meter.start()?;
            for number in 0..WRITES {
                let request = request(&format!("{prefix}-{sample}-{number}"));
                let reply = connection.exchange_with_timeout(&request).await?;
                reply.ensure_success().map_err(|error| format!("{id} {error}"))?;
            }
            sleep(DEFERRED_WORK_DELAY).await;
            meter.wait_until_idle().await?;
            samples.push(meter.cost_since(&start, WRITES)?.total_cpu());
        }
        samples.sort_by(f64::total_cmp);
        costs.extend(samples.get(SAMPLES / 2).map(|median| (id, *median)));
    }
    Ok(costs)
}

/// Registers nodes that have one instance and one check each.
async fn add_nodes(server: &Server, numbers: Range<usize>) -> Result<(), String> {
    let operations = |number: usize| {
        let node = format!("node-{number}");
        let name = format!("web-{}", number / NODES_PER_SERVICE);
        let service = json!({"ID": "web", "Service": name});
        [
            json!({"Node": {"Verb": "set", "Node": {"Node": node, "Address": ADDRESS}}}),
            json!({"Service": {"Verb": "set", "Node": node, "Service": service}}),
            json!({"Check": {"Verb": "set", "Check": check(&node, "")}}),
        ]
    };
    let mut connection = server.connect().await?;
    let end = numbers.end;
    for first in numbers.step_by(NODES_PER_TRANSACTION) {
        let batch = first..end.min(first + NODES_PER_TRANSACTION);
        let request = put("/v1/txn", &batch.flat_map(operations).collect::<Value>());
        connection.exchange_with_timeout(&request).await?.ensure_success()?;
    }
    Ok(())
}

fn check(node: &str, output: &str) -> Value {
    json!({
        "Node": node, "CheckID": "web", "Name": "web", "ServiceID": "web",
        "Status": "passing", "Output": output,
    })
}

fn register(node: &str, field: &str, row: &Value) -> Vec<u8> {
    put("/v1/catalog/register", &json!({"Node": node, "Address": ADDRESS, field: row}))
}

fn put(path: &str, body: &Value) -> Vec<u8> {
    encode_request("PUT", path, &body.to_string())
}
