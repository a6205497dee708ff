//! The files of a server whose state has differed. An in-memory server has none.

use std::{
    fs::{self, File},
    io::{self, Write},
    path::PathBuf,
};

use super::{FILE_PREFIX, Snapshots, list_snapshots, snapshot_path};
use crate::{
    reclaim::UnlinkedFile,
    snapshot_file::{self, TMP_SUFFIX},
    version::StoreVersion,
};

impl Snapshots {
    /// The names have the prefix of snapshots, so that unfinished files are removed at startup.
    fn diverged_path(&self, suffix: &str) -> Option<PathBuf> {
        Some(self.directory.as_ref()?.join(format!("{FILE_PREFIX}diverged{suffix}")))
    }

    /// Reads the record of the last divergence, if there is one.
    pub(crate) fn read_divergence(&self) -> io::Result<Option<Vec<u8>>> {
        match self.diverged_path(".json").map(fs::read).transpose() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            read => read,
        }
    }

    /// Replaces that record atomically and durably. Blocks on file I/O.
    pub(crate) fn write_divergence(&self, record: &[u8]) -> io::Result<()> {
        let unfinished = self.diverged_path(&format!(".json{TMP_SUFFIX}"));
        let Some((path, unfinished)) = self.diverged_path(".json").zip(unfinished) else {
            return Ok(());
        };
        let mut file = File::create(&unfinished)?;
        file.write_all(record)?;
        file.sync_all()?;
        fs::rename(unfinished, &path)?;
        snapshot_file::sync_directory(&path)
    }

    /// Replaces the copy of a differing state, and returns its path. Blocks on file I/O.
    pub(crate) fn save_diverged(&self, version: &StoreVersion) -> io::Result<Option<PathBuf>> {
        let save = |path: PathBuf| snapshot_file::write(&path, version).map(|()| path);
        self.diverged_path("").map(save).transpose()
    }

    /// Saves `version` and removes every earlier snapshot, so that no startup falls back on one.
    /// Blocks on file I/O.
    pub(crate) fn save_as_only(&self, version: &StoreVersion) -> io::Result<()> {
        self.save(version)?;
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
