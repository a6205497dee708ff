//! Background snapshot building.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use openraft::{RaftSnapshotBuilder, alias::SnapshotOf};

use crate::{
    rt::{
        self,
        channel::{Mutex, watch},
    },
    snapshot::{SnapshotData, Snapshots},
    types::TypeConfig,
    version::Version,
};

/// Writes a snapshot of one version while later entries are applied.
#[derive(Clone)]
pub(crate) struct Builder {
    version: Option<Arc<Version>>,
    snapshots: Snapshots,
    finished: Arc<watch::Sender<u64>>,
    built: Arc<AtomicU64>,
    /// Held while a snapshot is written.
    running: Arc<Mutex<()>>,
}

impl Builder {
    pub(super) fn new(snapshots: Snapshots) -> Self {
        let finished = Arc::new(watch::channel(0).0);
        Self { version: None, snapshots, finished, built: Arc::default(), running: Arc::default() }
    }

    /// Returns a builder that snapshots `version`.
    pub(super) fn for_version(&self, version: Arc<Version>) -> Self {
        Self { version: Some(version), ..self.clone() }
    }

    pub(super) const fn snapshots(&self) -> &Snapshots {
        &self.snapshots
    }

    /// Subscribes to the count of finished attempts, including failures.
    pub(super) fn finished(&self) -> watch::Receiver<u64> {
        self.finished.subscribe()
    }

    /// Returns the number of snapshots written since startup.
    pub(super) fn built(&self) -> u64 {
        self.built.load(Ordering::Relaxed)
    }

    /// Waits until no snapshot is being written.
    pub(super) async fn idle(&self) {
        drop(self.running.lock().await);
    }
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = SnapshotData;

    /// Builds the snapshot. A disk error is not fatal, because the log is still complete: Raft gets
    /// the previous snapshot, and compaction retries later.
    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<TypeConfig, SnapshotData>> {
        let running = self.running.clone().lock_owned().await;
        let (version, snapshots) =
            (self.version.take().unwrap_or_default(), self.snapshots.clone());
        let written = rt::blocking(move || {
            let result = snapshots.save(&version);
            drop(running);
            result
        });
        match written.await {
            Ok(Ok(())) => {
                self.built.fetch_add(1, Ordering::Relaxed);
            }
            Ok(Err(error)) => {
                tracing::error!(%error, "failed to write a snapshot; the log is retained and the snapshot will be retried; free disk space or fix the disk");
            }
            Err(closed) => tracing::error!(%closed, "failed to write a snapshot"),
        }
        let (meta, snapshot) = self.snapshots.newest().unwrap_or_else(|| {
            let empty = Version::default();
            (empty.meta(), SnapshotData::Memory(empty.store))
        });
        self.finished.send_modify(|count| *count += 1);
        Ok(SnapshotOf::<TypeConfig, _> { meta, snapshot })
    }
}
