//! Snapshot management. `raft/snapshot-<index>` holds one store version and replaces the log up to
//! that index.
//!
//! The latest two snapshots and the log since the older one are retained, so a corrupt latest
//! snapshot can be removed without data loss. An in-memory server uses the version itself as its
//! snapshot.

mod diverged;
mod integrity;
mod lost;
pub(crate) mod transfer;

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    sync::{Arc, Weak, atomic::AtomicBool},
};

use parking_lot::{Mutex, MutexGuard, RwLock};

#[cfg(any(test, feature = "test-util"))]
use crate::log::simulated_disk::SimulatedDisk;
use crate::{
    error::OpenError,
    reclaim::{Reclaimer, UnlinkedFile},
    rt::channel::Notify,
    snapshot_file::{self, TMP_SUFFIX},
    types::{LogId, SnapshotMeta},
    version::StoreVersion,
};
use lost::Stamp;

/// A complete and verified snapshot from the leader that is not installed yet.
#[derive(Debug)]
pub(crate) struct ReceivedSnapshot {
    pub(crate) version: StoreVersion,
    /// The synced file, or `None` on an in-memory server.
    file: Option<TemporaryFile>,
}

/// A file that is removed when dropped, unless it has been renamed.
#[derive(Debug)]
struct TemporaryFile {
    path: PathBuf,
    file: Arc<File>,
}

impl Drop for TemporaryFile {
    fn drop(&mut self) {
        // A leftover file is removed at the next startup.
        let _ = fs::remove_file(&self.path);
    }
}

/// The content of a snapshot.
#[derive(Clone, Debug)]
pub(crate) enum SnapshotData {
    /// A complete file. It is open, so that it stays readable after it has been replaced.
    File(Arc<File>),
    /// The store itself, for an in-memory server.
    Memory(Box<StoreVersion>),
    Received(Arc<ReceivedSnapshot>),
}

/// Shared handle to this server's snapshots.
#[derive(Clone, Debug, Default)]
pub(crate) struct Snapshots {
    /// Directory that holds the snapshot files, or `None` if snapshots are held in memory.
    directory: Option<Arc<Path>>,
    retained: Arc<Mutex<RetainedSnapshots>>,
    reclaimer: Arc<Reclaimer<UnlinkedFile>>,
    is_unconfirmed_copy: Arc<AtomicBool>,
    read_failure: Arc<Notify>,
    /// Shared by the writers while the directory may differ from `retained`.
    changing: Arc<RwLock<()>>,
    #[cfg(any(test, feature = "test-util"))]
    simulated_disk: Option<SimulatedDisk>,
}

#[derive(Debug, Default)]
struct RetainedSnapshots {
    newest: Option<(SnapshotMeta, SnapshotData)>,
    /// The index of the snapshot before the newest.
    older: Option<u64>,
    /// The files of those two, by index.
    stamps: BTreeMap<u64, Stamp>,
    /// Replaced snapshots that are still being sent, by index.
    in_transfer: Vec<(u64, Weak<File>)>,
}

impl Snapshots {
    /// Creates an empty snapshot store that never writes to disk.
    pub(crate) fn in_memory() -> Self {
        Self::default()
    }

    /// Creates an empty snapshot store without looking at `directory`.
    pub(crate) fn empty_in(directory: &Path) -> Self {
        Self { directory: Some(directory.into()), ..Self::default() }
    }

    /// Writes `version` to a temporary file, so that [`Self::install`] needs no more space. Blocks
    /// on file I/O.
    pub(crate) fn stage(&self, version: StoreVersion) -> io::Result<SnapshotData> {
        let write = |directory: &Arc<Path>| {
            let path = directory.join(format!("{FILE_PREFIX}first{TMP_SUFFIX}"));
            snapshot_file::write(&path, &version)?;
            io::Result::Ok(TemporaryFile { file: Arc::new(File::open(&path)?), path })
        };
        let file = self.directory.as_ref().map(write).transpose()?;
        Ok(SnapshotData::Received(Arc::new(ReceivedSnapshot { version, file })))
    }

    /// Creates an in-memory store that also writes its latest snapshot to `disk`, and loads that.
    #[cfg(any(test, feature = "test-util"))]
    pub(crate) fn on_simulated_disk(
        disk: SimulatedDisk,
    ) -> Result<(Self, StoreVersion), OpenError> {
        let version =
            disk.snapshot().map(|bytes| snapshot_file::parse(&mut io::Cursor::new(bytes)));
        let version =
            version.transpose().map_err(|error| error.into_open_error(Path::new("snapshot")))?;
        let snapshots = Self { simulated_disk: Some(disk), ..Self::default() };
        let version = version.unwrap_or_default();
        if let Some(LogId { index, .. }) = version.applied {
            snapshots.retain(index, version.meta(), SnapshotData::Memory(version.clone().into()));
        }
        Ok((snapshots, version))
    }

