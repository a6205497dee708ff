//! Verifies a running server's log and snapshots, and rewrites damaged ones from memory.
//!
//! Without this, damage stays unnoticed until the files are needed, which is when another server
//! has failed. The store holds every applied entry, so a new snapshot replaces any of these files.
//!
//! Reading everything is rare. A frequent probe looks only for files that another program has
//! deleted or replaced, and so does a shutdown, after which memory can repair nothing.

use std::{io, sync::atomic::Ordering, time::Duration};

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
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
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
                () = self.probe_failed() => {}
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

    /// Repairs the files if there is a sign of damage. Raft must still be running.
    pub(crate) async fn repair_before_shutdown(&self) {
        if self.is_suspect().await
            && self.health.rejection_reason().is_none()
            && let Err(error) = Box::pin(self.scrub()).await
        {
            tracing::error!(%error, "failed to replace a damaged Raft file");
        }
    }

    /// Writes the final snapshot once Raft has stopped, and reports what the next start will find.
    pub(crate) async fn finish(&self) {
        let can_write = self.health.rejection_reason().is_none();
        let saved = if can_write { self.machine.write_final_snapshot().await } else { Ok(()) };
        if self.is_suspect().await || saved.is_err() && !self.log.is_closed() {
            let verify = async {
                self.log.relink().await?;
                self.log.verify().await?;
                self.verify_snapshots().await
            };
            if let Err(damage) = verify.await {
                return tracing::error!(
                    %damage,
                    "stopping with lost or damaged Raft files; the next start may fail or lack writes, which only other servers or a backup then have; see docs/operations/recovery.md"
                );
            }
        }
        if let Err(error) = saved {
            tracing::warn!(%error, "failed to write a snapshot at shutdown; no data is lost");
        }
    }

    async fn probe_failed(&self) {
        loop {
            rt::next_tick(PROBE_INTERVAL).await;
            if self.is_suspect().await {
                return;
            }
        }
    }

    /// Returns `true` if this or an earlier probe has failed, and no scrub has succeeded since.
    async fn is_suspect(&self) -> bool {
        let log = self.log.clone();
        let snapshots = self.machine.snapshots().clone();
        if snapshots.directory().is_none() || log.is_closed() {
            return false;
        }
        let probe = rt::run_blocking(move || {
            let has_failed = !log.probe() || snapshots.probe().is_err();
            log.needs_scrub().fetch_or(has_failed, Ordering::SeqCst) || has_failed
        });
        probe.await.unwrap_or(false)
    }

    /// Returns the size of the files, once all of them are intact.
    async fn scrub(&self) -> io::Result<u64> {
        let _scrubbing = self.log.scrub_lock().lock().await;
        self.log.relink().await?;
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
                self.replace_snapshots().await?
            }
        };
        self.log.needs_scrub().store(false, Ordering::SeqCst);
        Ok(log_bytes + snapshot_bytes)
    }

    /// Returns the size of the new snapshot.
    async fn replace_snapshots(&self) -> io::Result<u64> {
        let snapshots = self.machine.snapshots().clone();
        rt::run_blocking(move || snapshots.set_aside_foreign())
            .await
            .map_err(io::Error::other)??;
        self.machine.replace_snapshots().await?;
        self.verify_snapshots().await
    }

    async fn verify_snapshots(&self) -> io::Result<u64> {
        let snapshots = self.machine.snapshots().clone();
        rt::run_blocking(move || snapshots.verify()).await.map_err(io::Error::other)?
    }

    async fn record(&self, damage: &io::Error) {
        self.log.needs_scrub().store(true, Ordering::SeqCst);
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
            self.replace_snapshots().await?;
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
