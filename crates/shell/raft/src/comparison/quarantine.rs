//! The record that this server's state has differed. It is stored beside the snapshots, so that a
//! restart does not end a quarantine.

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use model::{Str, Timestamp, comparison::Divergence};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::{
    leadership::ClusterView,
    rt::{self, channel},
    snapshot::Snapshots,
};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Record {
    pub(super) divergence: Divergence,
    /// Raft IDs of the servers that had the majority's state.
    pub(super) sources: Vec<u64>,
}

pub(super) struct Quarantine {
    view: Arc<ClusterView>,
    snapshots: Snapshots,
    record: Mutex<Option<Record>>,
    /// Raft index at which the store was last replaced. Digests up to it describe the old store.
    repaired_at: AtomicU64,
    begun: channel::Notify,
    /// Held while the record changes and is stored, so that the file has the latest version.
    changing: channel::Mutex<()>,
}

impl Quarantine {
    pub(super) fn load(view: Arc<ClusterView>, snapshots: Snapshots) -> Self {
        // An unreadable record may be that of a quarantine, which the default describes.
        let record: Option<Record> = match snapshots.read_divergence() {
            Ok(bytes) => bytes.map(|bytes| serde_json::from_slice(&bytes).unwrap_or_default()),
            Err(_) => Some(Record::default()),
        };
        if let Some(record) = record.as_ref().filter(|record| !record.divergence.is_repaired) {
            announce(&view, &record.divergence);
        }
        Self {
            view,
            snapshots,
            record: Mutex::new(record),
            repaired_at: AtomicU64::new(0),
            begun: channel::Notify::new(),
            changing: channel::Mutex::default(),
        }
    }

    /// Returns the record, unless the state is repaired and the operator has deleted the copy.
    pub(super) fn divergence(&self) -> Option<Divergence> {
        let divergence = self.record.lock().as_ref()?.divergence.clone();
        let is_deleted = |copy: &String| matches!(Path::new(copy).try_exists(), Ok(false));
        let is_closed = divergence.is_repaired && divergence.copy.as_ref().is_some_and(is_deleted);
        (!is_closed).then_some(divergence)
    }

    pub(super) fn repaired_at(&self) -> u64 {
        self.repaired_at.load(Ordering::Acquire)
    }

    /// Waits until this server is in quarantine.
    pub(super) async fn wait(&self) -> Record {
        loop {
            let record = self.record.lock().clone();
            match record.filter(|record| !record.divergence.is_repaired) {
                Some(record) => return record,
                None => self.begun.notified().await,
            }
        }
    }

    /// Stops reads and elections. During a quarantine, only updates the sources.
    pub(super) async fn begin(
        &self,
        index: u64,
        found_at: Timestamp,
        tables: Vec<Str>,
        sources: Vec<u64>,
    ) {
        self.change(|record| {
            if self.view.is_quarantined() {
                record.sources = sources;
                record.divergence.index = record.divergence.index.max(index);
            } else if index > self.repaired_at() {
                let divergence = Divergence { index, found_at, tables, ..Divergence::default() };
                announce(&self.view, &divergence);
                self.begun.notify_one();
                *record = Record { divergence, sources };
            }
        })
        .await;
    }

    /// Ends the quarantine. The store must be the majority's since `index`, also on disk.
    pub(super) async fn end(&self, index: u64) {
        self.change(|record| {
            self.repaired_at.store(index, Ordering::Release);
            record.divergence.is_repaired = true;
            record.divergence.error = None;
            self.view.set_quarantined(false);
        })
        .await;
    }

    pub(super) async fn change(&self, change: impl FnOnce(&mut Record)) {
        let _changing = self.changing.lock().await;
        let bytes = {
            let mut record = self.record.lock();
            let record = record.get_or_insert_default();
            change(record);
            serde_json::to_vec_pretty(record).unwrap_or_default()
        };
        let snapshots = self.snapshots.clone();
        let is_quarantined = self.view.is_quarantined();
        let written = rt::run_blocking(move || {
            snapshots.write_divergence(&bytes).inspect_err(|_| {
                let stored = snapshots.read_divergence().ok().flatten();
                let stored = stored.and_then(|it| serde_json::from_slice::<Record>(&it).ok());
                if is_quarantined && stored.is_none_or(|it| it.divergence.is_repaired) {
                    drop(snapshots.write_empty_divergence());
                }
            })
        });
        if let Ok(Err(error)) = written.await {
            tracing::warn!(%error, "failed to store the record of a differing state; check the disk");
        }
    }
}

fn announce(view: &ClusterView, divergence: &Divergence) {
    view.set_quarantined(true);
    // Blocking queries must fail now, so that their clients move to another server.
    view.publisher.watchers().fire_all();
    failures::notice!(
        error,
        tables = divergence.tables.join(","),
        index = divergence.index,
        "this server's state differs from the other servers; it serves no reads and does not lead until it has been repaired"
    );
}
