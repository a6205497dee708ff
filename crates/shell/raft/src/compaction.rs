//! Log compaction: once the entries after the last snapshot exceed a size threshold, takes a
//! snapshot and purges the entries it covers. A leader keeps the entries that a slow follower still
//! needs, for a bounded number of snapshots, so that the follower does not fall from one snapshot
//! transfer into the next. A [`SnapshotSchedule`] can count entries instead, and keep more.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use openraft::async_runtime::watch::WatchReceiver;

use crate::{
    leadership::ClusterView, log::LogStore, machine::StateMachine, options::SnapshotSchedule, rt,
    rt::channel::watch, types::TypeConfig,
};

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
    schedule: watch::Sender<SnapshotSchedule>,
    retry_after: Duration,
) {
    let mut finished = machine.subscribe_snapshot_attempts();
    let mut schedules = schedule.subscribe();
    let mut purgeable = VecDeque::new();
    let simulated_interval = rt::simulated_snapshot_interval();
    let max_delayed = if simulated_interval.is_some() { 0 } else { MAX_DELAYED_PURGES };
    loop {
        // Purge before waiting, including on the first iteration: the previous process may have
        // crashed between a snapshot and its purge.
        purgeable.extend(machine.purgeable_index());
        let overdue = if purgeable.len() > max_delayed { purgeable.pop_front() } else { None };
        let unneeded = purgeable.back().and_then(|upto| limit_to_followers(&view, *upto));
        let limit = match schedule.borrow().trailing_entries {
            0 => Some(u64::MAX),
            trailing => log_span(&raft).1.checked_sub(trailing),
        };
        if let Some(upto) = unneeded.max(overdue).min(limit)
            && raft.trigger().purge_log(upto).await.is_err()
        {
            return;
        }
        // Wait until the log is at least as large as the last snapshot, so that a large store is
        // not rewritten after only small changes.
        let interval = snapshot_after.max(machine.snapshot_bytes());
        let bytes = simulated_interval.unwrap_or(interval);
        loop {
            let trigger = schedules.borrow_and_update().trigger;
            tokio::select! {
                biased;
                () = wait_until_due(&raft, &log, trigger, bytes) => break,
                _ = schedules.changed() => {}
            }
        }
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

/// Waits for the operator's `trigger` or, without one, until the log has grown by `bytes`.
async fn wait_until_due(
    raft: &openraft::Raft<TypeConfig, StateMachine>,
    log: &LogStore,
    trigger: Option<(u64, Duration)>,
    bytes: u64,
) {
    let Some((threshold, interval)) = trigger else { return log.wait_for_growth(bytes).await };
    loop {
        rt::sleep(interval).await;
        let (snapshot, applied) = log_span(raft);
        if applied.saturating_sub(snapshot) >= threshold {
            return;
        }
    }
}

/// Returns the indexes of the latest snapshot and of the last applied entry.
fn log_span(raft: &openraft::Raft<TypeConfig, StateMachine>) -> (u64, u64) {
    let metrics = raft.data_metrics();
    let metrics = metrics.borrow_watched();
    [metrics.snapshot, metrics.last_applied].map(|id| id.map_or(0, |id| id.index)).into()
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
