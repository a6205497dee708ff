//! Measures `consul doctor` and `consul peering doctor` at the hub of the `group` case, with a
//! tenth of its peers and with all. For each peer, one sidecar declares five upstreams.
//!
//! No proxy runs, so the pairs have no calls, and every dial is refused.

use std::time::Instant;

use serde_json::{Value, json};

use super::Measurements;
use super::group::{Hub, PEERS};
use super::tokens::put_concurrently;
use crate::harness::{Harness, Target};
use crate::server::Server;
use crate::usage::CpuTimer;

pub(super) const UPSTREAMS: usize = 5;
const DOCTOR: &str = "/v1/operator/doctor";
const PEERING_DOCTOR: &str = "/v1/peering/doctor/";

/// In seconds.
struct Cost {
    wall: f64,
    cpu: f64,
}

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let Some(hub) = Hub::start(harness, target).await? else { return Ok(Vec::new()) };
    let count = if harness.size() == 1 { PEERS } else { harness.size().max(10) };
    let peers: Vec<String> = (0..count).map(|number| format!("peer-{number}")).collect();
    let (first, rest) = peers.split_at(count / 10);
    Box::pin(add(&hub, first)).await?;
    let (small, small_peering) = Box::pin(measure(&hub.server, first.len())).await?;
    Box::pin(add(&hub, rest)).await?;
    let (full, peering) = Box::pin(measure(&hub.server, count)).await?;
    Ok(vec![
        ("small", small.wall),
        ("small_cpu", small.cpu),
        ("all", full.wall),
        ("cpu", full.cpu),
        ("growth", full.cpu / small.cpu),
        ("peering", peering.wall),
        ("peering_cpu", peering.cpu),
        ("peering_growth", peering.cpu / small_peering.cpu),
    ])
}

/// Adds the peers with their pairs. The last service of each has no instance, so that a report
/// proves that it has covered the peer.
pub(super) async fn add(hub: &Hub, peers: &[String]) -> Result<(), String> {
    const REGISTER: &str = "/v1/catalog/register";
    hub.add_all(peers).await?;
    for offset in 0..UPSTREAMS - 1 {
        let name = format!("api-{offset}");
        let application = json!({"Service": name, "Port": 1});
        for service in [application, sidecar(&name, &[])] {
            let body = |at: usize| registration(&peers[at], "site", &service);
            put_concurrently(&hub.spokes, REGISTER, peers.len(), body).await?;
        }
    }
    for peer in peers {
        let services = json!([{"Name": "*", "Consumers": [{"Peer": "exporting"}]}]);
        let entry = json!({"Kind": "exported-services", "Name": peer, "Services": services});
        let path = format!("/v1/config?partition={peer}");
        hub.spokes.request_json("PUT", &path, &entry.to_string()).await?;
    }
    let caller = |at: usize| {
        let peer = &peers[at];
        let upstream = |offset: usize| {
            let name = format!("api-{offset}");
            json!({"DestinationName": name, "DestinationPeer": peer, "LocalBindPort": 9_000 + offset})
        };
        let upstreams: Vec<Value> = (0..UPSTREAMS).map(upstream).collect();
        let name = format!("web-{peer}");
        registration("default", &name, &sidecar(&name, &upstreams))
    };
    put_concurrently(&hub.server, REGISTER, peers.len(), caller).await?;
    for peer in peers {
        let path = format!("/v1/catalog/services?peer={peer}");
        loop {
            let names = hub.server.request_json("GET", &path, "").await?.json;
            if names.as_object().is_some_and(|names| names.len() == 2 * (UPSTREAMS - 1)) {
                break;
            }
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
    }
    Ok(())
}

fn sidecar(name: &str, upstreams: &[Value]) -> Value {
    json!({
        "Kind": "connect-proxy", "Service": format!("{name}-sidecar-proxy"), "Port": 1,
        "Proxy": {"DestinationServiceName": name, "LocalServicePort": 1, "Upstreams": upstreams},
    })
}

fn registration(partition: &str, node: &str, service: &Value) -> String {
    json!({"Partition": partition, "Node": node, "Address": "127.0.0.1", "Service": service})
        .to_string()
}

/// Returns the costs of `consul doctor` and of `consul peering doctor`.
async fn measure(hub: &Server, peers: usize) -> Result<(Cost, Cost), String> {
    let (doctor, report) = request(hub, DOCTOR).await?;
    let findings = report["Findings"].to_string();
    let gaps =
        ["the imports and exports of", "peerings and calls were not", "could not be checked"];
    let calls = report["Calls"].as_array().map_or(0, Vec::len);
    if calls != peers || gaps.iter().any(|gap| findings.contains(gap)) {
        let start: String = findings.chars().take(4_000).collect();
        return Err(format!("doctor is incomplete, with {calls} of {peers} faults: {start}"));
    }
    let (peering, report) = request(hub, PEERING_DOCTOR).await?;
    let missing = format!("api-{}", UPSTREAMS - 1);
    let diagnoses = report.as_array().into_iter().flatten();
    let found = diagnoses.filter(|it| it["Findings"].to_string().contains(&missing)).count();
    if found != peers {
        return Err(format!("peering doctor has {found} of {peers} faults: {}", report[0]));
    }
    Ok((doctor, peering))
}

async fn request(hub: &Server, path: &str) -> Result<(Cost, Value), String> {
    hub.wait_until_idle().await?;
    let timer = CpuTimer::start(hub.pid())?;
    let start = Instant::now();
    let report = hub.request_json("GET", path, "").await?.json;
    let wall = Instant::now().duration_since(start).as_secs_f64();
    Ok((Cost { wall, cpu: timer.elapsed()?.as_secs_f64() }, report))
}
