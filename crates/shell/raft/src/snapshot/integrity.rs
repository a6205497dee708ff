//! Detects damaged snapshot files, and falls back on the previous snapshot at startup.

use std::{
    fs::{self, File},
    io::{self, BufReader},
    path::Path,
};

use super::{Snapshots, list_snapshots, snapshot_path};
use crate::{
    error::OpenError,
    kept,
    snapshot_file::{self, Verifier},
    version::StoreVersion,
};

const READ_BYTES: usize = 256 << 10;

impl Snapshots {
    /// Like [`Self::open`], but sets a damaged newest snapshot aside if that loses nothing.
    /// `log_covers(previous, newest)` tells if the log has all entries between those snapshots.
    pub(crate) fn open_or_fall_back(
        directory: &Path,
        log_covers: impl FnOnce(Option<u64>, u64) -> bool,
    ) -> Result<(Self, StoreVersion), OpenError> {
        let opened = Self::open(directory);
        let Err(OpenError::Damaged { path, cause, .. }) = &opened else { return opened };
        let indexes = list_snapshots(directory).map(|it| it.indexes).unwrap_or_default();
        let Some(newest) = indexes.first().copied() else { return opened };
        let previous = indexes.get(1).copied();
        let is_intact = |index| verify_file(&snapshot_path(directory, index)).is_ok();
        if !log_covers(previous, newest) || !previous.is_none_or(is_intact) {
            return opened;
        }
        let moved_to = directory.join(kept::DAMAGED_SNAPSHOT);
        fs::rename(path, &moved_to)
            .and_then(|()| snapshot_file::sync_directory(path))
            .map_err(|source| OpenError::Io { action: "move", path: path.clone(), source })?;
        failures::notice!(
            warn,
            file = %path.display(),
            cause,
            moved_to = %moved_to.display(),
            "the newest snapshot is damaged; starting from the previous snapshot and the log, which hold the same data; check the disk"
        );
        Self::open(directory)
    }

    /// Reads the retained files from the disk, and returns their size. Blocks on file I/O.
    pub(crate) fn verify(&self) -> io::Result<u64> {
        let Some(directory) = &self.directory else { return Ok(0) };
        self.probe()?;
        let mut total = 0;
        for index in self.retained_indexes().into_iter().flatten() {
            let path = snapshot_path(directory, index);
            match verify_file(&path) {
                Ok(bytes) => total += bytes,
                // A newer snapshot has replaced the file meanwhile.
                Err(_) if !self.retained_indexes().contains(&Some(index)) => {}
                Err(error) => {
                    return Err(io::Error::other(format!("{}: {error}", path.display())));
                }
            }
        }
        Ok(total)
    }

    pub(super) fn retained_indexes(&self) -> [Option<u64>; 2] {
        let retained = self.lock();
        let newest = retained.newest.as_ref().and_then(|(meta, _)| meta.last_log_id);
        [newest.map(|id| id.index), retained.older]
    }

    /// Reports that a snapshot could not be read for a transfer.
    pub(crate) fn report_read_failure(&self) {
        self.read_failure.notify_one();
    }

    /// Waits for [`Self::report_read_failure`].
    pub(crate) async fn read_failed(&self) {
        self.read_failure.notified().await;
    }
}

pub(super) fn verify_file(path: &Path) -> io::Result<u64> {
    let file = File::open(path)?;
    // Cached pages would hide damage on the disk. Without the advice, they are verified instead.
    let _ = rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed);
    let mut verifier = Verifier::default();
    let bytes = io::copy(&mut BufReader::with_capacity(READ_BYTES, file), &mut verifier)?;
    verifier.finish().map(|()| bytes)
}
