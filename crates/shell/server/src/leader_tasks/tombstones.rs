//! Removes the tombstones of deleted rows, once every reader that could still wait below their
//! index has been answered.

use std::{collections::VecDeque, time::Duration};

use state::Command;

use crate::{replica::Replica, tasks::Term};

/// Time between two looks at how many tombstones there are.
const LOOK: Duration = Duration::from_secs(30);
/// Number of looks between two passes, which makes five minutes.
const LOOKS: usize = 10;
/// Number of passes that a tombstone survives. That makes 15 minutes, longer than the longest
/// blocking query (`max_query_time`, 10 minutes).
const KEPT_PASSES: usize = 3;
/// Number of tombstones above which all are removed at once, because every read of a range walks
/// over its tombstones. Readers that wait below the new floor are then woken for nothing.
const MANY: usize = 50_000;

/// Runs for as long as this server leads.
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
