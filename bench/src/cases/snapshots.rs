//! Eight clients that write while snapshots are taken of 20,000 other keys, and the log before them
//! is removed. The number is the longest that anybody waited.

use std::collections::BTreeSet;

use super::kv::Put;
use super::{Numbers, measured};
use crate::bed::{Bed, Maker};
use crate::catalog::put_keys;

const CLIENTS: u64 = 8;
/// Length of a value that the clients write, in bytes.
const LONG: usize = 4096;
/// How many keys there are for each step of the size, and the length of their values.
const KEYS: usize = 20_000;
const FEW: usize = 100;
const VALUE: usize = 1024;
/// Official builds look whether a snapshot is due every half minute otherwise.
const OFTEN: &str = "raft_snapshot_interval = \"1s\"\nraft_snapshot_threshold = 4096";
/// How many snapshots have to be taken. A log shrinks after the second one.
const SNAPSHOTS: usize = 4;

pub(super) async fn run(bed: &Bed, maker: &Maker) -> Result<Numbers, String> {
    let server = bed.start_empty(maker, OFTEN).await?;
    let is_short = bed.is_short();
    if !server.is_limit {
        let keys = if is_short { FEW } else { KEYS * bed.size() };
        put_keys(&server, "other/", keys, &"x".repeat(VALUE)).await?;
        server.rest().await?;
    }
    let before = server.snapshots();
    let mut taken = BTreeSet::new();
    let mut puts: Vec<Put> = (0..CLIENTS).map(|client| Put::new(client, LONG)).collect();
    let mut longest: f64 = 0.0;
    for round in 1.. {
        let (mut load, again, _) = measured(&server, puts, bed.window).await?;
        puts = again;
        longest = longest.max(load.latency(100));
        taken.extend(server.snapshots().difference(&before).cloned());
        // The limit takes none; it writes for about as long.
        if is_short || taken.len() >= SNAPSHOTS || server.is_limit && round == SNAPSHOTS {
            break;
        }
    }
    Ok(vec![("longest", longest)])
}
