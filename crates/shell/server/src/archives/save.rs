//! Saves the store as a snapshot archive.

use std::{fmt, io, sync::Arc, time::Duration};

use bytes::Bytes;
use consul_format::export::{ConsulVersion, Export, ExportOptions};
use futures_util::stream::BoxStream;
use model::Timestamp;
use raft::rt::{self, channel::Semaphore};
use serde::{Deserialize, Serialize};
use state::MAX_STATE_BYTES;

use super::download;
use crate::{RpcError, read::engine::LeaderContact, replica::Replica};

/// Time without progress after which a download is aborted.
const STALL_TIMEOUT: Duration = Duration::from_secs(300);

/// Maximum number of archives that are written concurrently; further requests wait. Each running
/// save occupies a thread and keeps a version of the store in memory.
const MAX_CONCURRENT_SAVES: usize = 8;
/// Like [`MAX_CONCURRENT_SAVES`], for Consul's format, which is encoded in memory.
const MAX_CONCURRENT_EXPORTS: usize = 2;

/// A request to save a snapshot.
#[derive(Clone, Copy, Debug)]
pub struct SaveArchive {
    /// Allows any server to respond from its local state, even without a leader.
    pub is_stale: bool,
    /// Selects an archive that Consul restores, instead of the native one.
    pub consul: Option<ConsulFormat>,
}

/// Options for an archive in Consul's format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConsulFormat {
    pub version: ConsulVersion,
    pub omit_unsupported: bool,
}

/// A snapshot archive that is generated as it is streamed.
pub struct SavedArchive {
    /// The archive's bytes, which include tokens and keys. An error means that the archive is
    /// incomplete.
    pub chunks: BoxStream<'static, io::Result<Bytes>>,
    /// Index of the last change in the archive.
    pub index: u64,
    /// Notes for the operator, one per line: omitted data, or why a restore would fail.
    pub warning: Option<String>,
    pub contact: LeaderContact,
}

impl fmt::Debug for SavedArchive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SavedArchive").field("index", &self.index).finish_non_exhaustive()
    }
}

/// Streams snapshot archives of the store.
#[derive(Debug)]
pub(crate) struct SnapshotSaver {
    replica: Replica,
    saving: Arc<Semaphore>,
    exporting: Arc<Semaphore>,
}

impl SnapshotSaver {
    pub(crate) fn new(replica: Replica) -> Self {
        Self {
            saving: Arc::new(Semaphore::new(MAX_CONCURRENT_SAVES)),
            exporting: Arc::new(Semaphore::new(MAX_CONCURRENT_EXPORTS)),
            replica,
        }
    }

    /// Starts saving an archive. Writes continue meanwhile, because a store version is immutable.
    pub(crate) async fn save_archive(
        &self,
        contact: LeaderContact,
    ) -> Result<SavedArchive, RpcError> {
        let permit = self.saving.clone().acquire_owned().await;
        let permit = permit.map_err(|error| RpcError::internal(&error))?;
        let (store, term) =
            (self.replica.store(), self.replica.consensus().leadership().borrow().term);
        // The blocking thread holds the permit, because it keeps running if the request is
        // cancelled.
        let prepared =
            rt::run_blocking(move || (store.prepare_archive(term, rt::unix_millis()), permit));
        let (prepared, permit) = prepared.await.map_err(|error| RpcError::internal(&error))?;
        let prepared = prepared.map_err(|error| RpcError::internal(&error))?;
        let (index, warning) = (prepared.meta().index, size_warning(prepared.meta().size));
        if let Some(warning) = &warning {
            failures::notice!(warn, "{warning}");
        }
        let chunks = download::chunks(STALL_TIMEOUT, move |to| {
            let _permit = permit;
            prepared.write_to(to)
        });
        Ok(SavedArchive { chunks, index, warning, contact })
    }

    /// Starts saving an archive in Consul's format. Fails before the first byte if Consul cannot
    /// hold the data.
    pub(crate) async fn export_archive(
        &self,
        ConsulFormat { version, omit_unsupported }: ConsulFormat,
        contact: LeaderContact,
    ) -> Result<SavedArchive, RpcError> {
        let permit = self.exporting.clone().acquire_owned().await;
        let permit = permit.map_err(|error| RpcError::internal(&error))?;
        let store = self.replica.store();
        let datacenter = self.replica.options().datacenter.clone();
        let now = Timestamp::from_millis(rt::unix_millis());
        let options = ExportOptions { version, omit_unsupported, datacenter, now };
        let export = rt::run_blocking(move || (Export::new(&store, &options), permit));
        let (export, permit) = export.await.map_err(|error| RpcError::internal(&error))?;
        let export = export.map_err(|error| RpcError::InvalidRequest(error.to_string()))?;
        let omitted = export.omitted.iter().map(|name| format!("omitted: {name}"));
        let notes: Vec<String> = export.warnings.iter().cloned().chain(omitted).collect();
        for note in &notes {
            failures::notice!(warn, "snapshot for Consul {version}: {note}");
        }
        let warning = (!notes.is_empty()).then(|| notes.join("\n"));
        let index = export.index;
        let chunks = download::chunks(STALL_TIMEOUT, move |to| {
            let _permit = permit;
            export.write_archive(to)
        });
        Ok(SavedArchive { chunks, index, warning, contact })
    }
}

/// Returns a warning if a restore would reject a `state.bin` of `size` bytes.
fn size_warning(size: u64) -> Option<String> {
    (size > MAX_STATE_BYTES).then(|| {
        format!(
            "this snapshot cannot be restored: it holds {size} bytes of data, and the maximum for a restore is {MAX_STATE_BYTES}; delete data and save again, or back up the data directory of the stopped server"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warns_only_above_restore_size_limit() {
        assert_eq!(size_warning(MAX_STATE_BYTES), None);
        let warning = size_warning(MAX_STATE_BYTES + 1).unwrap();
        let start = "this snapshot cannot be restored: it holds 8589934593 bytes";
        assert!(warning.starts_with(start), "{warning}");
    }
}
