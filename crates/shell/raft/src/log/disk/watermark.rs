//! `raft.db.watermark` records where the log ended at its last commit. Without it, lost entries
//! would be indistinguishable from a torn write, and a deleted log from a first start.
//!
//! The watermark is written after the commit is synced and before the commit is acknowledged, so it
//! is never ahead of the durable log. The watermark file itself is never synced. It is exact after
//! a process kill, but may be outdated or torn after a power failure.
//!
//! ```text
//! checksum u32 │ next frame number u64 │ next entry index u64
//! ```

use std::{
    io,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use failures::Failure;
use parking_lot::Mutex;

use super::{
    Log,
    folder::{LogDirectory, LogFileName, RandomAccessFile},
    frame::{u32_at, u64_at},
    opening::{corruption_error, io_error},
};
use crate::error::OpenError;

/// Size of the file, in bytes.
const FILE_LEN: usize = 20;

/// Writer for the watermark file. The file is created by the first commit.
#[derive(Debug, Default)]
pub(super) struct Watermark {
    file: Mutex<Option<Arc<dyn RandomAccessFile>>>,
    /// `true` if the last write failed.
    is_failing: AtomicBool,
}

impl Watermark {
    /// Records the end of the log after a durable commit. A failed write is logged but not
    /// returned, because the previous, lower watermark is still valid.
    pub(super) fn advance(&self, log: &Log) {
        let written = self.write(&*log.folder, &encode(log.current.next_frame, log.next_index()));
        let was_failing = self.is_failing.swap(written.is_err(), Ordering::Relaxed);
        if was_failing && written.is_ok() {
            Failure::Storage.clear("watermark");
        }
        if let (Err(error), false) = (written, was_failing) {
            failures::raise!(warn, Failure::Storage, "watermark", %error, "cannot write raft.db.watermark; damage to the newest log entries may go undetected");
        }
    }

    /// Returns `false` if the open file was deleted or replaced.
    pub(super) fn is_linked(&self, folder: &dyn LogDirectory) -> bool {
        let file = self.file.lock().clone();
        file.is_none_or(|file| folder.is_linked(LogFileName::Watermark, &*file))
    }

    /// Like [`Self::advance`], but writes the file that has the name now.
    pub(super) fn reopen(&self, log: &Log) {
        *self.file.lock() = None;
        self.advance(log);
    }

    fn write(&self, folder: &dyn LogDirectory, bytes: &[u8]) -> io::Result<()> {
        let open = self.file.lock().clone();
        if let Some(file) = open {
            return file.write(0, bytes);
        }
        let found = folder.open(LogFileName::Watermark)?;
        let file = found.map_or_else(|| folder.create(LogFileName::Watermark), Ok)?;
        *self.file.lock() = Some(file.clone());
        file.write(0, bytes)
    }
}

/// Rejects a log that is missing or ends before the watermark. `name` is the path of `raft.db`.
pub(super) fn check(
    folder: &dyn LogDirectory,
    log: Option<&Log>,
    name: &Path,
) -> Result<(), OpenError> {
    let path = LogFileName::Watermark.to_path(name);
    let failed = |error| io_error("read", &path, error);
    let Some(file) = folder.open(LogFileName::Watermark).map_err(failed)? else { return Ok(()) };
    let Some(log) = log else {
        return Err(corruption_error(
            name,
            "it is missing, but this server has previously written to it".into(),
        ));
    };
    let mut bytes = [0; FILE_LEN];
    if file.len().map_err(failed)? >= FILE_LEN as u64 {
        file.read(0, &mut bytes).map_err(failed)?;
    }
    match decode(&bytes) {
        None => tracing::warn!(
            file = %path.display(),
            "the Raft log watermark is corrupt, possibly after a power failure; cannot verify the end of the log"
        ),
        Some((next_frame, end)) if log.current.next_frame < next_frame => {
            let cause = format!(
                "it ends before entry {}, but entries before {end} were acknowledged",
                log.next_index()
            );
            let remedy = "remove raft.db.watermark to accept the loss, or restore the data directory from a backup";
            return Err(OpenError::Damaged { path: name.into(), cause, remedy });
        }
        Some(_) => {}
    }
    Ok(())
}

fn encode(next_frame: u64, end: u64) -> [u8; FILE_LEN] {
    let mut bytes = [0; FILE_LEN];
    bytes[4..12].copy_from_slice(&next_frame.to_le_bytes());
    bytes[12..].copy_from_slice(&end.to_le_bytes());
    let checksum = crc32fast::hash(&bytes[4..]);
    bytes[..4].copy_from_slice(&checksum.to_le_bytes());
    bytes
}

fn decode(bytes: &[u8; FILE_LEN]) -> Option<(u64, u64)> {
    let is_valid = u32_at(bytes, 0)? == crc32fast::hash(&bytes[4..]);
    is_valid.then_some((u64_at(bytes, 4)?, u64_at(bytes, 12)?))
}
