//! The longest that anybody waits for a write: while instances come, while keys come, and while
//! eight clients write beside these keys until several snapshots are taken and the log before them
//! is removed. Instances and keys bring snapshots about only at larger sizes.

use std::collections::BTreeSet;

use super::kv::Put;
use super::{Numbers, measured, milliseconds};
use crate::bed::{Bed, Maker};
use crate::catalog::{put_keys, register_all};
use crate::server::Server;

const CLIENTS: u64 = 8;
/// Length of a value that the clients write, in bytes.
const LONG: usize = 4096;
/// How many keys there are for each step of the size, and the length of their values.
const KEYS: usize = 20_000;
const FEW: usize = 100;
const VALUE: usize = 1024;
/// How many services there are for each step of the size, and the instances of each.
const SERVICES: usize = 100;
const INSTANCES: usize = 20;
/// Official builds look whether a snapshot is due every half minute otherwise.
const OFTEN: &str = "raft_snapshot_interval = \"1s\"\nraft_snapshot_threshold = 4096";
/// How many snapshots have to be taken. A log shrinks after the second one.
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

/// The longest write, in milliseconds.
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
        // The limit takes none; it writes for about as long.
        if bed.is_short() || taken.len() >= SNAPSHOTS || server.is_limit() && round == SNAPSHOTS {
            break;
        }
    }
    Ok(longest)
}
