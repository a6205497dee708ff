//! Verifies a running server's log and snapshots, and rewrites damaged ones from memory.
//!
//! Without this, damage stays unnoticed until the files are needed, which is when another server
//! has failed. The store holds every applied entry, so a new snapshot replaces any of these files.

use std::{io, time::Duration};

use failures::Failure;
use openraft::{Raft, async_runtime::watch::WatchReceiver};

use crate::{
    failure::HealthTracker, kept, log::LogStore, machine::StateMachine, rt, types::TypeConfig,
};

const MIN_INTERVAL: Duration = Duration::from_secs(300);
/// Replaces [`MIN_INTERVAL`] in a simulation, whose runs are shorter than that.
const SIMULATED_INTERVAL: Duration = Duration::from_secs(20);
/// Maximum average rate of reading. It lengthens the interval for large files.
const BYTES_PER_SECOND: u64 = 1 << 20;
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Time for which a repair waits for Raft at each step.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) struct Scrubber {
    pub(crate) raft: Raft<TypeConfig, StateMachine>,
    pub(crate) log: LogStore,
    pub(crate) machine: StateMachine,
    pub(crate) health: HealthTracker,
}

impl Scrubber {
    pub(crate) async fn run(self) {
        let snapshots = self.machine.snapshots();
        if snapshots.directory().is_none() {
            return;
        }
        let min_interval = if rt::is_simulated() { SIMULATED_INTERVAL } else { MIN_INTERVAL };
        let mut delay = min_interval;
        let mut backoff = RETRY_INTERVAL;
        loop {
            tokio::select! {
                biased;
                () = self.log.read_failed() => {}
                () = snapshots.read_failed() => {}
                () = rt::sleep(delay) => {}
            }
            self.health.wait_while_degraded().await;
            if self.raft.metrics().borrow_watched().running_state.is_err() {
                return;
            }
            match Box::pin(self.scrub()).await {
                Ok(bytes) => {
                    Failure::Storage.clear("scrub");
                    delay = min_interval.max(Duration::from_secs(bytes / BYTES_PER_SECOND));
                    backoff = RETRY_INTERVAL;
                }
                Err(error) => {
                    failures::raise!(error, Failure::Storage, "scrub", %error, "failed to replace a damaged Raft file; retrying; check the disk");
                    delay = Duration::ZERO;
                    backoff = (backoff * 2).min(min_interval);
                }
            }
            rt::sleep(backoff).await;
        }
    }

    /// Returns the size of the files, once all of them are intact.
    async fn scrub(&self) -> io::Result<u64> {
        let log_bytes = match self.log.verify().await {
            Ok(bytes) => bytes,
            Err(damage) => {
                self.record(&damage).await;
                self.replace_log().await?;
                self.log.verify().await?
            }
        };
        let snapshot_bytes = match self.verify_snapshots().await {
            Ok(bytes) => bytes,
            Err(damage) => {
                self.record(&damage).await;
                self.machine.replace_snapshots().await?;
                self.verify_snapshots().await?
            }
        };
        Ok(log_bytes + snapshot_bytes)
    }

    async fn verify_snapshots(&self) -> io::Result<u64> {
        let snapshots = self.machine.snapshots().clone();
        rt::run_blocking(move || snapshots.verify()).await.map_err(io::Error::other)?
    }

    async fn record(&self, damage: &io::Error) {
        failures::notice!(error, %damage, "found a damaged Raft file; rewriting it from memory; check the disk");
        let Some(directory) = self.machine.snapshots().directory().cloned() else { return };
        let damage = damage.to_string();
        let _ = rt::run_blocking(move || kept::record_damage(&directory, &damage)).await;
    }

    /// Begins a new segment, and purges the earlier ones behind a new snapshot.
    async fn replace_log(&self) -> io::Result<()> {
        self.log.start_segment().await?;
        let publisher = self.machine.publisher();
        // Entries that are not committed in time keep their segment until a later attempt.
        let applied = publisher.wait_applied(self.log.synced_index());
        drop(rt::timeout_at(rt::now() + STEP_TIMEOUT, applied).await);
        let index = publisher.applied_index();
        let metrics = self.raft.data_metrics();
        let mut attempts = self.machine.subscribe_snapshot_attempts();
        self.raft.trigger().snapshot().await.map_err(io::Error::other)?;
        drop(rt::timeout_at(rt::now() + MIN_INTERVAL, attempts.changed()).await);
        // The snapshot is about to be the only copy on this disk.
        if self.verify_snapshots().await.is_err() {
            self.machine.replace_snapshots().await?;
            self.verify_snapshots().await?;
        }
        let deadline = rt::now() + STEP_TIMEOUT;
        let is_purged = || metrics.borrow_watched().purged.is_some_and(|id| id.index >= index);
        while !is_purged() && rt::now() < deadline {
            // Raft purges no further than its latest snapshot.
            self.raft.trigger().purge_log(index).await.map_err(io::Error::other)?;
            rt::sleep(POLL_INTERVAL).await;
        }
        self.log.remove_purged_segments().await
    }
}
