//! Maximum write latency in three phases: registering instances, loading keys, and eight clients
//! writing through several snapshots and log compactions. The first two phases trigger snapshots
//! only at larger sizes.

use std::collections::BTreeSet;

use super::kv::Put;
use super::{Numbers, measured, milliseconds};
use crate::bed::{Bed, Maker};
use crate::catalog::{put_keys, register_all};
use crate::server::Server;

const CLIENTS: u64 = 8;
const LONG: usize = 4096;
/// Number of preloaded keys per unit of `--size`.
const KEYS: usize = 20_000;
const FEW: usize = 100;
const VALUE: usize = 1024;
/// Number of services per unit of `--size`.
const SERVICES: usize = 100;
const INSTANCES: usize = 20;
/// Settings for frequent snapshots. By default, Consul checks only every 30 s.
const OFTEN: &str = "raft_snapshot_interval = \"1s\"\nraft_snapshot_threshold = 4096";
/// Number of snapshots to wait for. The log is compacted from the second one on.
const SNAPSHOTS: usize = 4;

pub(super) async fn run(bed: &Bed, maker: &Maker) -> Result<Numbers, String> {
    let (instances, keys) = match bed.is_short() {
        true => (FEW, FEW),
        false => (SERVICES * INSTANCES * bed.size(), KEYS * bed.size()),
    };
    let services: Vec<String> =
        (0..instances / INSTANCES).map(|number| format!("web-{number}")).collect();
    // Kept to the end: removing its files would stall the disk for the next server.
    let of_instances = bed.start_empty(maker, OFTEN).await?;
    let instances = register_all(&of_instances, &services, INSTANCES).await?;
    let server = bed.start_empty(maker, OFTEN).await?;
    let keys = put_keys(&server, "other/", keys, &"x".repeat(VALUE)).await?;
    server.rest().await?;
    Ok(vec![
        ("instances", milliseconds(instances)),
        ("keys", milliseconds(keys)),
        ("longest", write_through_snapshots(bed, &server).await?),
    ])
}

/// Writes until enough snapshots were taken and returns the maximum latency, in milliseconds.
async fn write_through_snapshots(bed: &Bed, server: &Server) -> Result<f64, String> {
    let before = server.snapshots();
    let mut taken = BTreeSet::new();
    let mut puts: Vec<Put> = (0..CLIENTS).map(|client| Put::new(client, LONG)).collect();
    let mut longest: f64 = 0.0;
    for round in 1.. {
        let (mut load, again, _) = measured(server, puts, bed.window).await?;
        puts = again;
        longest = longest.max(load.latency(100));
        taken.extend(server.snapshots().difference(&before).cloned());
        // The baseline takes no snapshots, so it writes for a comparable time.
        if bed.is_short() || taken.len() >= SNAPSHOTS || server.is_limit() && round == SNAPSHOTS {
            break;
        }
    }
    Ok(longest)
}
