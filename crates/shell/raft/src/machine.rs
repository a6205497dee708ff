//! Raft's state machine: committed entries become versions of the store. Commands are applied on a
//! thread of their own, so that a batch holds up no task; a single brief one is applied in passing,
//! because waking the thread and being woken again costs several times as much. Building a snapshot
//! holds up neither.

mod applier;
mod builder;

use std::{
    fmt, io,
    sync::{Arc, Mutex},
};

use futures_util::{Stream, TryStreamExt};
use openraft::{
    EntryPayload, OptionalSend,
    alias::SnapshotOf,
    storage::{EntryResponder, RaftStateMachine},
};

use crate::{
    failure::Failure,
    published::Publisher,
    rt::{
        self, Worker,
        channel::{oneshot, watch},
    },
    snapshot::{self, SnapshotData, Snapshots},
    types::{LogId, SnapshotMeta, StoredMembership, TypeConfig},
    version::Version,
};
use applier::{Applier, Done, Job};
use builder::Builder;

pub(crate) use applier::check_agreed;

/// Size of the entries that are applied as one batch, in bytes, approximately.
const BATCH_BYTES: usize = 1 << 20;

/// The state machine. Clones share it.
#[derive(Clone)]
pub(crate) struct Machine {
    /// The thread.
    worker: Arc<Worker<Job>>,
    /// What the thread works with. Raft never asks for two things at a time, so nobody waits here.
    /// The standard mutex, because its poisoning stops the machine after a panic in a command.
    applier: Arc<Mutex<Applier>>,
    publisher: Arc<Publisher>,
    builder: Builder,
    failure: Failure,
}

impl Machine {
    /// Starts the thread with the version from the newest snapshot.
    pub(crate) fn start(
        version: Version,
        snapshots: Snapshots,
        failure: Failure,
        apply_version: u32,
    ) -> io::Result<Self> {
        let publisher = Arc::new(Publisher::new(version.clone()));
        let applier = Applier::new(version, publisher.clone(), failure.clone(), apply_version);
        let applier = Arc::new(Mutex::new(applier));
        let at_work = applier.clone();
        let worker = Worker::start("raft-apply", move |jobs| {
            // After a panic the lock is poisoned, and nothing more may be applied: the jobs are
            // dropped, which tells those who wait.
            if let Ok(mut applier) = at_work.lock() {
                applier.work(jobs);
            }
        })?;
        let builder = Builder::new(snapshots);
        Ok(Self { worker: Arc::new(worker), applier, publisher, builder, failure })
    }

    /// Reports the time of applying each command from now on.
    pub(crate) fn report_to(&self, metrics: &Arc<metrics::Metrics>) {
        if let Ok(mut applier) = self.applier.lock() {
            applier.report_to(metrics.clone());
        }
    }

    pub(crate) fn publisher(&self) -> &Publisher {
        &self.publisher
    }

    /// The number of attempts at a snapshot that have ended, successfully or not.
    pub(crate) fn finished_snapshots(&self) -> watch::Receiver<u64> {
        self.builder.finished()
    }

    /// The number of snapshots that were written since the start.
    pub(crate) fn built_snapshots(&self) -> u64 {
        self.builder.built()
    }

    /// The size of the newest snapshot on disk, in bytes.
    pub(crate) fn snapshot_bytes(&self) -> u64 {
        self.builder.snapshots().newest_bytes()
    }

    /// Writes a last snapshot, after [`Self::close`]. Then the next start need not apply the log
    /// again. That is faster, and a later release with stricter rules does not judge again what
    /// this one accepted.
    pub(crate) async fn keep(&self) {
        let (version, snapshots) = (self.publisher.version(), self.builder.snapshots().clone());
        if snapshots.has(&version) {
            return;
        }
        match rt::blocking(move || snapshots.keep(&version)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => {
                tracing::warn!(%error, "no snapshot was written at the end; the log has everything");
            }
            Err(_) => tracing::warn!("no snapshot was written at the end; the log has everything"),
        }
    }

    /// The index up to which snapshots replace the log.
    pub(crate) fn purgeable(&self) -> Option<u64> {
        self.builder.snapshots().purgeable()
    }

    /// Waits until a running snapshot is written, then ends the thread.
    pub(crate) async fn close(&self) {
        self.worker.close().await;
        self.builder.idle().await;
    }

    async fn ask(&self, job: impl FnOnce(Done) -> Job + Send) -> io::Result<()> {
        let (done, answer) = oneshot::channel();
        self.worker.send(job(done)).map_err(|_| self.stopped())?;
        answer.await.unwrap_or_else(|_| Err(self.stopped()))
    }

    fn stopped(&self) -> io::Error {
        self.failure.keep(io::Error::other("commands are no longer applied"))
    }
}

impl RaftStateMachine<TypeConfig> for Machine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let version = self.publisher.version();
        Ok((version.applied, version.servers.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let mut batch = Vec::new();
        let mut bytes = 0;
        while let Some((entry, responder)) = entries.try_next().await? {
            if let EntryPayload::Normal(write) = &entry.payload {
                bytes += write.0.len();
            }
            batch.push((entry, responder));
            if bytes >= BATCH_BYTES {
                let entries = std::mem::take(&mut batch);
                self.ask(|done| Job::Apply { entries, done }).await?;
                bytes = 0;
            }
        }
        match &*batch {
            [] => return Ok(()),
            [(entry, _)] if Applier::is_brief(entry) => {
                return self.applier.lock().map_err(|_| self.stopped())?.apply(batch);
            }
            _ => {}
        }
        self.ask(|done| Job::Apply { entries: batch, done }).await
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        self.builder.of(self.publisher.version())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        data: SnapshotData,
    ) -> io::Result<()> {
        let (meta, snapshots) = (meta.clone(), self.builder.snapshots().clone());
        let loaded = rt::blocking(move || {
            let version = snapshot::load(&meta, data)?;
            snapshots.keep(&version)?;
            Ok(version)
        });
        let version =
            loaded.await.map_err(io::Error::other)?.map_err(|error| self.failure.keep(error))?;
        self.ask(|done| Job::Install { version, done }).await
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> io::Result<Option<SnapshotOf<TypeConfig, SnapshotData>>> {
        let newest = self.builder.snapshots().newest();
        Ok(newest.map(|(meta, snapshot)| SnapshotOf::<TypeConfig, _> { meta, snapshot }))
    }
}

impl fmt::Debug for Machine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Machine").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
