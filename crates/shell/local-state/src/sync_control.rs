//! The progress of anti-entropy, and the means to schedule, await and stop it.

use std::{
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

use tokio::{
    sync::{Mutex, Notify, watch},
    time::{Instant, timeout, timeout_at},
};
use tokio_util::sync::CancellationToken;
use troubleshoot::cluster::sync::BlockedRow;

/// Cluster size up to which intervals are not scaled.
const UNSCALED_MEMBERS: usize = 128;
/// Window over which a requested full sync is spread, for each member of the cluster.
const STAGGER_PER_MEMBER: Duration = Duration::from_millis(50);
/// Maximum of that window, before scaling.
const MAX_STAGGER: Duration = Duration::from_secs(3);
/// Maximum wait for the commands in flight when anti-entropy stops.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// The sync did not finish before the deadline. It continues in the background.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "registered locally, but timed out syncing to the catalog; check that the cluster has a leader"
)]
pub struct FlushTimeout;

/// The interface between anti-entropy and the rest of the agent.
#[derive(Debug, Default)]
pub struct SyncControl {
    /// Current registry version, published to subscribers.
    pub(crate) changes: watch::Sender<u64>,
    /// Latest version that has been synced to the catalog.
    pub(crate) synced: watch::Sender<u64>,
    members: AtomicUsize,
    blocked_rows: parking_lot::Mutex<Vec<BlockedRow>>,
    pub(crate) full_sync_requested: Notify,
    /// `true` from a failed or overdue sync until the next successful one.
    pub(crate) is_failing: watch::Sender<bool>,
    /// The error of the last sync.
    pub(crate) error: parking_lot::Mutex<Option<String>>,
    /// Held during each sync.
    pub(crate) in_progress: Mutex<()>,
    pub(crate) stopped: CancellationToken,
}

impl SyncControl {
    pub(crate) fn new(version: u64) -> Self {
        Self { changes: watch::Sender::new(version), ..Self::default() }
    }

    /// Waits until all earlier changes are in the catalog, so that clients can read their own
    /// writes. Rows that the catalog rejected are logged and not waited for.
    ///
    /// # Errors
    /// Fails if the sync is incomplete at `deadline`.
    pub async fn flush(&self, deadline: Instant) -> Result<(), FlushTimeout> {
        let version = *self.changes.borrow();
        let mut synced = self.synced.subscribe();
        let caught_up = synced.wait_for(|synced| *synced >= version);
        match timeout_at(deadline, caught_up).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(FlushTimeout),
        }
    }

    /// Like [`Self::flush`], but returns as soon as anti-entropy is failing or has stopped. After a
    /// timeout, later calls do not wait until a sync has succeeded.
    ///
    /// # Errors
    /// Fails if the sync is incomplete at `deadline`.
    pub async fn flush_unless_failing(&self, deadline: Instant) -> Result<(), FlushTimeout> {
        let mut is_failing = self.is_failing.subscribe();
        tokio::select! {
            flushed = self.flush(deadline) => flushed.inspect_err(|_| {
                self.is_failing.send_replace(true);
            }),
            _ = is_failing.wait_for(|is_failing| *is_failing) => Ok(()),
            () = self.stopped.cancelled() => Ok(()),
        }
    }

    pub fn set_cluster_size(&self, members: usize) {
        self.members.store(members, Ordering::Relaxed);
    }

    pub fn error(&self) -> Option<String> {
        self.error.lock().clone()
    }

    pub fn is_failing(&self) -> bool {
        self.error.lock().is_some()
    }

    /// Returns the rows that the last sync could not write or remove.
    pub fn blocked_rows(&self) -> Vec<BlockedRow> {
        self.blocked_rows.lock().clone()
    }

    pub(crate) fn set_blocked_rows(&self, rows: Vec<BlockedRow>) {
        *self.blocked_rows.lock() = rows;
    }

    /// Schedules a full sync after a random delay, because every agent sees the same event.
    pub fn request_full_sync(&self) {
        self.full_sync_requested.notify_one();
    }

    /// Stops syncing for good. Commands in flight finish first, so that none of them registers the
    /// node again after it has left.
    pub async fn stop(&self) {
        let _idle = timeout(STOP_TIMEOUT, self.in_progress.lock()).await;
        self.stopped.cancel();
    }

    /// Lengthens `interval` by its own length for each doubling of the cluster beyond
    /// [`UNSCALED_MEMBERS`], which limits the load on the servers.
    pub(crate) fn scale(&self, interval: Duration) -> Duration {
        let multiple = self.members.load(Ordering::Relaxed).div_ceil(UNSCALED_MEMBERS);
        interval * (1 + multiple.next_power_of_two().ilog2())
    }

    /// Returns the maximum delay of a requested full sync.
    pub(crate) fn stagger(&self) -> Duration {
        let members = u32::try_from(self.members.load(Ordering::Relaxed)).unwrap_or(u32::MAX);
        self.scale(STAGGER_PER_MEMBER.saturating_mul(members).min(MAX_STAGGER))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn intervals_grow_with_the_logarithm_of_the_cluster_size() {
        let control = SyncControl::default();
        for (members, factor) in [(0, 1), (128, 1), (129, 2), (256, 2), (257, 3), (8_192, 7)] {
            control.set_cluster_size(members);
            assert_eq!(control.scale(Duration::from_secs(1)).as_secs(), factor, "{members}");
        }
        assert_eq!(control.stagger(), Duration::from_secs(21));
    }
}
