//! Reaps the tombstones of deleted rows once they are older than the maximum duration of a blocking
//! query.

use std::{collections::VecDeque, time::Duration};

use state::Command;

use crate::{replica::Replica, tasks::Term};

/// Interval between checks of the tombstone count.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// Number of checks between reaping passes (five minutes).
const CHECKS_PER_PASS: usize = 10;
/// Number of reaping passes that a tombstone survives. Three passes take 15 minutes, which exceeds
/// the maximum duration of a blocking query (`max_query_time`, 10 minutes by default).
const RETAINED_PASSES: usize = 3;
/// Number of tombstones above which all of them are reaped immediately, because range reads slow
/// down as they scan more tombstones. Reaping early causes spurious wakeups of blocking queries
/// that wait on an older index.
const MAX_TOMBSTONES: usize = 50_000;

/// Periodically reaps old tombstones until this server loses leadership.
pub(super) async fn reap_tombstones(replica: &Replica, term: &Term) {
    let mut indexes = VecDeque::from([replica.store().index()]);
    let mut checks: usize = 0;
    while term.sleep(CHECK_INTERVAL).await {
        checks += 1;
        let store = replica.store();
        if state::tombstones::count(&store) > MAX_TOMBSTONES {
            reap_tombstones_up_to(replica, store.index()).await;
            continue;
        }
        if !checks.is_multiple_of(CHECKS_PER_PASS) {
            continue;
        }
        indexes.push_back(store.index());
        if indexes.len() > RETAINED_PASSES
            && let Some(index) = indexes.pop_front()
            && state::tombstones::has_tombstones_up_to(&store, index)
        {
            reap_tombstones_up_to(replica, index).await;
        }
    }
}

async fn reap_tombstones_up_to(replica: &Replica, index: u64) {
    if let Err(error) = replica.command(Command::ReapTombstones { index }).await {
        tracing::warn!(%error, "failed to reap tombstones; will retry");
    }
}
