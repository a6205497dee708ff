//! Reaps the tombstones of deleted rows once no blocking query can still be waiting below their
//! index.

use std::{collections::VecDeque, time::Duration};

use state::Command;

use crate::{replica::Replica, tasks::Term};

/// Interval between checks of the tombstone count.
const LOOK: Duration = Duration::from_secs(30);
/// Number of checks between reaping passes (five minutes).
const LOOKS: usize = 10;
/// Number of passes that a tombstone survives. That makes 15 minutes, longer than the longest
/// blocking query (`max_query_time`, 10 minutes).
const KEPT_PASSES: usize = 3;
/// Tombstone count above which all are reaped at once, because every range read scans its
/// tombstones. This spuriously wakes readers blocked below the new floor.
const MANY: usize = 50_000;

/// Runs until this server loses leadership.
pub(super) async fn reap_tombstones(replica: &Replica, term: &Term) {
    let mut indexes = VecDeque::from([replica.store().index()]);
    let mut looks: usize = 0;
    while term.sleep(LOOK).await {
        looks += 1;
        let store = replica.store();
        if state::tombstones::count(&store) > MANY {
            reap_tombstones_up_to(replica, store.index()).await;
            continue;
        }
        if !looks.is_multiple_of(LOOKS) {
            continue;
        }
        indexes.push_back(store.index());
        if indexes.len() > KEPT_PASSES
            && let Some(index) = indexes.pop_front()
            && state::tombstones::has_tombstones_up_to(&store, index)
        {
            reap_tombstones_up_to(replica, index).await;
        }
    }
}

async fn reap_tombstones_up_to(replica: &Replica, index: u64) {
    if let Err(error) = replica.command(Command::ReapTombstones { index }).await {
        tracing::warn!(%error, "failed to reap deleted rows, will retry");
    }
}
