//! Schedules and stops anti-entropy in response to events in the cluster.

use std::{
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

use tokio::{
    sync::{Mutex, Notify, watch},
    time::timeout,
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

/// The interface between anti-entropy and the rest of the agent.
#[derive(Debug, Default)]
pub struct SyncControl {
    members: AtomicUsize,
    blocked_rows: parking_lot::Mutex<Vec<BlockedRow>>,
    pub(super) full_sync_requested: Notify,
    /// `true` from a failed or overdue sync until the next successful one.
    pub(super) is_failing: watch::Sender<bool>,
    /// Held during each sync.
    pub(super) in_progress: Mutex<()>,
    pub(super) stopped: CancellationToken,
}

impl SyncControl {
    pub fn set_cluster_size(&self, members: usize) {
        self.members.store(members, Ordering::Relaxed);
    }

    /// Returns the rows that the last sync could not write or remove.
    pub(crate) fn blocked_rows(&self) -> Vec<BlockedRow> {
        self.blocked_rows.lock().clone()
    }

    pub(super) fn set_blocked_rows(&self, rows: Vec<BlockedRow>) {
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
    pub(super) fn scale(&self, interval: Duration) -> Duration {
        let multiple = self.members.load(Ordering::Relaxed).div_ceil(UNSCALED_MEMBERS);
        interval * (1 + multiple.next_power_of_two().ilog2())
    }

    /// Returns the maximum delay of a requested full sync.
    pub(super) fn stagger(&self) -> Duration {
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
