//! The log's files: segments that are only appended to ([`segment`]). A commit is one write and one
//! sync. Entries that a snapshot holds go by removing files, which holds up no write.
//!
//! `raft.db` is the segment that is written; the ones before it are `raft.db.1`, `raft.db.2` and so
//! on. `raft.db.watermark` says how far the log must reach ([`watermark`]).

pub(super) mod folder;
mod frame;
mod opening;
mod plan;
mod released;
mod segment;
mod torn_tail;
mod watermark;

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use parking_lot::{Mutex, MutexGuard};

use crate::{
    error::OpenError,
    reclaim::{Reclaimer, Removed},
    rt,
    stored::{self, StoredError, StoredLogId, StoredVote},
    types::{Entry, LogId},
};
use folder::{Directory, Folder, Memory, Name};
use opening::{RESTORE, damaged, load, make, missing_segment, refused};
use plan::Plan;
use segment::{Rows, Segment};
use watermark::Watermark;

/// [`Disk::segment_bytes`] of every log but those of tests.
const SEGMENT_BYTES: u64 = 8 << 20;

/// Number of segments that are removed after one commit, at most.
const REMOVED_AT_ONCE: usize = 4;

/// What the log says of itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum About {
    /// This server's number, written when the log is made.
    Server,
    /// The vote that this server gave last.
    Vote,
    /// Index up to which entries are known to be committed. It is a hint and may lag behind.
    Committed,
    /// Index up to which entries were removed, because a snapshot holds them.
    Purged,
}

/// One change of a commit.
#[derive(Debug)]
pub(super) enum Change {
    Append(u64, Vec<u8>),
    Set(About, Vec<u8>),
    /// Removes the entry with this index and all after it.
    RemoveFrom(u64),
    /// Removes the entry with this index and all before it.
    RemoveTo(u64),
}

/// The open log. It is locked against other processes until [`Self::close`].
#[derive(Debug)]
pub(crate) struct Disk {
    /// The name of the file in errors.
    name: PathBuf,
    /// Size after which a segment is followed by another, in bytes.
    segment_bytes: u64,
    /// `None` when the log is closed. Held for moments only: readers never wait for the disk.
    log: Mutex<Option<Log>>,
    reclaimer: Reclaimer<Arc<Segment>>,
    watermark: Watermark,
    /// Whether the log was created when it was opened.
    is_new: bool,
}

/// What recovery finds in an opened log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Recovered {
    /// This server's number.
    pub(crate) server: u64,
    /// Total size of the entries that the newest snapshot does not hold, in bytes.
    pub(crate) unsnapshotted: u64,
}

/// What is in the files.
#[derive(Clone, Debug)]
struct Log {
    folder: Arc<dyn Folder>,
    /// Earlier segments, oldest first.
    older: Vec<Arc<Segment>>,
    current: Segment,
    rows: Rows,
    /// Whether the file of the current segment may go on after its last whole frame.
    has_rest: bool,
}

impl Log {
    /// The index that the next entry gets: after the last entry, or after the purged ones if there
    /// are no others.
    const fn end(&self) -> u64 {
        self.current.entries.end
    }

    fn purged(&self) -> Option<u64> {
        purged(&self.rows)
    }
}

/// The index up to which entries were removed, because a snapshot holds them.
fn purged(rows: &Rows) -> Option<u64> {
    let id = stored::decode::<StoredLogId>(rows.get(&About::Purged)?).ok()?;
    Some(LogId::from(id).index)
}

impl Disk {
    /// A log in memory, which is gone when this value is dropped.
    pub(crate) fn in_memory() -> Result<Self, OpenError> {
        Self::over("raft log in memory".into(), Arc::new(Memory::default()))
    }

    /// Opens the log whose current segment is at `path`, or makes one.
    pub(crate) fn open(path: &Path) -> Result<Self, OpenError> {
        Self::over(path.into(), Arc::new(Directory::of(path)))
    }

