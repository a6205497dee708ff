//! Waits for local changes to be synced to the catalog.

use tokio::time::{Instant, timeout_at};

use super::Local;

/// The sync did not finish before the deadline. It continues in the background.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "registered locally, but timed out syncing to the catalog; check that the cluster has a leader"
)]
pub struct FlushTimeout;

impl Local {
    /// Waits until all earlier changes are in the catalog, so that clients can read their own
    /// writes. Rows that the catalog rejected are logged and not waited for.
    ///
    /// # Errors
    /// Fails if the sync is incomplete at `deadline`.
    pub async fn flush(&self, deadline: Instant) -> Result<(), FlushTimeout> {
        let version = *self.shared.changes.borrow();
        let mut synced = self.shared.synced.subscribe();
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
        let control = &self.shared.sync;
        let mut is_failing = control.is_failing.subscribe();
        tokio::select! {
            flushed = self.flush(deadline) => flushed.inspect_err(|_| {
                control.is_failing.send_replace(true);
            }),
            _ = is_failing.wait_for(|is_failing| *is_failing) => Ok(()),
            () = control.stopped.cancelled() => Ok(()),
        }
    }
}