    /// Opens the snapshots in `directory`, removes partly written snapshot files, and loads the
    /// newest snapshot.
    pub(crate) fn open(directory: &Path) -> Result<(Self, StoreVersion), OpenError> {
        let io_error =
            |action, path: &Path, source| OpenError::Io { action, path: path.into(), source };
        let listing =
            list_snapshots(directory).map_err(|error| io_error("list", directory, error))?;
        for path in listing.unfinished {
            fs::remove_file(&path).map_err(|error| io_error("remove", &path, error))?;
        }
        let mut retained = RetainedSnapshots::default();
        let mut version = StoreVersion::default();
        let mut indexes = listing.indexes.into_iter();
        if let Some(newest) = indexes.next() {
            let path = snapshot_path(directory, newest);
            let mut file = File::open(&path).map_err(|error| io_error("read", &path, error))?;
            version =
                snapshot_file::parse(&mut file).map_err(|error| error.into_open_error(&path))?;
            if version.applied.map(|id| id.index) != Some(newest) {
                return Err(snapshot_file::ReadError::IndexMismatch.into_open_error(&path));
            }
            retained.newest = Some((version.meta(), SnapshotData::File(Arc::new(file))));
            retained.older = indexes.next();
            let stamp = |index| Some((index, Stamp::read(directory, index).ok()?));
            retained.stamps =
                retained.older.into_iter().chain([newest]).filter_map(stamp).collect();
        }
        let retained = Arc::new(Mutex::new(retained));
        let is_unconfirmed_copy = Arc::new(directory.join(UNCONFIRMED_MARKER).exists().into());
        Ok((Self { retained, is_unconfirmed_copy, ..Self::empty_in(directory) }, version))
    }

    pub(crate) const fn directory(&self) -> Option<&Arc<Path>> {
        self.directory.as_ref()
    }

    /// Saves `version` as the latest snapshot and removes all but the latest two snapshots. Blocks
    /// on file I/O.
    pub(crate) fn save(&self, version: &StoreVersion) -> io::Result<()> {
        let Some(LogId { index, .. }) = version.applied else { return Ok(()) };
        #[cfg(any(test, feature = "test-util"))]
        if let Some(disk) =
            self.simulated_disk.as_ref().filter(|_| self.purgeable_index() <= Some(index))
        {
            disk.write_snapshot(snapshot_file::to_bytes(version)?)?;
        }
        let _changing = self.changing.read_recursive();
        let data = match &self.directory {
            None => SnapshotData::Memory(version.clone().into()),
            Some(directory) => {
                let path = snapshot_path(directory, index);
                snapshot_file::write(&path, version)?;
                SnapshotData::File(Arc::new(File::open(path)?))
            }
        };
        self.retain(index, version.meta(), data);
        Ok(())
    }

    /// Makes a snapshot from the leader the latest one and returns its version. May be repeated
    /// after an error. Blocks on file I/O.
    pub(crate) fn install(
        &self,
        meta: &SnapshotMeta,
        data: SnapshotData,
    ) -> io::Result<StoreVersion> {
        let version = load(meta, data.clone())?;
        let _changing = self.changing.read_recursive();
        if let (SnapshotData::Received(received), Some(directory)) = (&data, &self.directory)
            && let (Some(temporary), Some(LogId { index, .. })) = (&received.file, version.applied)
        {
            let path = snapshot_path(directory, index);
            if temporary.path.try_exists()? {
                fs::rename(&temporary.path, &path)?;
            }
            snapshot_file::sync_directory(&path)?;
            self.retain(index, version.meta(), SnapshotData::File(Arc::new(File::open(path)?)));
        } else {
            self.save(&version)?;
        }
        Ok(version)
    }

    /// Records a durable snapshot and removes the obsolete ones. A build that finishes after a
    /// later snapshot was installed is itself obsolete.
    fn retain(&self, index: u64, meta: SnapshotMeta, data: SnapshotData) {
        let stamp = self.directory.as_ref().and_then(|it| Stamp::read(it, index).ok());
        let mut retained = self.lock();
        let before =
            retained.newest.as_ref().and_then(|(meta, _)| meta.last_log_id).map(|id| id.index);
        if before <= Some(index) {
            let replaced = retained.newest.replace((meta, data));
            if let (Some(before), Some((_, SnapshotData::File(file)))) = (before, replaced) {
                retained.in_transfer.push((before, Arc::downgrade(&file)));
            }
            if before.is_some_and(|before| before < index) {
                retained.older = before;
            }
        }
        retained.in_transfer.retain(|(_, file)| file.strong_count() > 0);
        let in_transfer: Vec<u64> = retained.in_transfer.iter().map(|(index, _)| *index).collect();
        let newest = index.max(before.unwrap_or_default());
        let older = retained.older;
        retained.stamps.remove(&index);
        retained.stamps.extend(stamp.map(|stamp| (index, stamp)));
        retained.stamps.retain(|index, _| *index == newest || Some(*index) == older);
        drop(retained);
        if let Some(directory) = &self.directory {
            remove_obsolete_snapshots(directory, (newest, older), &in_transfer, &self.reclaimer);
        }
    }