    /// Opens the log in `folder`, or makes one. `name` is its name in errors.
    pub(crate) fn over(name: PathBuf, folder: Arc<dyn Folder>) -> Result<Self, OpenError> {
        let found = load(&folder, &name)?;
        watermark::check(&*folder, found.as_ref(), &name)?;
        let is_new = found.is_none();
        let log = match found {
            Some(log) => {
                torn_tail::report(&log, &name).map_err(|error| refused("read", &name, error))?;
                log
            }
            None => make(folder).map_err(|error| refused("write", &name, error))?,
        };
        let (log, reclaimer) = (Mutex::new(Some(log)), Reclaimer::default());
        let watermark = Watermark::default();
        Ok(Self { name, segment_bytes: SEGMENT_BYTES, log, reclaimer, watermark, is_new })
    }

    /// Reads what the log holds. `snapshot` is the index of the newest snapshot; a log that does
    /// not fit it is refused.
    pub(crate) fn recover(&self, snapshot: Option<u64>) -> Result<Recovered, OpenError> {
        let log = self.log().map_err(|source| refused("read", &self.name, source))?;
        if let Some((number, lost)) = missing_segment(&log) {
            let reason = format!("it is missing, and with it the log before entry {lost}");
            return Err(damaged(&Name::Older(number).beside(&self.name), reason));
        }
        let damaged = |reason| damaged(&self.name, reason);
        let recovered = self.recovered(snapshot).map_err(|source| match source.kind() {
            io::ErrorKind::InvalidData => damaged(source.to_string()),
            _ => refused("read", &self.name, source),
        })?;
        recovered.map_err(damaged)
    }

    fn recovered(&self, snapshot: Option<u64>) -> io::Result<Result<Recovered, String>> {
        let view = self.view()?;
        let Some(server) = view.about(About::Server)? else {
            return Ok(Err("the number of this server is missing".into()));
        };
        let vote: Option<StoredVote> = view.about(About::Vote)?;
        if let (Some(index), None) = (snapshot, vote) {
            return Ok(Err(format!("it is empty, but there is a snapshot of entry {index}")));
        }
        let first = view.segments().next().map(|oldest| oldest.entries.start);
        let begins_after = first.and_then(|first| first.checked_sub(1)).max(view.0.purged());
        if let Some(missing) = begins_after.filter(|index| snapshot < Some(*index)) {
            return Ok(Err(format!(
                "it begins after entry {missing}, and there is no snapshot of that entry or a later one"
            )));
        }
        Ok(Ok(Recovered { server, unsnapshotted: view.bytes_after(snapshot)? }))
    }

    /// Refuses a log that has lost its end: it must reach up to `snapshot`, the index of a snapshot
    /// that this server made of its own log.
    pub(crate) fn reaches(&self, snapshot: Option<u64>) -> Result<(), OpenError> {
        let end = self.end().map_err(|source| refused("read", &self.name, source))?;
        match snapshot {
            Some(index) if end <= index => Err(damaged(
                &self.name,
                format!("it ends before entry {end}, but there is a snapshot of entry {index}"),
            )),
            _ => Ok(()),
        }
    }

    /// The index that the next entry gets: after the last entry, or after the purged ones if there
    /// are no others.
    pub(crate) fn end(&self) -> io::Result<u64> {
        Ok(self.log()?.end())
    }

