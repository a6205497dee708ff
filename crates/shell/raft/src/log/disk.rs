//! On-disk log storage in append-only segments ([`segment`]). Each commit performs one write and
//! one sync. Purging deletes whole files and does not block writes.
//!
//! `raft.db` is the active segment; older ones are `raft.db.1`, `raft.db.2` and so on.
//! `raft.db.watermark` records the minimum expected end of the log ([`watermark`]).

pub(super) mod folder;
mod frame;
mod legacy;
mod lost;
mod offline;
mod opening;
mod plan;
mod segment;
mod torn_tail;
mod watermark;

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use parking_lot::{Mutex, MutexGuard};

use crate::{
    error::OpenError,
    identity::ClusterId,
    reclaim::{Reclaimable, Reclaimer},
    rt,
    stored::{self, RecordDecodeError, StoredLogId, StoredVote},
    types::{Entry, LogId},
};
use folder::{FsDirectory, LogDirectory, LogFileName, MemoryDirectory};
use lost::Losses;
use opening::{
    RESTORE_HINT, corruption_error, create_log, find_missing_segment, format_error, io_error, load,
};
use plan::CommitPlan;
use segment::{MetadataRecords, Segment};
use watermark::Watermark;

/// Default for [`DiskLog::segment_bytes`]; only tests override it.
const SEGMENT_BYTES: u64 = 8 << 20;

/// Maximum number of segments removed per commit.
const MAX_REMOVALS_PER_COMMIT: usize = 4;

/// Key of a Raft log metadata record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum MetadataKey {
    /// This server's Raft ID, written when the log is created.
    ServerId,
    /// This server's latest vote.
    Vote,
    /// ID of the last entry known to be committed. It is only a hint, and may be behind the real
    /// commit index.
    Committed,
    /// ID of the last entry purged after a snapshot.
    Purged,
    /// ID of the cluster that this server has joined. Absent if it bootstrapped alone.
    ClusterId,
}

/// A single mutation within a commit.
#[derive(Debug)]
pub(super) enum Change {
    Append(u64, Vec<u8>),
    Set(MetadataKey, Vec<u8>),
    /// Removes the entry with this index and all after it.
    RemoveFrom(u64),
    /// Removes the entry with this index and all before it.
    RemoveThrough(u64),
    /// Closes the active segment, whatever its size.
    StartSegment,
    /// Only causes a commit.
    Nothing,
}

/// The open log. It is locked against other processes until [`Self::close`].
#[derive(Debug)]
pub(crate) struct DiskLog {
    /// Path used in error messages.
    name: PathBuf,
    /// Size at which the active segment is rotated, in bytes.
    segment_bytes: u64,
    /// The open log, or `None` once closed. The lock is never held across I/O.
    log: Mutex<Option<Log>>,
    reclaimer: Reclaimer<Arc<Segment>>,
    watermark: Watermark,
    losses: Losses,
    /// `true` if the log did not exist and was created when opened.
    is_new: bool,
}

/// Result of recovering an opened log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RecoveredState {
    /// This server's Raft ID.
    pub(crate) server_id: u64,
    /// `None` if the server has never stored a vote or an entry.
    pub(crate) cluster_id: Option<ClusterId>,
    /// ID of the cluster that the server belongs to if it bootstraps alone.
    pub(crate) bootstrap_id: ClusterId,
    /// Total size of the entries after the latest snapshot, in bytes.
    pub(crate) unsnapshotted_bytes: u64,
}

/// In-memory index of the log files.
#[derive(Clone, Debug)]
struct Log {
    folder: Arc<dyn LogDirectory>,
    /// Earlier segments, oldest first.
    older: Vec<Arc<Segment>>,
    current: Segment,
    metadata: MetadataRecords,
    /// `true` if the active segment may have bytes after its last complete frame.
    has_trailing_bytes: bool,
}

impl Log {
    /// Returns the index of the next entry to append. In an empty log, that is the index after the
    /// last purged entry.
    const fn next_index(&self) -> u64 {
        self.current.entries.end
    }

    fn purged_index(&self) -> Option<u64> {
        purged_index(&self.metadata)
    }
}

/// Returns the index of the last purged entry.
fn purged_index(rows: &MetadataRecords) -> Option<u64> {
    let id = stored::decode::<StoredLogId>(rows.get(&MetadataKey::Purged)?).ok()?;
    Some(LogId::from(id).index)
}

impl DiskLog {
    /// Creates a log that is held only in memory.
    pub(crate) fn in_memory() -> Result<Self, OpenError> {
        Self::open_in("raft log in memory".into(), Arc::new(MemoryDirectory::default()))
    }

    /// Opens or creates the log whose active segment is at `path`.
    pub(crate) fn open(path: &Path) -> Result<Self, OpenError> {
        Self::open_in(path.into(), Arc::new(FsDirectory::new(path)))
    }

