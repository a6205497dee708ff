//! The catalog load, and the comparison of all copies of a cluster's catalog.
//!
//! The load changes a fixed set of instances: half through the client agent's local state and
//! anti-entropy, half directly in the catalog through any agent.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use product_tests::mirror;
use product_tests::random::Random;
use serde_json::{Value, json};

use crate::node::Cluster;

const SERVICES: u64 = 8;
const CHANGE_INTERVAL: Duration = Duration::from_millis(400);

pub(crate) fn run_load(cluster: Cluster, mut random: Random, stop: &AtomicBool) {
    while !stop.load(Ordering::Relaxed) {
        // Changes fail during faults. The final comparison must hold whether they applied or not.
        drop(change(cluster, &mut random));
        std::thread::sleep(CHANGE_INTERVAL);
    }
}

fn change(cluster: Cluster, random: &mut Random) -> Result<Value, String> {
    let name = format!("{cluster}-{}", random.below(SERVICES));
    let (local, external) = (format!("{name}-local"), format!("{name}-external"));
    let port = 1024 + random.below(60_000);
    let status = ["passing", "warning", "critical"][random.below(3) as usize];
    let (client, any) = (cluster.client(), cluster.nodes()[random.below(4) as usize]);
    match random.below(8) {
        0 => client.send("PUT", &format!("/v1/agent/service/deregister/{local}"), ""),
        1..=3 => {
            let check = json!({"TTL": "24h", "Status": status});
            let body = json!({"ID": local, "Name": name, "Port": port, "Check": check});
            client.send("PUT", "/v1/agent/service/register", &body.to_string())
        }
        4 => {
            let body = json!({"Node": "external", "ServiceID": external});
            any.send("PUT", "/v1/catalog/deregister", &body.to_string())
        }
        _ => {
            let body = json!({
                "Node": "external",
                "Address": "192.0.2.1",
                "Service": {"ID": external, "Service": name, "Port": port},
                "Check": {"Name": external, "ServiceID": external, "Status": status},
            });
            any.send("PUT", "/v1/catalog/register", &body.to_string())
        }
    }
}

/// Checks that the catalog has the client agent's services, and that all agents of both clusters
/// return it from their own copy. Returns the number of instances.
pub(crate) fn compare(cluster: Cluster) -> Result<usize, String> {
    let client = cluster.client();
    let mut instances = 0;
    let mut in_catalog = BTreeMap::new();
    for number in 0..SERVICES {
        let path = format!("/v1/health/service/{cluster}-{number}");
        let expected = client.get(&format!("{path}?consistent"))?;
        for node in cluster.nodes() {
            let found = node.get(&format!("{path}?stale"))?;
            if found != expected {
                return Err(format!("{node} {path}: expected {expected}, found {found}"));
            }
        }
        for node in cluster.peer().nodes() {
            let imported = node.get(&format!("{path}?stale&peer={cluster}"))?;
            mirror::compare(&expected, &imported, &cluster.to_string())
                .map_err(|error| format!("{node} {path}: {error}"))?;
        }
        let rows = expected.as_array().map(Vec::as_slice).unwrap_or_default();
        instances += rows.len();
        let local = rows.iter().filter(|row| row["Node"]["Node"] == *client.to_string());
        in_catalog.extend(local.map(|row| id_and_port(&row["Service"])));
    }
    let services = client.get("/v1/agent/services")?;
    let services = services.as_object().into_iter().flat_map(|services| services.values());
    let registered: BTreeMap<_, _> = services.map(id_and_port).collect();
    if registered != in_catalog {
        return Err(format!("{client} has {registered:?}, the catalog has {in_catalog:?}"));
    }
    (instances > 0).then_some(instances).ok_or_else(|| format!("{cluster} has no instances"))
}

fn id_and_port(service: &Value) -> (String, Option<u64>) {
    (service["ID"].as_str().unwrap_or_default().to_owned(), service["Port"].as_u64())
}