    /// Reads the files again after an error, since part of a commit may be there. Every entry
    /// before `on_disk` was acknowledged, so it must be there.
    ///
    /// An error of kind `InvalidData` means that trying again does not help.
    pub(crate) fn reopen(&self, on_disk: u64) -> io::Result<()> {
        let log = self.log()?;
        log.current.file.distrust_cache();
        let again = load(&log.folder, &self.name).map_err(|error| match error {
            OpenError::Io { source, .. } => source,
            error => io::Error::new(io::ErrorKind::InvalidData, error.to_string()),
        })?;
        let end = again.as_ref().map_or(0, Log::end);
        if end < on_disk {
            let text = format!(
                "entries up to {on_disk} were acknowledged, and it ends before {end} after an error; {RESTORE}"
            );
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
        if let Some(there) = &mut *self.lock() {
            *there = again.unwrap_or(log);
        }
        Ok(())
    }

    pub(super) fn name(&self) -> &Path {
        &self.name
    }

    pub(crate) const fn is_new(&self) -> bool {
        self.is_new
    }

    /// Makes all changes durable, or none. After an error, [`Self::reopen`] has to come first.
    pub(super) fn commit(&self, changes: &[Change]) -> io::Result<()> {
        let mut log = self.log()?;
        let plan = Plan::of(changes, log.end());
        if log.has_rest {
            // Otherwise, what is left of a frame might follow a shorter one that is written now.
            log.current.file.set_len(log.current.end)?;
        }
        // Before a segment that begins after the purged entries, since it has to say so.
        log.rows.extend(plan.rows.iter().map(|(row, data)| (*row, (*data).into())));
        if plan.begins.is_some() || log.current.end >= self.segment_bytes {
            log.follow(plan.begins)?;
        }
        let frame = log.current.frame(plan.items())?;
        fail::fail_point!("raft-before-commit", |_| Err(io::Error::other("failpoint")));
        log.current.write(&frame)?;
        fail::fail_point!("raft-after-commit", |_| Err(io::Error::other("failpoint")));
        let end = log.current.end + frame.len() as u64;
        log.current.appended(plan.entries.len() as u64, (end, log.current.next_frame + 1));
        log.has_rest = false;
        self.watermark.advance(&log);
        let removed = log.forget();
        if let Some(there) = &mut *self.lock() {
            *there = log;
        }
        removed.into_iter().for_each(|segment| self.reclaimer.free(segment));
        Ok(())
    }

    /// The log as it is now. Later commits do not change what is read through it. Never waits for
    /// the disk.
    pub(super) fn view(&self) -> io::Result<View> {
        self.log().map(View)
    }

    /// Closes the log, which releases its lock.
    pub(super) fn close(&self) {
        let closed = self.lock().take();
        if let Some(log) = closed {
            log.current.trim();
            log.folder.release();
        }
    }

    fn log(&self) -> io::Result<Log> {
        self.lock().clone().ok_or_else(closed)
    }

    fn lock(&self) -> MutexGuard<'_, Option<Log>> {
        self.log.lock()
    }
}

impl Log {
    /// Lets another segment follow the current one. Its first entry is `first`, or else the next.
    fn follow(&mut self, first: Option<u64>) -> io::Result<()> {
        let first = first.unwrap_or_else(|| self.end());
        let (number, next_frame) = (self.current.number, self.current.next_frame);
        let file = self.folder.create(Name::Unfinished)?;
        let next = (number + 1, rt::random());
        let begun = Segment::begin(file, next, (first, next_frame), &self.rows)?;
        self.folder.rename(Name::Current, Name::Older(number))?;
        self.folder.rename(Name::Unfinished, Name::Current)?;
        self.older.push(Arc::new(std::mem::replace(&mut self.current, begun)));
        limit(&mut self.older, first);
        self.has_rest = false;
        Ok(())
    }

    /// Removes the oldest segments if all that they hold is purged, but only some at once. The rest
    /// goes after later commits. Returns those that were removed; their files are still open.
    fn forget(&mut self) -> Vec<Arc<Segment>> {
        let mut removed = Vec::new();
        let Some(purged) = self.purged() else { return removed };
        for _ in 0..REMOVED_AT_ONCE {
            let Some(oldest) = self.older.first() else { break };
            if !oldest.entries.is_empty() && oldest.entries.end > purged.saturating_add(1) {
                break;
            }
            // It only takes room; the next commit tries again.
            if let Err(error) = self.folder.remove(Name::Older(oldest.number)) {
                tracing::debug!(%error, "a part of the raft log that is not needed is left");
                break;
            }
            removed.push(self.older.remove(0));
        }
        removed
    }
}

