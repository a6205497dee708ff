//! Measures a hub that exports a service of 100 instances to 1,000 peers. Each peer is a partition
//! of one other server, with its own connection and stream. Consul has no partitions.

use std::time::Instant;

use futures_util::{TryStreamExt, stream};
use serde_json::{Value, json};

use super::cost::measure_local_check;
use super::pair::IMPORTED;
use super::peering::export_services_to;
use super::{Measurements, median_micros};
use crate::fleet::{Fleet, alternating_status, wait_for_status};
use crate::harness::{Harness, Target};
use crate::meter::{Meter, Traffic};
use crate::server::Server;

const PEERS: usize = 1_000;
const SMOKE_TEST_PEERS: usize = 2;
pub(super) const CONCURRENT_PEERINGS: usize = 8;

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let hub = harness.start_empty(target, "").await?;
    if !hub.is_proconsul() {
        return Ok(Vec::new());
    }
    let spokes = harness.start_empty(target, "").await?;
    let exported = Fleet::new(harness, "exported", 100);
    let unexported = Fleet::new(harness, "unexported", 100);
    exported.register(&hub).await?;
    unexported.register(&hub).await?;
    let alone = measure_local_check(harness, &hub, unexported, 0).await?;
    let memory_alone = hub.resident_mb()?;

    let count = if harness.is_smoke_test() { SMOKE_TEST_PEERS } else { PEERS };
    let peers: Vec<String> = (0..count).map(|number| format!("peer-{number}")).collect();
    stream::iter(peers.iter().map(Ok))
        .try_for_each_concurrent(CONCURRENT_PEERINGS, |name| {
            add_peer(&hub, &spokes, name, json!({ "PeerName": name }))
        })
        .await?;
    export_services_to(&[exported.name], &peers, &hub).await?;
    wait_for_peers(&spokes, &peers, exported, "passing").await?;
    spokes.wait_until_idle().await?;
    let with_peers = measure_local_check(harness, &hub, unexported, 1).await?;
    let memory = hub.resident_mb()? - memory_alone;

    let meter = Meter { pids: vec![hub.pid(), spokes.pid()], traffic: Traffic::None, log: None };
    let mut writer = hub.connect().await?;
    let mut durations = Vec::new();
    let change = async |number| {
        let status = alternating_status(number);
        let start = Instant::now();
        exported.set_status(&mut writer, 0, status).await?;
        wait_for_peers(&spokes, &peers, exported, status).await?;
        durations.push(start.elapsed());
        meter.wait_until_idle().await
    };
    let cpu = meter.measure(harness, change).await?.cpu[0];
    Ok(vec![
        ("cpu", cpu / 1e3),
        ("share", cpu / count as f64 / alone),
        ("all", median_micros(&durations) / 1e3),
        ("unexported", with_peers / alone),
        ("memory", memory * 1e3 / count as f64),
    ])
}

/// Peers the new partition `name` with the hub, using the token that `request` yields.
pub(super) async fn add_peer(
    hub: &Server,
    spokes: &Server,
    name: &str,
    request: Value,
) -> Result<(), String> {
    spokes.request_json("PUT", "/v1/partition", &json!({ "Name": name }).to_string()).await?;
    let request = request.to_string();
    let token = hub.request_with_retry("POST", "/v1/peering/token", &request).await?.json;
    let request = json!({ "PeerName": "exporting", "Partition": name, "PeeringToken": token["PeeringToken"] });
    spokes.request_json("POST", "/v1/peering/establish", &request.to_string()).await.map(drop)
}

/// Waits until the first instance has `status` at every peer.
pub(super) async fn wait_for_peers(
    spokes: &Server,
    peers: &[String],
    fleet: Fleet,
    status: &str,
) -> Result<(), String> {
    let mut reader = spokes.connect().await?;
    for peer in peers {
        let path = fleet.check_path(0, &format!("{IMPORTED}&partition={peer}"));
        wait_for_status(&mut reader, &path, status).await?;
    }
    Ok(())
}