    /// Opens or creates the log in `folder`. `name` is used in error messages.
    pub(crate) fn open_in(name: PathBuf, folder: Arc<dyn LogDirectory>) -> Result<Self, OpenError> {
        let found = load(&folder, &name)?;
        watermark::check(&*folder, found.as_ref(), &name)?;
        let is_new = found.is_none();
        let log = match found {
            Some(log) => {
                torn_tail::report(&log, &name).map_err(|error| io_error("read", &name, error))?;
                log
            }
            None => create_log(folder).map_err(|error| io_error("write", &name, error))?,
        };
        let log = Mutex::new(Some(log));
        let reclaimer = Reclaimer::default();
        let watermark = Watermark::default();
        let losses = Losses::default();
        Ok(Self { name, segment_bytes: SEGMENT_BYTES, log, reclaimer, watermark, losses, is_new })
    }

    /// Recovers the log's state at startup. `snapshot` is the index of the latest snapshot. Fails
    /// if the log is inconsistent with that snapshot.
    pub(crate) fn recover(&self, snapshot: Option<u64>) -> Result<RecoveredState, OpenError> {
        let log = self.log().map_err(|source| io_error("read", &self.name, source))?;
        if let Some((number, lost)) = find_missing_segment(&log) {
            let reason = format!("the segment is missing, so log entries before {lost} are lost");
            return Err(corruption_error(&LogFileName::Older(number).to_path(&self.name), reason));
        }
        let recovered = self.try_recover(snapshot).map_err(|source| match source.kind() {
            // The checksums were valid when the log was loaded, so the disk is not the cause.
            io::ErrorKind::InvalidData => format_error(&self.name, &source.to_string()),
            _ => io_error("read", &self.name, source),
        })?;
        recovered.map_err(|cause| corruption_error(&self.name, cause))
    }

    fn try_recover(&self, snapshot: Option<u64>) -> io::Result<Result<RecoveredState, String>> {
        let view = self.view()?;
        let Some(server_id) = view.metadata(MetadataKey::ServerId)? else {
            return Ok(Err("the server ID is missing".into()));
        };
        let vote: Option<StoredVote> = view.metadata(MetadataKey::Vote)?;
        if let (Some(index), None) = (snapshot, vote) {
            return Ok(Err(format!("it is empty, but there is a snapshot of entry {index}")));
        }
        let first = view.segments().next().map(|oldest| oldest.entries.start);
        let begins_after = first.and_then(|first| first.checked_sub(1)).max(view.0.purged_index());
        if let Some(missing) = begins_after.filter(|index| snapshot < Some(*index)) {
            return Ok(Err(format!(
                "it begins after entry {missing}, but no snapshot covers that entry"
            )));
        }
        let stored = view.metadata(MetadataKey::ClusterId)?;
        let bootstrap_id = stored.unwrap_or_else(|| ClusterId::of_single(server_id));
        let cluster_id = (vote.is_some() || view.0.next_index() > 0).then_some(bootstrap_id);
        let unsnapshotted_bytes = view.bytes_after(snapshot)?;
        Ok(Ok(RecoveredState { server_id, cluster_id, bootstrap_id, unsnapshotted_bytes }))
    }

    /// Returns `true` if the log has every entry after the snapshot `previous`, up to `last`.
    pub(crate) fn covers(&self, previous: Option<u64>, last: u64) -> bool {
        self.recover(previous).is_ok() && self.check_covers_snapshot(Some(last)).is_ok()
    }

    /// Reads all segments from the disk, and returns their size.
    pub(super) fn verify(&self) -> io::Result<u64> {
        let view = self.view()?;
        let verify = |segment: &Segment| {
            segment.verify().map(|()| segment.end).map_err(|error| {
                let name = self.name.display();
                io::Error::other(format!("segment {} of {name}: {error}", segment.number))
            })
        };
        view.segments().map(verify).sum()
    }

    /// Checks that the log extends to `snapshot`, the index of a snapshot taken locally. A shorter
    /// log has lost entries.
    pub(crate) fn check_covers_snapshot(&self, snapshot: Option<u64>) -> Result<(), OpenError> {
        let next_index =
            self.next_index().map_err(|source| io_error("read", &self.name, source))?;
        match snapshot {
            Some(index) if next_index <= index => Err(corruption_error(
                &self.name,
                format!(
                    "it ends before entry {next_index}, but there is a snapshot of entry {index}"
                ),
            )),
            _ => Ok(()),
        }
    }

    /// Returns the index of the next entry to append. In an empty log, that is the index after the
    /// last purged entry.
    pub(crate) fn next_index(&self) -> io::Result<u64> {
        Ok(self.log()?.next_index())
    }