impl Removed for Arc<Segment> {
    /// A segment is one piece. It is not cut, since a [`View`] may still read it.
    fn free_piece(self) -> Option<Self> {
        None
    }
}

/// Entries from `first` on do not count any more in segments that were written before.
fn limit(older: &mut [Arc<Segment>], first: u64) {
    for segment in older.iter_mut().filter(|segment| segment.entries.end > first) {
        let segment = Arc::make_mut(segment);
        segment.entries.end = first.max(segment.entries.start);
    }
}

/// The log at one moment.
pub(super) struct View(Log);

impl View {
    /// Entries from `start` to `end` (exclusive), in order and without a gap: as many as fit in
    /// `limit` bytes, but at least one.
    pub(super) fn entries(&self, start: u64, end: u64, limit: usize) -> io::Result<Vec<Entry>> {
        let mut entries: Vec<Entry> = Vec::new();
        let mut size = 0;
        self.visit(start, |index, bytes| {
            size += bytes.len();
            if index >= end || (size > limit && !entries.is_empty()) {
                return Ok(false);
            }
            let entry = stored::decode_entry(bytes).map_err(|error| unreadable(index, error))?;
            let expected = entries.last().map_or(index, |last| last.log_id.index + 1);
            if entry.log_id.index != index || index != expected {
                return Err(unreadable(expected, StoredError::Damaged));
            }
            entries.push(entry);
            Ok(true)
        })?;
        Ok(entries)
    }

    /// The last entry.
    pub(super) fn last(&self) -> io::Result<Option<Entry>> {
        let last = self.segments().rev().find(|segment| !segment.entries.is_empty());
        let Some(last) = last.map(|segment| segment.entries.end - 1) else { return Ok(None) };
        if self.0.purged() >= Some(last) {
            return Ok(None);
        }
        Ok(self.entries(last, last + 1, usize::MAX)?.pop())
    }

    /// Total size of the entries after `index`, in bytes.
    pub(super) fn bytes_after(&self, index: Option<u64>) -> io::Result<u64> {
        let mut total = 0;
        self.visit(index.map_or(0, |index| index.saturating_add(1)), |_, bytes| {
            total += bytes.len() as u64;
            Ok(true)
        })?;
        Ok(total)
    }

    /// The value of a row about the log.
    pub(super) fn about<T: serde::de::DeserializeOwned>(
        &self,
        row: About,
    ) -> io::Result<Option<T>> {
        let Some(value) = self.0.rows.get(&row) else { return Ok(None) };
        stored::decode(value).map(Some).map_err(|error| {
            io::Error::new(io::ErrorKind::InvalidData, format!("row {row:?}: {error}"))
        })
    }

    fn segments(&self) -> impl DoubleEndedIterator<Item = &Segment> {
        self.0.older.iter().map(|segment| &**segment).chain([&self.0.current])
    }

    /// Visits entries from `start` on, but none that is purged, until `each` returns false.
    fn visit(
        &self,
        start: u64,
        mut each: impl FnMut(u64, &[u8]) -> io::Result<bool>,
    ) -> io::Result<()> {
        let start = self.0.purged().map_or(start, |purged| start.max(purged.saturating_add(1)));
        for segment in self.segments().filter(|segment| segment.entries.end > start) {
            if !segment.visit(start, &mut each)? {
                break;
            }
        }
        Ok(())
    }
}

fn unreadable(index: u64, error: StoredError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("log entry {index} cannot be read: {error}"))
}

fn closed() -> io::Error {
    io::Error::other("the raft log is closed")
}

#[cfg(test)]
mod tests;
