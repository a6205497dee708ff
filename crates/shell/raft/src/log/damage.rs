//! A running server's handling of log files that the disk or another program has damaged.

use std::{
    io,
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
};

use super::{LogStore, Shared, disk::Change, writer::Job};
use crate::rt::{
    self, PlantedBug,
    channel::{Mutex, Notify},
};

/// The reads that have failed.
#[derive(Debug, Default)]
pub(super) struct ReadFailures {
    /// Index after the highest one from which a read has failed, or 0 while the log is intact.
    end: AtomicU64,
    /// Set if Raft was denied a damaged entry, which stops it.
    has_lost_entry: AtomicBool,
    occurred: Notify,
    /// Set from the first sign of damage in a Raft file until all files are verified.
    needs_scrub: AtomicBool,
    /// Held while the files are verified and repaired.
    scrubbing: Mutex<()>,
}

impl Shared {
    /// Returns `true` if the failure of a read from `start` need not stop Raft, because a snapshot
    /// can replace the entry.
    pub(super) fn tolerates_failed_read(&self, start: u64) -> bool {
        if start > self.commit_index.load(Ordering::SeqCst)
            || self.health.fatal_reason().is_some()
            || PlantedBug::UnreadableEntryStopsRaft.is_planted()
        {
            return false;
        }
        self.read_failures.end.fetch_max(start + 1, Ordering::SeqCst);
        self.read_failures.occurred.notify_one();
        true
    }

    pub(super) fn record_fatal_read(&self, error: &io::Error) {
        // An entry that has a valid checksum would fail in the same way after a restart.
        if error.kind() == io::ErrorKind::InvalidData
            && !PlantedBug::UnreadableEntryStopsRaft.is_planted()
            && self.disk.verify().is_err()
        {
            self.read_failures.has_lost_entry.store(true, Ordering::SeqCst);
        }
    }
}

impl LogStore {
    /// Waits until a read for a follower has failed.
    pub(crate) async fn read_failed(&self) {
        self.shared.read_failures.occurred.notified().await;
    }

    /// Returns `true` if a follower that needs the entries from `index` on cannot get them all.
    pub(crate) fn is_unreadable_from(&self, index: u64) -> bool {
        index < self.shared.read_failures.end.load(Ordering::SeqCst)
    }

    /// Returns `true` if an entry was damaged before this server had applied it.
    pub(crate) fn has_lost_entry(&self) -> bool {
        self.shared.read_failures.has_lost_entry.load(Ordering::SeqCst)
    }

    pub(crate) fn needs_scrub(&self) -> &AtomicBool {
        &self.shared.read_failures.needs_scrub
    }

    pub(crate) fn scrub_lock(&self) -> &Mutex<()> {
        &self.shared.read_failures.scrubbing
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.shared.disk.is_closed()
    }

    /// Returns `false` if a file may have been deleted or replaced. Blocks on file I/O.
    pub(crate) fn probe(&self) -> bool {
        self.shared.disk.probe()
    }

    /// Copies back the files that were deleted or replaced. Writes are rejected while that fails.
    pub(crate) async fn relink(&self) -> io::Result<()> {
        let shared = self.shared.clone();
        if !rt::run_blocking(move || shared.disk.has_lost_name()).await.map_err(io::Error::other)? {
            return Ok(());
        }
        self.shared.disk.request_relink();
        self.send_and_wait(|done| Job::Commit { change: Change::Nothing, done }).await
    }

    /// Reads all segments from the disk, and returns their size.
    pub(crate) async fn verify(&self) -> io::Result<u64> {
        let shared = self.shared.clone();
        let bytes =
            rt::run_blocking(move || shared.disk.verify()).await.map_err(io::Error::other)??;
        self.shared.read_failures.end.store(0, Ordering::SeqCst);
        Ok(bytes)
    }

    /// Continues the log in a new file, which repeats the metadata from memory.
    pub(crate) async fn start_segment(&self) -> io::Result<()> {
        self.send_and_wait(|done| Job::Commit { change: Change::StartSegment, done }).await
    }

    /// Commits until no more segments are removed, because one commit removes only a few.
    pub(crate) async fn remove_purged_segments(&self) -> io::Result<()> {
        loop {
            let before = self.shared.disk.view()?.segment_count();
            self.send_and_wait(|done| Job::Commit { change: Change::Nothing, done }).await?;
            if self.shared.disk.view()?.segment_count() >= before {
                return Ok(());
            }
        }
    }
}
