//! Building a snapshot while everything else goes on.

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

/// Writes one version as a snapshot while newer versions are made.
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

    /// A builder for a snapshot of this version.
    pub(super) fn of(&self, version: Arc<Version>) -> Self {
        Self { version: Some(version), ..self.clone() }
    }

    pub(super) const fn snapshots(&self) -> &Snapshots {
        &self.snapshots
    }

    /// The number of attempts that have ended, successfully or not.
    pub(super) fn finished(&self) -> watch::Receiver<u64> {
        self.finished.subscribe()
    }

    /// The number of snapshots that were written since the start.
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

    /// Never fails because of the disk: the log still has everything. Raft is then given the
    /// previous snapshot, and the next attempt is made when the log has grown again.
    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<TypeConfig, SnapshotData>> {
        let running = self.running.clone().lock_owned().await;
        let (version, snapshots) =
            (self.version.take().unwrap_or_default(), self.snapshots.clone());
        let written = rt::blocking(move || {
            let kept = snapshots.keep(&version);
            drop(running);
            kept
        });
        match written.await {
            Ok(Ok(())) => {
                self.built.fetch_add(1, Ordering::Relaxed);
            }
            Ok(Err(error)) => {
                tracing::error!(%error, "no snapshot was written; the log is kept, and it is tried again; make room or mend the disk");
            }
            Err(closed) => tracing::error!(%closed, "no snapshot was written"),
        }
        let (meta, snapshot) = self.snapshots.newest().unwrap_or_else(|| {
            let nothing = Version::default();
            (nothing.meta(), SnapshotData::Memory(nothing.store))
        });
        self.finished.send_modify(|count| *count += 1);
        Ok(SnapshotOf::<TypeConfig, _> { meta, snapshot })
    }
}
