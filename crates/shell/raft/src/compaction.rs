//! Log compaction: once the entries after the last snapshot exceed a size threshold, takes a
//! snapshot and purges the entries it covers. A leader keeps the entries that a slow follower still
//! needs, for a bounded number of snapshots, so that the follower does not fall from one snapshot
//! transfer into the next.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use crate::{leadership::ClusterView, log::LogStore, machine::StateMachine, rt, types::TypeConfig};

/// Time to wait for a requested snapshot before requesting it again.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(60);

/// Maximum number of snapshots by which a follower can delay a purge.
const MAX_DELAYED_PURGES: usize = 8;
/// Silence after which a follower no longer delays purges.
const FOLLOWER_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs the compaction loop until Raft stops. A failed snapshot write is retried after
/// `retry_after`.
pub(crate) async fn run(
    raft: openraft::Raft<TypeConfig, StateMachine>,
    log: LogStore,
    machine: StateMachine,
    view: Arc<ClusterView>,
    snapshot_after: u64,
    retry_after: Duration,
) {
    let mut finished = machine.subscribe_snapshot_attempts();
    let mut purgeable = VecDeque::new();
    let simulated_interval = rt::simulated_snapshot_interval();
    let max_delayed = if simulated_interval.is_some() { 0 } else { MAX_DELAYED_PURGES };
    loop {
        // Purge before waiting, including on the first iteration: the previous process may have
        // crashed between a snapshot and its purge.
        purgeable.extend(machine.purgeable_index());
        let overdue = if purgeable.len() > max_delayed { purgeable.pop_front() } else { None };
        let unneeded = purgeable.back().and_then(|upto| limit_to_followers(&view, *upto));
        if let Some(upto) = unneeded.max(overdue)
            && raft.trigger().purge_log(upto).await.is_err()
        {
            return;
        }
        // Wait until the log is at least as large as the last snapshot, so that a large store is
        // not rewritten after only small changes.
        let interval = snapshot_after.max(machine.snapshot_bytes());
        log.wait_for_growth(simulated_interval.unwrap_or(interval)).await;
        let before = machine.snapshot_count();
        while machine.snapshot_count() == before {
            finished.mark_unchanged();
            if raft.trigger().snapshot().await.is_err() {
                return;
            }
            // Raft drops a request that arrives while another snapshot is finishing, so retry on
            // timeout.
            match rt::timeout_at(rt::now() + SNAPSHOT_TIMEOUT, finished.changed()).await {
                Ok(Ok(())) if machine.snapshot_count() == before => rt::sleep(retry_after).await,
                Ok(Ok(())) | Err(_) => {}
                Ok(Err(_)) => return,
            }
        }
    }
}

/// Lowers `upto` to the last index that every responsive follower has stored.
fn limit_to_followers(view: &ClusterView, upto: u64) -> Option<u64> {
    let now = view.now();
    let mut responsive = view
        .followers()
        .into_values()
        .filter(|follower| follower.last_report.is_some_and(|(at, _)| now < at + FOLLOWER_TIMEOUT));
    responsive.try_fold(upto, |upto, follower| Some(upto.min(follower.matched?.index)))
}
