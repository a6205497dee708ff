//! Measures the cost of adding an instance to a cluster that exports 2,000 services of five
//! instances each to several peers. There is one peer per unit of `--size`, up to 50.

use std::time::Instant;

use futures_util::future::try_join_all;
use tokio::time::sleep;

use super::cost::{REPETITIONS, SETTLE_DELAY};
use super::peering::{establish_named_peering, export_services_to};
use super::{Measurements, median_micros};
use crate::catalog::{expect_rows, register_all, registration_body, row_count};
use crate::harness::{Harness, Target};
use crate::load::{Connection, HttpResponse, encode_request};
use crate::server::Server;
use crate::usage::precise_cpu_time;

const SERVICES: usize = 2_000;
const SMOKE_TEST_SERVICES: usize = 10;
const INSTANCES: usize = 5;
/// Maximum number of peers. Each peer is a separate process that imports all instances.
const MAX_PEERS: usize = 50;
/// Health endpoint that the peers query for the service that gains instances.
const HEALTH_PATH: &str = "/v1/health/service/service-0?peer=exporting";

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    if *target == Target::Baseline {
        return Ok(Vec::new());
    }
    let hub = harness.start_empty(target, "").await?;
    let services = if harness.is_smoke_test() { SMOKE_TEST_SERVICES } else { SERVICES };
    let services: Vec<String> = (0..services).map(|number| format!("service-{number}")).collect();
    register_all(&hub, &services, INSTANCES).await?;
    let peers = connect_peers(harness, target, &hub).await?;
    try_join_all(peers.iter().map(|peer| wait_for_import(peer, &services))).await?;
    try_join_all(peers.iter().chain([&hub]).map(Server::wait_until_idle)).await?;

    let mut writer = Connection::open(hub.ports.http).await?;
    let (mut costs, mut durations) = (Vec::new(), Vec::new());
    for instance_count in (INSTANCES..).take(REPETITIONS) {
        let readers =
            try_join_all(peers.iter().map(|peer| start_blocking_query(peer, instance_count)))
                .await?;
        sleep(SETTLE_DELAY).await;
        let write = encode_request(
            "PUT",
            "/v1/catalog/register",
            &registration_body("service-0", instance_count, "none"),
        );
        let (cpu, start) = (precise_cpu_time(hub.pid())?, Instant::now());
        writer.exchange_with_timeout(&write).await?.ensure_success()?;
        try_join_all(
            readers.into_iter().map(|reader| wait_for_instances(reader, instance_count + 1)),
        )
        .await?;
        durations.push(start.elapsed());
        sleep(SETTLE_DELAY).await;
        costs.push(precise_cpu_time(hub.pid())?.saturating_sub(cpu));
    }
    Ok(vec![("cpu", median_micros(&costs)), ("all", median_micros(&durations) / 1e3)])
}

async fn connect_peers(
    harness: &Harness,
    target: &Target,
    hub: &Server,
) -> Result<Vec<Server>, String> {
    let count = harness.size().min(MAX_PEERS);
    let names: Vec<String> = (0..count).map(|number| format!("peer-{number}")).collect();
    let mut peers = Vec::new();
    for name in &names {
        let peer = harness.start_empty(target, "").await?;
        establish_named_peering(name, hub, &peer).await?;
        peers.push(peer);
    }
    export_services_to(&["*"], &names, hub).await?;
    Ok(peers)
}

/// Waits until a peer has all instances of these services.
async fn wait_for_import(peer: &Server, services: &[String]) -> Result<(), String> {
    let mut reader = Connection::open(peer.ports.http).await?;
    for service in services {
        let query =
            encode_request("GET", &format!("/v1/health/service/{service}?peer=exporting"), "");
        while count_instances(&reader.exchange_with_timeout(&query).await?)? != INSTANCES {
            sleep(SETTLE_DELAY).await;
        }
    }
    Ok(())
}

fn count_instances(reply: &HttpResponse<'_>) -> Result<usize, String> {
    reply.ensure_success()?;
    Ok(row_count(&serde_json::from_slice(reply.body).unwrap_or_default()))
}

/// Checks that the service has `instances` instances and starts a blocking query for the next
/// change.
async fn start_blocking_query(peer: &Server, instances: usize) -> Result<Connection, String> {
    let current = peer.request_json("GET", HEALTH_PATH, "").await?;
    expect_rows(HEALTH_PATH, &current.json, instances)?;
    let mut reader = Connection::open(peer.ports.http).await?;
    reader.send(&blocking_request(current.index)).await?;
    Ok(reader)
}

/// Repeats the blocking query until a response has `instances` instances.
async fn wait_for_instances(mut reader: Connection, instances: usize) -> Result<(), String> {
    loop {
        let reply = reader.receive().await?;
        if count_instances(&reply)? == instances {
            return Ok(());
        }
        let query = blocking_request(reply.index.unwrap_or(0));
        reader.send(&query).await?;
    }
}

fn blocking_request(index: u64) -> Vec<u8> {
    encode_request("GET", &format!("{HEALTH_PATH}&index={index}"), "")
}
