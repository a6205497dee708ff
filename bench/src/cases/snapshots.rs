//! Measures the maximum write latency in three phases: while registering instances, while loading
//! keys, and while eight clients write during several Raft snapshots and log compactions. The first
//! two phases trigger snapshots only with a large `--size`.

use std::collections::BTreeSet;

use super::kv::KvWriter;
use super::{Measurements, measure_load, to_millis};
use crate::catalog::{put_keys, register_all};
use crate::harness::{Harness, Target};
use crate::server::Server;

const CLIENTS: u64 = 8;
const LOAD_VALUE_BYTES: usize = 4096;
/// Number of preloaded keys per unit of `--size`.
const KEYS: usize = 20_000;
const SMOKE_TEST_COUNT: usize = 100;
const PRELOAD_VALUE_BYTES: usize = 1024;
/// Number of services per unit of `--size`.
const SERVICES: usize = 100;
const INSTANCES: usize = 20;
/// HCL settings that make the server take Raft snapshots frequently. By default, Consul checks if a
/// snapshot is needed only every 30 seconds.
const FREQUENT_SNAPSHOTS: &str = "raft_snapshot_interval = \"1s\"\nraft_snapshot_threshold = 4096";
/// Number of Raft snapshots to wait for. Every snapshot after the first also compacts the log.
const SNAPSHOTS: usize = 4;

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let (instances, keys) = if harness.is_smoke_test() {
        (SMOKE_TEST_COUNT, SMOKE_TEST_COUNT)
    } else {
        (SERVICES * INSTANCES * harness.size(), KEYS * harness.size())
    };
    let services: Vec<String> =
        (0..instances / INSTANCES).map(|number| format!("web-{number}")).collect();
    // Keep this server alive until the case ends, because removing its files would stall the disk
    // for the next server.
    let catalog_server = harness.start_empty(target, FREQUENT_SNAPSHOTS).await?;
    let instances = register_all(&catalog_server, &services, INSTANCES).await?;
    let server = harness.start_empty(target, FREQUENT_SNAPSHOTS).await?;
    let keys = put_keys(&server, "other/", keys, &"x".repeat(PRELOAD_VALUE_BYTES)).await?;
    server.wait_until_idle().await?;
    Ok(vec![
        ("instances", to_millis(instances)),
        ("keys", to_millis(keys)),
        ("longest", measure_latency_during_snapshots(harness, &server).await?),
    ])
}

/// Writes keys until the server has taken `SNAPSHOTS` snapshots. Returns the maximum write latency,
/// in milliseconds.
async fn measure_latency_during_snapshots(
    harness: &Harness,
    server: &Server,
) -> Result<f64, String> {
    let before = server.snapshot_names();
    let mut new_snapshots = BTreeSet::new();
    let mut writers: Vec<KvWriter> =
        (0..CLIENTS).map(|client| KvWriter::new(client, LOAD_VALUE_BYTES)).collect();
    let mut max_latency: f64 = 0.0;
    for round in 1.. {
        let (mut load, finished_writers, _) = measure_load(server, writers, harness.window).await?;
        writers = finished_writers;
        max_latency = max_latency.max(load.latency_percentile(100));
        new_snapshots.extend(server.snapshot_names().difference(&before).cloned());
        // The baseline takes no snapshots, so it stops after a fixed number of rounds instead.
        if harness.is_smoke_test()
            || new_snapshots.len() >= SNAPSHOTS
            || server.is_baseline() && round == SNAPSHOTS
        {
            break;
        }
    }
    Ok(max_latency)
}
