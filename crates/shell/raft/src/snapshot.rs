//! Snapshot management. `raft/snapshot-<index>` holds one store version and replaces the log up to
//! that index.
//!
//! The latest two snapshots and the log since the older one are retained, so a corrupt latest
//! snapshot can be removed without data loss. An in-memory server uses the version itself as its
//! snapshot.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use parking_lot::{Mutex, MutexGuard};
use state::Store;

use crate::{
    error::OpenError,
    reclaim::{Reclaimer, Unlinked},
    snapshot_file::{self, UNFINISHED},
    types::{LogId, SnapshotMeta},
    version::Version,
};

/// The content of a snapshot.
#[derive(Clone, Debug)]
pub(crate) enum SnapshotData {
    /// The path of a complete file.
    File(PathBuf),
    /// The version itself.
    Memory(Arc<Store>),
}

/// Shared handle to this server's snapshots.
#[derive(Clone, Debug)]
pub(crate) struct Snapshots {
    /// `None` if everything is in memory.
    directory: Option<Arc<Path>>,
    kept: Arc<Mutex<Kept>>,
    reclaimer: Arc<Reclaimer<Unlinked>>,
}

#[derive(Debug, Default)]
struct Kept {
    newest: Option<(SnapshotMeta, SnapshotData)>,
    /// The index of the snapshot before the newest.
    older: Option<u64>,
}

impl Snapshots {
    /// Creates an empty set that never writes to disk.
    pub(crate) fn in_memory() -> Self {
        Self { directory: None, kept: Arc::default(), reclaimer: Arc::default() }
    }

    /// Opens the snapshots in a directory, and reads the newest one. Removes unfinished files.
    pub(crate) fn open(directory: &Path) -> Result<(Self, Version), OpenError> {
        let refused =
            |action, path: &Path, source| OpenError::Io { action, path: path.into(), source };
        let listed = list(directory).map_err(|error| refused("list", directory, error))?;
        for path in listed.unfinished {
            fs::remove_file(&path).map_err(|error| refused("remove", &path, error))?;
        }
        let mut kept = Kept::default();
        let mut version = Version::default();
        let mut indexes = listed.indexes.into_iter();
        if let Some(newest) = indexes.next() {
            let path = path_of(directory, newest);
            version = snapshot_file::read(&path).map_err(|error| unusable(&path, error))?;
            if version.applied.map(|id| id.index) != Some(newest) {
                return Err(unusable(&path, snapshot_file::ReadError::Misnamed));
            }
            kept.newest = Some((version.meta(), SnapshotData::File(path)));
            kept.older = indexes.next();
        }
        let kept = Arc::new(Mutex::new(kept));
        Ok((Self { directory: Some(directory.into()), kept, reclaimer: Arc::default() }, version))
    }

    /// Saves `version` as the latest snapshot and removes all but the latest two. Blocking.
    pub(crate) fn keep(&self, version: &Version) -> io::Result<()> {
        let Some(LogId { index, .. }) = version.applied else { return Ok(()) };
        let data = match &self.directory {
            None => SnapshotData::Memory(version.store.clone()),
            Some(directory) => {
                let path = path_of(directory, index);
                snapshot_file::write(&path, version)?;
                SnapshotData::File(path)
            }
        };
        let mut kept = self.lock();
        let before = kept.newest.replace((version.meta(), data));
        let before = before.and_then(|(meta, _)| meta.last_log_id).map(|id| id.index);
        if before.is_some_and(|before| before < index) {
            kept.older = before;
        }
        let older = kept.older;
        drop(kept);
        if let Some(directory) = &self.directory {
            remove_others(directory, index, older, &self.reclaimer);
        }
        Ok(())
    }

    pub(crate) fn newest(&self) -> Option<(SnapshotMeta, SnapshotData)> {
        self.lock().newest.clone()
    }

    /// Returns the size of the latest snapshot file, in bytes.
    pub(crate) fn newest_bytes(&self) -> u64 {
        match self.newest() {
            Some((_, SnapshotData::File(path))) => fs::metadata(path).map_or(0, |file| file.len()),
            Some((_, SnapshotData::Memory(_))) | None => 0,
        }
    }

    /// Returns `true` if the latest snapshot is at the index of `version`.
    pub(crate) fn has(&self, version: &Version) -> bool {
        let newest = self.newest().and_then(|(meta, _)| meta.last_log_id);
        newest.map(|id| id.index) == version.applied.map(|id| id.index)
    }

    /// Returns the index up to which the log can be purged.
    pub(crate) fn purgeable(&self) -> Option<u64> {
        let kept = self.lock();
        match &self.directory {
            Some(_) => kept.older,
            None => kept.newest.as_ref().and_then(|(meta, _)| meta.last_log_id).map(|id| id.index),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Kept> {
        self.kept.lock()
    }
}

/// Loads the version from a local or received snapshot. Blocking.
pub(crate) fn load(meta: &SnapshotMeta, data: SnapshotData) -> io::Result<Version> {
    let store = match data {
        SnapshotData::Memory(store) => store,
        SnapshotData::File(path) => {
            let read = snapshot_file::read(&path);
            read.map_err(|error| io::Error::other(unusable(&path, error).to_string()))?.store
        }
    };
    Ok(Version { store, applied: meta.last_log_id, servers: meta.last_membership.clone() })
}

/// Removes all snapshots except `newest` and `older`. Failures only waste disk space and do not
/// fail the new snapshot.
fn remove_others(
    directory: &Path,
    newest: u64,
    older: Option<u64>,
    reclaimer: &Reclaimer<Unlinked>,
) {
    let kept = |index: &u64| *index == newest || Some(*index) == older;
    let listed = list(directory).map(|listed| listed.indexes).unwrap_or_default();
    for old in listed.into_iter().filter(|index| !kept(index)) {
        let path = path_of(directory, old);
        match Unlinked::remove(&path) {
            Ok(Some(file)) => reclaimer.free(file),
            Ok(None) => {}
            Err(error) => {
                tracing::warn!(path = %path.display(), %error, "failed to remove an old snapshot; delete it manually");
            }
        }
    }
}

const PREFIX: &str = "snapshot-";

fn path_of(directory: &Path, index: u64) -> PathBuf {
    directory.join(format!("{PREFIX}{index}"))
}

struct Listed {
    /// The indexes of the snapshots, newest first.
    indexes: Vec<u64>,
    unfinished: Vec<PathBuf>,
}

/// Lists the snapshots in a directory. Other files are left alone.
fn list(directory: &Path) -> io::Result<Listed> {
    let mut listed = Listed { indexes: Vec::new(), unfinished: Vec::new() };
    for file in fs::read_dir(directory)? {
        let file = file?;
        let name = file.file_name();
        let Some(rest) = name.to_str().and_then(|name| name.strip_prefix(PREFIX)) else { continue };
        if rest.ends_with(UNFINISHED) {
            listed.unfinished.push(file.path());
        } else if let Ok(index) = rest.parse() {
            listed.indexes.push(index);
        }
    }
    listed.indexes.sort_unstable_by(|a, b| b.cmp(a));
    Ok(listed)
}

fn unusable(path: &Path, error: snapshot_file::ReadError) -> OpenError {
    match error {
        snapshot_file::ReadError::Io(source) => {
            OpenError::Io { action: "read", path: path.into(), source }
        }
        error => OpenError::Damaged {
            path: path.into(),
            reason: format!(
                "{error}; move it away to start from the snapshot before it and the log"
            ),
        },
    }
}

#[cfg(test)]
mod tests;