    /// Reloads the log files after an I/O error, because the failed commit may have been partly
    /// written. All entries before index `on_disk` were acknowledged and must still be present.
    ///
    /// An `InvalidData` error from this function is permanent and must not be retried.
    pub(crate) fn reopen(&self, on_disk: u64) -> io::Result<()> {
        let mut log = self.log()?;
        log.current.file.drop_page_cache();
        self.relink(&mut log)?;
        let reloaded = load(&log.folder, &self.name).map_err(|error| match error {
            OpenError::Io { source, .. } => source,
            error => io::Error::new(io::ErrorKind::InvalidData, error.to_string()),
        })?;
        let next_index = reloaded.as_ref().map_or(0, Log::next_index);
        if next_index < on_disk {
            let text = format!(
                "entries before {on_disk} were acknowledged, but after an I/O error the log ends before entry {next_index}; {RESTORE_HINT}"
            );
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
        self.publish(reloaded.unwrap_or(log));
        Ok(())
    }

    pub(super) fn is_closed(&self) -> bool {
        self.lock().is_none()
    }

    pub(super) fn moved_to(&self, path: &Path) {
        if let Ok(log) = self.log() {
            log.folder.moved_to(path);
        }
    }

    pub(super) fn commit_delay(&self) -> Duration {
        self.log().map_or(Duration::ZERO, |log| log.folder.commit_delay())
    }

    pub(super) fn name(&self) -> &Path {
        &self.name
    }

    pub(crate) const fn is_new(&self) -> bool {
        self.is_new
    }

    /// Makes all changes durable atomically. After an error, call [`Self::reopen`] before
    /// committing again.
    pub(super) fn commit(&self, changes: &[Change]) -> io::Result<()> {
        let mut log = self.log()?;
        let plan = CommitPlan::new(changes, log.next_index());
        let rotates = plan.new_segment_at.is_some() || log.current.end >= self.segment_bytes;
        // A rotation renames `raft.db`, which must therefore be this log's.
        if self.losses.take_suspicion() || rotates {
            self.relink(&mut log)?;
        }
        if log.has_trailing_bytes {
            // Remove the trailing bytes first. Otherwise part of an old frame could remain after a
            // shorter new frame.
            log.current.file.set_len(log.current.end)?;
        }
        // Update the metadata before rotating: a segment that starts after purged entries must
        // record the purge.
        log.metadata.extend(plan.metadata.iter().map(|(row, data)| (*row, (*data).into())));
        if rotates {
            log.rotate(plan.new_segment_at)?;
        }
        let frame = log.current.encode_frame(plan.items())?;
        fail::fail_point!("raft-before-commit", |_| Err(io::Error::other("failpoint")));
        log.current.write(&frame)?;
        fail::fail_point!("raft-after-commit", |_| Err(io::Error::other("failpoint")));
        let end_offset = log.current.end + frame.len() as u64;
        log.current
            .record_append(plan.entries.len() as u64, (end_offset, log.current.next_frame + 1));
        log.has_trailing_bytes = false;
        self.watermark.advance(&log);
        let removed = log.remove_purged_segments();
        self.publish(log);
        removed.into_iter().for_each(|segment| self.reclaimer.free(segment));
        Ok(())
    }

    /// Returns a point-in-time view that later commits do not affect. Never blocks on I/O.
    pub(super) fn view(&self) -> io::Result<View> {
        self.log().map(View)
    }

    /// Closes the log, which releases its lock.
    pub(super) fn close(&self) {
        let closed_log = self.lock().take();
        if let Some(log) = closed_log {
            log.current.trim();
            log.folder.unlock();
        }
    }

    /// Replaces the index, unless the log is closed.
    fn publish(&self, log: Log) {
        if let Some(slot) = &mut *self.lock() {
            *slot = log;
        }
    }

    fn log(&self) -> io::Result<Log> {
        self.lock().clone().ok_or_else(closed_error)
    }

    fn lock(&self) -> MutexGuard<'_, Option<Log>> {
        self.log.lock()
    }
}

impl Log {
    /// Starts a new active segment at index `first`, or at the next index if `None`.
    fn rotate(&mut self, first: Option<u64>) -> io::Result<()> {
        let first = first.unwrap_or_else(|| self.next_index());
        let number = self.current.number;
        let next_frame = self.current.next_frame;
        let file = self.folder.create(LogFileName::Temporary)?;
        let next = (number + 1, rt::random());
        let segment = Segment::create(file, next, (first, next_frame), &self.metadata)?;
        self.folder.rename(LogFileName::Current, LogFileName::Older(number))?;
        self.folder.rename(LogFileName::Temporary, LogFileName::Current)?;
        self.older.push(Arc::new(std::mem::replace(&mut self.current, segment)));
        truncate_segments(&mut self.older, first);
        self.has_trailing_bytes = false;
        Ok(())
    }

