//! Background snapshot building.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use failures::Failure;
use openraft::{RaftSnapshotBuilder, alias::SnapshotOf};

use crate::{
    published::Publisher,
    rt::{
        self,
        channel::{Mutex, watch},
    },
    snapshot::{SnapshotData, Snapshots},
    types::TypeConfig,
    version::StoreVersion,
};

/// Writes a snapshot of one store version in the background while later entries are applied.
#[derive(Clone)]
pub(crate) struct SnapshotWriter {
    /// The version to write, and the value of `replacements` before it was loaded.
    version: Option<(Arc<StoreVersion>, u64)>,
    /// Number of times that the store was replaced by a repair.
    replacements: Arc<AtomicU64>,
    snapshots: Snapshots,
    attempts: Arc<watch::Sender<u64>>,
    written_count: Arc<AtomicU64>,
    /// Held while a snapshot is written.
    write_lock: Arc<Mutex<()>>,
}

impl SnapshotWriter {
    pub(super) fn new(snapshots: Snapshots) -> Self {
        let attempts = Arc::new(watch::channel(0).0);
        Self {
            version: None,
            replacements: Arc::default(),
            snapshots,
            attempts,
            written_count: Arc::default(),
            write_lock: Arc::default(),
        }
    }

    /// Returns a builder that snapshots the published version.
    pub(super) fn for_latest(&self, publisher: &Publisher) -> Self {
        let replacements = self.replacements.load(Ordering::SeqCst);
        Self { version: Some((publisher.version(), replacements)), ..self.clone() }
    }

    /// Makes the published version the only snapshot, and cancels the builds of earlier versions.
    pub(super) async fn replace_snapshots(&self, publisher: &Publisher) -> io::Result<()> {
        self.replacements.fetch_add(1, Ordering::SeqCst);
        let write_lock = self.write_lock.clone().lock_owned().await;
        let version = publisher.version();
        let snapshots = self.snapshots.clone();
        let written = rt::run_blocking(move || {
            let result = snapshots.save_as_only(&version);
            drop(write_lock);
            result
        });
        written.await.map_err(io::Error::other)?
    }

    pub(super) const fn snapshots(&self) -> &Snapshots {
        &self.snapshots
    }

    /// Subscribes to the number of finished snapshot attempts, including failed ones.
    pub(super) fn attempts(&self) -> watch::Receiver<u64> {
        self.attempts.subscribe()
    }

    /// Returns the number of snapshots written since startup.
    pub(super) fn written_count(&self) -> u64 {
        self.written_count.load(Ordering::Relaxed)
    }

    /// Waits until no snapshot is being written.
    pub(super) async fn wait_until_idle(&self) {
        drop(self.write_lock.lock().await);
    }
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotWriter {
    type SnapshotData = SnapshotData;

    /// Builds the snapshot. A disk error is not fatal, because the log is still complete. In that
    /// case the previous snapshot is returned to Raft, and compaction retries later.
    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<TypeConfig, SnapshotData>> {
        let write_lock = self.write_lock.clone().lock_owned().await;
        let (version, replacements) = self.version.take().unwrap_or_default();
        let is_replaced = replacements != self.replacements.load(Ordering::SeqCst);
        let snapshots = self.snapshots.clone();
        let written = rt::run_blocking(move || {
            let result = if is_replaced { Ok(()) } else { snapshots.save(&version) };
            drop(write_lock);
            result
        });
        match written.await {
            Ok(Ok(())) => {
                Failure::Storage.clear("snapshot");
                self.written_count.fetch_add(1, Ordering::Relaxed);
            }
            Ok(Err(error)) => {
                failures::raise!(error, Failure::Storage, "snapshot", %error, "failed to write a snapshot; the log is retained and the snapshot will be retried; free disk space or fix the disk");
            }
            Err(closed) => tracing::error!(%closed, "failed to write a snapshot"),
        }
        let (meta, snapshot) = self.snapshots.newest().unwrap_or_else(|| {
            let empty = StoreVersion::default();
            (empty.meta(), SnapshotData::Memory(empty.into()))
        });
        self.attempts.send_modify(|count| *count += 1);
        Ok(SnapshotOf::<TypeConfig, _> { meta, snapshot })
    }
}