    pub(crate) fn newest(&self) -> Option<(SnapshotMeta, SnapshotData)> {
        self.lock().newest.clone()
    }

    /// Returns the size of the latest snapshot file, in bytes.
    pub(crate) fn newest_bytes(&self) -> u64 {
        match self.newest() {
            Some((_, SnapshotData::File(file))) => file.metadata().map_or(0, |file| file.len()),
            _ => 0,
        }
    }

    /// Returns `true` if the latest snapshot has the same log index as `version`.
    pub(crate) fn is_current(&self, version: &StoreVersion) -> bool {
        let newest = self.newest().and_then(|(meta, _)| meta.last_log_id);
        newest.map(|id| id.index) == version.applied.map(|id| id.index)
    }

    /// Returns the index up to which the log can be purged.
    pub(crate) fn purgeable_index(&self) -> Option<u64> {
        let retained = self.lock();
        match &self.directory {
            Some(_) => retained.older,
            None => {
                retained.newest.as_ref().and_then(|(meta, _)| meta.last_log_id).map(|id| id.index)
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, RetainedSnapshots> {
        self.retained.lock()
    }
}

/// Loads the store version from a local or received snapshot. Blocks on file I/O.
pub(crate) fn load(meta: &SnapshotMeta, data: SnapshotData) -> io::Result<StoreVersion> {
    let version = match data {
        SnapshotData::Memory(version) => *version,
        SnapshotData::File(file) => snapshot_file::parse(&mut &*file).map_err(io::Error::other)?,
        SnapshotData::Received(received) => received.version.clone(),
    };
    let membership = meta.last_membership.clone();
    Ok(StoreVersion { applied: meta.last_log_id, membership, ..version })
}

/// Removes the snapshots before `newest`, except `older`. Failures only waste disk space and do not
/// fail the new snapshot.
fn remove_obsolete_snapshots(
    directory: &Path,
    (newest, older): (u64, Option<u64>),
    in_transfer: &[u64],
    reclaimer: &Reclaimer<UnlinkedFile>,
) {
    let retained = |index: &u64| *index >= newest || Some(*index) == older;
    let listing = list_snapshots(directory).map(|listing| listing.indexes).unwrap_or_default();
    for old in listing.into_iter().filter(|index| !retained(index)) {
        let path = snapshot_path(directory, old);
        match UnlinkedFile::remove(&path) {
            // The reclaimer truncates a file, which would break a transfer.
            Ok(Some(file)) if !in_transfer.contains(&old) => reclaimer.free(file),
            Ok(_) => {}
            Err(error) => {
                tracing::warn!(path = %path.display(), %error, "failed to remove an old snapshot; delete it manually");
            }
        }
    }
}

const FILE_PREFIX: &str = "snapshot-";
/// An empty file that exists while [`Snapshots::is_unconfirmed_copy`] holds.
const UNCONFIRMED_MARKER: &str = "snapshot-unconfirmed";

fn snapshot_path(directory: &Path, index: u64) -> PathBuf {
    directory.join(format!("{FILE_PREFIX}{index}"))
}

struct SnapshotListing {
    /// The indexes of the snapshots, newest first.
    indexes: Vec<u64>,
    unfinished: Vec<PathBuf>,
}

/// Lists the snapshots in a directory, ignoring other files.
fn list_snapshots(directory: &Path) -> io::Result<SnapshotListing> {
    let mut listing = SnapshotListing { indexes: Vec::new(), unfinished: Vec::new() };
    for file in fs::read_dir(directory)? {
        let file = file?;
        let name = file.file_name();
        let Some(rest) = name.to_str().and_then(|name| name.strip_prefix(FILE_PREFIX)) else {
            continue;
        };
        if rest.ends_with(TMP_SUFFIX) {
            listing.unfinished.push(file.path());
        } else if let Ok(index) = rest.parse() {
            listing.indexes.push(index);
        }
    }
    listing.indexes.sort_unstable_by(|a, b| b.cmp(a));
    Ok(listing)
}

#[cfg(test)]
mod tests;