    /// Unlinks a bounded number of fully purged segments, leaving the rest to later commits.
    /// Returns the removed segments, whose files are still open.
    fn remove_purged_segments(&mut self) -> Vec<Arc<Segment>> {
        let mut removed = Vec::new();
        let Some(purged_index) = self.purged_index() else { return removed };
        for _ in 0..MAX_REMOVALS_PER_COMMIT {
            let Some(oldest) = self.older.first() else { break };
            if !oldest.entries.is_empty() && oldest.entries.end > purged_index.saturating_add(1) {
                break;
            }
            // A failed removal only wastes disk space, and the next commit tries again.
            if let Err(error) = self.folder.remove(LogFileName::Older(oldest.number)) {
                tracing::debug!(%error, "failed to remove an obsolete raft log segment");
                break;
            }
            removed.push(self.older.remove(0));
        }
        removed
    }
}

impl Reclaimable for Arc<Segment> {
    /// Frees the whole segment at once by dropping it. The file cannot be truncated gradually,
    /// because a [`View`] may still be reading it.
    fn free_chunk(self) -> Option<Self> {
        None
    }
}

/// Invalidates the entries at or after index `first` in the older segments.
fn truncate_segments(older: &mut [Arc<Segment>], first: u64) {
    for segment in older.iter_mut().filter(|segment| segment.entries.end > first) {
        let segment = Arc::make_mut(segment);
        segment.entries.end = first.max(segment.entries.start);
    }
}

/// A point-in-time view of the log.
pub(super) struct View(Log);

impl View {
    /// Reads consecutive entries in `start..end_index`, up to a total of `max_bytes`. The first
    /// entry is returned even if it exceeds the limit.
    pub(super) fn entries(
        &self,
        start: u64,
        end_index: u64,
        max_bytes: usize,
    ) -> io::Result<Vec<Entry>> {
        let mut entries: Vec<Entry> = Vec::new();
        let mut size = 0;
        self.visit(start, |index, bytes| {
            size += bytes.len();
            if index >= end_index || (size > max_bytes && !entries.is_empty()) {
                return Ok(false);
            }
            let entry = stored::decode_entry(bytes)
                .map_err(|error| unreadable_entry_error(index, error))?;
            let expected = entries.last().map_or(index, |last| last.log_id.index + 1);
            if entry.log_id.index != index || index != expected {
                return Err(unreadable_entry_error(expected, RecordDecodeError::Corrupt));
            }
            entries.push(entry);
            Ok(true)
        })?;
        Ok(entries)
    }

    pub(super) fn last(&self) -> io::Result<Option<Entry>> {
        let last = self.segments().rev().find(|segment| !segment.entries.is_empty());
        let Some(last) = last.map(|segment| segment.entries.end - 1) else { return Ok(None) };
        if self.0.purged_index() >= Some(last) {
            return Ok(None);
        }
        Ok(self.entries(last, last + 1, usize::MAX)?.pop())
    }

    /// Returns the total size of the entries after `index`, in bytes.
    pub(super) fn bytes_after(&self, index: Option<u64>) -> io::Result<u64> {
        let mut total = 0;
        self.visit(index.map_or(0, |index| index.saturating_add(1)), |_, bytes| {
            total += bytes.len() as u64;
            Ok(true)
        })?;
        Ok(total)
    }

    /// Reads a metadata record.
    pub(super) fn metadata<T: serde::de::DeserializeOwned>(
        &self,
        key: MetadataKey,
    ) -> io::Result<Option<T>> {
        let Some(value) = self.0.metadata.get(&key) else { return Ok(None) };
        stored::decode(value).map(Some).map_err(|error| {
            io::Error::new(
                io::ErrorKind::InvalidData,
                format!("invalid metadata record {key:?}: {error}"),
            )
        })
    }

    pub(super) fn segment_count(&self) -> usize {
        self.segments().count()
    }

    fn segments(&self) -> impl DoubleEndedIterator<Item = &Segment> {
        self.0.older.iter().map(|segment| &**segment).chain([&self.0.current])
    }

    /// Calls `each` with the index and bytes of every unpurged entry at or after `start`, until
    /// `each` returns `false`.
    fn visit(
        &self,
        start: u64,
        mut each: impl FnMut(u64, &[u8]) -> io::Result<bool>,
    ) -> io::Result<()> {
        let start = self
            .0
            .purged_index()
            .map_or(start, |purged_index| start.max(purged_index.saturating_add(1)));
        for segment in self.segments().filter(|segment| segment.entries.end > start) {
            if !segment.visit(start, &mut each)? {
                break;
            }
        }
        Ok(())
    }
}

fn unreadable_entry_error(index: u64, error: RecordDecodeError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("log entry {index} cannot be read: {error}"))
}

fn closed_error() -> io::Error {
    io::Error::other("the raft log is closed")
}

#[cfg(test)]
mod tests;
