//! The files of a server whose state has differed, or may differ. An in-memory server has none.

use std::{
    fs::{self, File},
    io,
    path::PathBuf,
    sync::atomic::Ordering,
};

use durable_file::{Mode, mirror};

use super::{
    FILE_PREFIX, SnapshotData, Snapshots, UNCONFIRMED_MARKER, integrity::verify_file,
    list_snapshots, snapshot_path,
};
use crate::{kept, reclaim::UnlinkedFile, snapshot_file, version::StoreVersion};

impl Snapshots {
    fn record_path(&self) -> Option<PathBuf> {
        Some(self.directory.as_ref()?.join(format!("{FILE_PREFIX}diverged.json")))
    }

    /// Reads the record of the last divergence, if there is one.
    pub(crate) fn read_divergence(&self) -> io::Result<Option<Vec<u8>>> {
        match self.record_path().map(fs::read).transpose() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            read => read,
        }
    }

    /// Replaces that record atomically and durably. Blocks on file I/O.
    pub(crate) fn write_divergence(&self, record: &[u8]) -> io::Result<()> {
        let Some(path) = self.record_path() else { return Ok(()) };
        mirror::replace(&path, record, Mode::Private)
    }

    /// Empties the record, which then stands for a quarantine and fits on a full disk.
    pub(crate) fn write_empty_divergence(&self) -> io::Result<()> {
        let Some(path) = self.record_path() else { return Ok(()) };
        mirror::change(&path, Some((&[], Mode::Private)), || File::create(&path)?.sync_all())?;
        snapshot_file::sync_directory(&path)
    }

    /// Saves a state that is about to be replaced, and returns its path. Blocks on file I/O.
    pub(crate) fn save_diverged(&self, version: &StoreVersion) -> io::Result<Option<PathBuf>> {
        let Some(directory) = &self.directory else { return Ok(None) };
        let path = kept::free_state_path(directory)?;
        snapshot_file::write(&path, version)?;
        verify_file(&path).inspect_err(|_| drop(fs::remove_file(&path)))?;
        Ok(Some(path))
    }

    /// Saves a state that differs without a majority, unless one is saved. Blocks on file I/O.
    pub(crate) fn save_disputed(&self, version: &StoreVersion) -> io::Result<()> {
        let Some(directory) = &self.directory else { return Ok(()) };
        let path = directory.join(kept::DISPUTED);
        if path.try_exists()? { Ok(()) } else { snapshot_file::write(&path, version) }
    }

    /// Returns `true` if the state stems from a leader's snapshot, and no comparison has confirmed
    /// it since.
    pub(crate) fn is_unconfirmed_copy(&self) -> bool {
        self.is_unconfirmed_copy.load(Ordering::SeqCst)
    }

    /// Blocks on file I/O.
    pub(crate) fn set_unconfirmed_copy(&self, is_unconfirmed: bool) -> io::Result<()> {
        if let Some(path) = self.directory.as_ref().map(|it| it.join(UNCONFIRMED_MARKER)) {
            if is_unconfirmed {
                mirror::replace(&path, &[], Mode::Private)?;
            } else {
                mirror::remove(&path)?;
            }
        }
        self.is_unconfirmed_copy.store(is_unconfirmed, Ordering::SeqCst);
        Ok(())
    }

    /// Saves `version` and removes every earlier snapshot, so that no startup falls back on one.
    /// Blocks on file I/O.
    pub(crate) fn save_as_only(&self, version: &StoreVersion) -> io::Result<()> {
        // The new file must be known to be intact before it replaces one that may be.
        let staged = self.stage(version.clone())?;
        if let SnapshotData::Received(received) = &staged
            && let Some(temporary) = &received.file
        {
            verify_file(&temporary.path)?;
        }
        let _changing = self.changing.read_recursive();
        self.install(&version.meta(), staged)?;
        let Some((directory, saved)) = self.directory.as_ref().zip(version.applied) else {
            return Ok(());
        };
        self.lock().older.take_if(|older| *older < saved.index);
        for index in list_snapshots(directory)?.indexes {
            if index < saved.index
                && let Some(file) = UnlinkedFile::remove(&snapshot_path(directory, index))?
            {
                self.reclaimer.free(file);
            }
        }
        snapshot_file::sync_directory(&snapshot_path(directory, saved.index))
    }
}
