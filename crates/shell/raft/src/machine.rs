//! The Raft state machine. It applies committed entries to produce new store versions.
//!
//! Commands are applied on a dedicated thread, so that large batches do not block the async
//! runtime. A single cheap command is applied inline instead, because handing it to the thread
//! would cost several times more than applying it. Snapshots are built while later entries are
//! applied.

mod applier;
mod builder;
pub(crate) mod marker;
mod replacement;

use std::{
    fmt, io,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures_util::{Stream, TryStreamExt};
use openraft::{
    EntryPayload, OptionalSend,
    alias::SnapshotOf,
    storage::{EntryResponder, RaftStateMachine},
};

use crate::{
    failure::HealthTracker,
    published::Publisher,
    rt::{
        self, Worker,
        channel::{oneshot, watch},
    },
    snapshot::{SnapshotData, Snapshots},
    types::{LogId, SnapshotMeta, StoredMembership, TypeConfig},
    version::StoreVersion,
};
use applier::{Applier, CompletionSender, Job};
use builder::SnapshotWriter;
use marker::ApplyMarker;

pub(crate) use applier::check_apply_version;

/// Approximate maximum size of an apply batch, in bytes.
const MAX_BATCH_BYTES: usize = 1 << 20;

const INSTALL_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Shared handle to the state machine.
#[derive(Clone)]
pub(crate) struct StateMachine {
    worker: Arc<Worker<Job>>,
    /// State for applying entries. The lock is uncontended, because Raft serializes its calls. A
    /// `std` mutex is used so that a panic in a command poisons the lock and stops the state
    /// machine.
    applier: Arc<Mutex<Applier>>,
    publisher: Arc<Publisher>,
    builder: SnapshotWriter,
    health: HealthTracker,
    marker: ApplyMarker,
    /// Held while the store changes, so that its replacement can wait for a stable index.
    pub(crate) gate: Arc<rt::channel::Mutex<()>>,
}

impl StateMachine {
    /// Starts the apply thread from the version restored from the latest snapshot.
    pub(crate) fn start(
        version: StoreVersion,
        snapshots: Snapshots,
        health: HealthTracker,
        apply_version: u32,
    ) -> io::Result<Self> {
        let publisher = Arc::new(Publisher::new(version.clone()));
        let applier = Applier::new(version, publisher.clone(), health.clone(), apply_version);
        let applier = Arc::new(Mutex::new(applier));
        let thread_applier = applier.clone();
        let worker = Worker::start("raft-apply", move |jobs| {
            // A poisoned lock means a command panicked. Apply nothing more; dropping the jobs
            // notifies their waiters.
            if let Ok(mut applier) = thread_applier.lock() {
                applier.run_jobs(jobs);
            }
        })?;
        let builder = SnapshotWriter::new(snapshots);
        Ok(Self {
            worker: Arc::new(worker),
            applier,
            publisher,
            builder,
            health,
            marker: ApplyMarker::default(),
            gate: Arc::default(),
        })
    }

    /// Enables the record of the entries that this server does not survive.
    pub(crate) fn with_marker(self, marker: ApplyMarker) -> Self {
        if let Ok(mut applier) = self.applier.lock() {
            applier.marker = marker.clone();
        }
        Self { marker, ..self }
    }

    /// Enables per-command apply latency metrics.
    pub(crate) fn set_metrics(&self, metrics: &Arc<metrics::Metrics>) {
        if let Ok(mut applier) = self.applier.lock() {
            applier.set_metrics(metrics.clone());
        }
    }

    pub(crate) const fn publisher(&self) -> &Arc<Publisher> {
        &self.publisher
    }

    pub(crate) const fn snapshots(&self) -> &Snapshots {
        self.builder.snapshots()
    }

    /// Subscribes to the count of finished snapshot attempts, including failures.
    pub(crate) fn subscribe_snapshot_attempts(&self) -> watch::Receiver<u64> {
        self.builder.attempts()
    }

    /// Returns the number of snapshots written since startup.
    pub(crate) fn snapshot_count(&self) -> u64 {
        self.builder.written_count()
    }

    /// Returns the size of the latest snapshot file, in bytes.
    pub(crate) fn snapshot_bytes(&self) -> u64 {
        self.builder.snapshots().newest_bytes()
    }

    /// Writes a final snapshot after [`Self::close`], so that the next startup need not replay the
    /// log. That makes startup faster. It also prevents a later release with stricter validation
    /// from rejecting commands that were already accepted.
    pub(crate) async fn write_final_snapshot(&self) -> io::Result<()> {
        let version = self.publisher.version();
        let snapshots = self.builder.snapshots().clone();
        if snapshots.is_current(&version) {
            return Ok(());
        }
        rt::run_blocking(move || snapshots.save(&version)).await.map_err(io::Error::other)?
    }

    /// Returns the index up to which the log can be purged.
    pub(crate) fn purgeable_index(&self) -> Option<u64> {
        self.builder.snapshots().purgeable_index()
    }

    /// Stops the apply thread and waits for any snapshot in progress.
    pub(crate) async fn close(&self) {
        self.worker.close().await;
        self.builder.wait_until_idle().await;
    }

    async fn submit(&self, job: impl FnOnce(CompletionSender) -> Job + Send) -> io::Result<()> {
        let (done, receiver) = oneshot::channel();
        self.worker.send(job(done)).map_err(|_| self.stopped_error())?;
        receiver.await.unwrap_or_else(|_| Err(self.stopped_error()))
    }

    fn stopped_error(&self) -> io::Error {
        let error = io::Error::other("the state machine has stopped");
        // Raft may still be applying entries during a shutdown, which is no failure.
        if self.worker.is_closed() && !self.applier.is_poisoned() {
            return error;
        }
        self.health.record_fatal(error)
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = SnapshotWriter;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let version = self.publisher.version();
        Ok((version.applied, version.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let _gate = self.gate.lock().await;
        let mut batch = Vec::new();
        let mut bytes = 0;
        while let Some((entry, responder)) = entries.try_next().await? {
            if let EntryPayload::Normal(write) = &entry.payload {
                bytes += write.0.len();
            }
            batch.push((entry, responder));
            if bytes >= MAX_BATCH_BYTES {
                let entries = std::mem::take(&mut batch);
                self.submit(|done| Job::Apply { entries, done }).await?;
                bytes = 0;
            }
        }
        let single = match &mut *batch {
            [] => return Ok(()),
            // A replayed entry is decoded only once it is marked.
            [(entry, _)] if !self.marker.is_replayed(entry.log_id) => {
                Applier::decode_if_small(entry)
            }
            _ => None,
        };
        if single.as_ref().is_some_and(|decoded| decoded.envelope().command.is_cheap()) {
            return self.applier.lock().map_err(|_| self.stopped_error())?.apply(batch);
        }
        self.submit(|done| Job::Apply { entries: batch, done }).await
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotWriter {
        self.builder.for_latest(&self.publisher)
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        data: SnapshotData,
    ) -> io::Result<()> {
        // Raft has already accepted the snapshot and would stop for good on an error, so retry.
        let mut has_failed = false;
        let version = loop {
            let meta = meta.clone();
            let data = data.clone();
            let snapshots = self.snapshots().clone();
            let installed = rt::run_blocking(move || snapshots.install(&meta, data)).await;
            match installed.map_err(io::Error::other)? {
                Ok(version) => break version,
                Err(error) => self.health.set_degraded(&format!(
                    "cannot install a snapshot: {error}; free disk space or fix the disk, and the server will resume automatically"
                )),
            }
            has_failed = true;
            rt::sleep(INSTALL_RETRY_INTERVAL).await;
            if self.worker.is_closed() {
                return Err(self.stopped_error());
            }
        };
        if has_failed {
            self.health.clear_degraded();
        }
        let _gate = self.gate.lock().await;
        self.submit(|done| Job::Install { version, done }).await
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> io::Result<Option<SnapshotOf<TypeConfig, SnapshotData>>> {
        let newest = self.builder.snapshots().newest();
        Ok(newest.map(|(meta, snapshot)| SnapshotOf::<TypeConfig, _> { meta, snapshot }))
    }
}

impl fmt::Debug for StateMachine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StateMachine").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
