//! The Raft log store. Entries, vote and metadata live in `raft/raft.db` and older segments
//! ([`disk`]), are written by one thread ([`writer`]), and are read from memory where possible
//! ([`tail`]).

mod damage;
mod disk;
#[cfg(any(test, feature = "test-util"))]
pub(crate) mod simulated_disk;
mod stall;
mod tail;
mod writer;

use std::{
    fmt::Debug,
    io,
    ops::{Bound, RangeBounds},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use futures_util::{Stream, TryStreamExt, stream};
use metrics::Metrics;
use openraft::{
    OptionalSend,
    storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage},
};
use parking_lot::{Mutex, MutexGuard};

use crate::{
    failure::HealthTracker,
    identity::ClusterId,
    rt::{
        self, CancellableSleep, Closed, Worker,
        channel::{Notify, oneshot},
    },
    stored::{StoredLogId, StoredVote},
    types::{Entry, LogId, TypeConfig, Vote},
};
use damage::ReadFailures;
use disk::Change;
use stall::StallDetector;
use tail::Tail;
use writer::{CompletionSender, FlushCallback, Job, Writer};

pub(crate) use disk::{DiskLog, MetadataKey, RecoveredState};

/// Maximum size of a batched read, in bytes.
const MAX_READ_BYTES: usize = 1 << 20;

/// Maximum number of retries of a failed log read. Retries during a known disk failure are not
/// counted.
const MAX_READ_RETRIES: u32 = 5;
const READ_RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Shared handle to this server's Raft log.
#[derive(Clone, Debug)]
pub(crate) struct LogStore {
    shared: Arc<Shared>,
    writer: Arc<Worker<Job>>,
}

/// Shared read-only handle to the log.
#[derive(Clone, Debug)]
pub(crate) struct LogReader {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    disk: DiskLog,
    tail: Mutex<Tail>,
    counters: LogCounters,
    growth: UnsnapshottedSize,
    health: HealthTracker,
    stall: StallDetector,
    /// Delay between write retries, interrupted by shutdown.
    retry_delay: CancellableSleep,
    metrics: OnceLock<Arc<Metrics>>,
    read_failures: ReadFailures,
    commit_index: AtomicU64,
    /// Set if `commit_index` has changed since [`LogStore::flush_commit_index`].
    has_new_commit_index: AtomicBool,
}

/// Activity counters since the log was opened.
#[derive(Debug, Default)]
pub(crate) struct LogCounters {
    /// Number of commits, each with one fsync.
    pub(crate) commits: AtomicU64,
    /// Total number of entries written by all commits.
    pub(crate) entries: AtomicU64,
}

/// Tracks the total size of the entries not yet covered by a snapshot, in bytes.
#[derive(Debug)]
struct UnsnapshottedSize {
    bytes: AtomicU64,
    limit: AtomicU64,
    reached: Notify,
}

impl UnsnapshottedSize {
    fn add(&self, bytes: u64) {
        let total = self.bytes.fetch_add(bytes, Ordering::SeqCst) + bytes;
        if total >= self.limit.load(Ordering::SeqCst) {
            self.reached.notify_one();
        }
    }
}

impl LogStore {
    /// Starts the writer thread. `unsnapshotted` is the size in bytes of the entries after the
    /// latest snapshot.
    pub(crate) fn start(
        disk: DiskLog,
        unsnapshotted: u64,
        health: HealthTracker,
    ) -> io::Result<Self> {
        let growth = UnsnapshottedSize {
            bytes: AtomicU64::new(unsnapshotted),
            limit: AtomicU64::new(u64::MAX),
            reached: Notify::new(),
        };
        let tail = Mutex::new(Tail::starting_at(disk.next_index()?));
        let counters = LogCounters::default();
        let retry_delay = CancellableSleep::default();
        let metrics = OnceLock::new();
        let stall = StallDetector::default();
        let shared = Arc::new(Shared {
            disk,
            tail,
            counters,
            growth,
            health,
            stall,
            retry_delay,
            metrics,
            read_failures: ReadFailures::default(),
            commit_index: 0.into(),
            has_new_commit_index: false.into(),
        });
        let mut writer = Writer::new(shared.clone());
        let writer = Arc::new(Worker::start_resumable("raft-log", move |jobs| writer.write(jobs))?);
        Ok(Self { shared, writer })
    }

    /// Enables append latency metrics. Later calls are ignored.
    pub(crate) fn set_metrics(&self, metrics: &Arc<Metrics>) {
        self.shared.metrics.get_or_init(|| metrics.clone());
    }

    /// Returns the cause and the fix while a commit has been waiting for the disk for too long.
    pub(crate) fn stall(&self) -> Option<&'static str> {
        self.shared.stall.check()
    }

    /// Returns the index of the last entry that is durable on this server.
    pub(crate) fn synced_index(&self) -> u64 {
        self.shared.tail().first_unflushed_index().saturating_sub(1)
    }

    pub(crate) fn counters(&self) -> &LogCounters {
        &self.shared.counters
    }

    /// Waits until the total size of the entries not covered by a snapshot reaches `limit` bytes,
    /// then resets that total.
    pub(crate) async fn wait_for_growth(&self, limit: u64) {
        let growth = &self.shared.growth;
        growth.limit.store(limit, Ordering::SeqCst);
        while growth.bytes.load(Ordering::SeqCst) < limit {
            growth.reached.notified().await;
        }
        growth.bytes.store(0, Ordering::SeqCst);
    }

    pub(crate) async fn save_cluster_id(&self, id: ClusterId) -> io::Result<()> {
        self.save_cluster_id_with_vote(id, None).await
    }

    /// Stores the cluster ID and the vote in one commit.
    pub(crate) async fn save_cluster_id_with_vote(
        &self,
        id: ClusterId,
        vote: Option<Vote>,
    ) -> io::Result<()> {
        self.send_and_wait(|done| Job::SaveClusterId { id, vote, done }).await
    }

    /// Stores the commit index without waiting for the next entry.
    pub(crate) fn flush_commit_index(&self) {
        if self.shared.has_new_commit_index.swap(false, Ordering::SeqCst) {
            // This fails only after the log was closed, which has stored the index.
            drop(self.send(Job::FlushCommitted));
        }
    }

    pub(crate) fn moved_to(&self, path: &std::path::Path) {
        self.shared.disk.moved_to(path);
    }

    /// Disables retries of failed commits, for shutdown.
    pub(crate) fn stop_retrying(&self) {
        self.shared.retry_delay.cancel();
    }

    /// Flushes queued writes and closes the file.
    pub(crate) async fn close(&self) {
        self.writer.close().await;
        self.shared.disk.close();
    }

    fn send(&self, job: Job) -> io::Result<()> {
        self.writer.send(job).map_err(|Closed| self.closed_error())
    }

    /// Submits a job and waits until it is durable.
    async fn send_and_wait(
        &self,
        job: impl FnOnce(CompletionSender) -> Job + Send,
    ) -> io::Result<()> {
        let (done, receiver) = oneshot::channel();
        self.send(job(done))?;
        receiver.await.unwrap_or_else(|_| Err(self.closed_error()))
    }

    fn closed_error(&self) -> io::Error {
        let reason = self.shared.health.fatal_reason();
        io::Error::other(reason.as_deref().unwrap_or("the raft log is closed").to_owned())
    }
}

impl Shared {
    fn record_commit(&self, changes: &[Change]) {
        let appended = || {
            changes.iter().filter_map(|change| match change {
                Change::Append(_, bytes) => Some(bytes.len() as u64),
                Change::Set(..)
                | Change::RemoveFrom(_)
                | Change::RemoveThrough(_)
                | Change::StartSegment
                | Change::Nothing => None,
            })
        };
        self.counters.commits.fetch_add(1, Ordering::Relaxed);
        self.counters.entries.fetch_add(appended().count() as u64, Ordering::Relaxed);
        self.growth.add(appended().sum());
    }

    fn tail(&self) -> MutexGuard<'_, Tail> {
        self.tail.lock()
    }

    /// Like [`Self::read`], but retries while the disk is failing, because returning a read error
    /// would stop Raft.
    async fn read_with_retry(&self, start: u64, end: u64, limit: usize) -> io::Result<Vec<Entry>> {
        let mut attempts = MAX_READ_RETRIES;
        loop {
            let error = match self.read(start, end, limit) {
                Err(error) if error.kind() != io::ErrorKind::InvalidData && attempts > 0 => error,
                result => return result,
            };
            // After a permanent failure the writer never reopens the file, so a retry cannot
            // succeed.
            if self.health.fatal_reason().is_some() {
                return Err(error);
            }
            // During a known disk failure, retry without limit. Otherwise allow only a few retries,
            // in case the writer is about to report a disk failure.
            if self.health.rejection_reason().is_none() {
                attempts -= 1;
            }
            tracing::debug!(%error, "retrying raft log read");
            rt::sleep(READ_RETRY_INTERVAL).await;
            self.health.wait_while_degraded().await;
        }
    }

    /// Reads the entries in `start..end`, up to a total of `limit` bytes. The first entry is
    /// returned even if it exceeds the limit.
    fn read(&self, start: u64, end: u64, limit: usize) -> io::Result<Vec<Entry>> {
        let (start, mut newer, boundary, view) = {
            let tail = self.tail();
            let start = tail.purged().map_or(start, |purged| start.max(purged.index + 1));
            let boundary = tail.first_index().unwrap_or(u64::MAX);
            // Take the disk view while the tail is locked. Otherwise an entry could be evicted from
            // the tail in between, and be missed by both reads.
            let view = if start < boundary.min(end) { Some(self.disk.view()?) } else { None };
            (start, tail.entries(start, end, limit), boundary, view)
        };
        let Some(view) = view else { return Ok(newer) };
        let mut entries = view.entries(start, end.min(boundary), limit)?;
        let mut remaining = limit.saturating_sub(entries.iter().map(tail::entry_size).sum());
        if entries.last().is_some_and(|last| last.log_id.index + 1 == boundary) {
            newer.retain(|entry| {
                let fits = tail::entry_size(entry) <= remaining;
                remaining = if fits { remaining - tail::entry_size(entry) } else { 0 };
                fits
            });
            entries.append(&mut newer);
        } else if entries.is_empty() {
            entries = newer;
        }
        Ok(entries)
    }
}

impl RaftLogReader<TypeConfig> for LogReader {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<Entry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (start, end) = half_open_bounds(&range);
        let read = self.shared.read_with_retry(start, end, usize::MAX).await;
        read.inspect_err(|error| self.shared.record_fatal_read(error))
    }

    /// Returns no entries in place of damaged ones that are committed. openraft then sends an empty
    /// append, which the `network` module fails.
    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        match self.shared.read_with_retry(start, end, MAX_READ_BYTES).await {
            Err(_) if self.shared.tolerates_failed_read(start) => Ok(Vec::new()),
            read => read.inspect_err(|error| self.shared.record_fatal_read(error)),
        }
    }

    /// Reads entries in chunks, and stops at the end of the log. openraft collects the whole stream
    /// of a newly committed range before it applies any entry.
    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = io::Result<Entry>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (start, end) = half_open_bounds(&range);
        let shared = self.shared.clone();
        let chunks = stream::try_unfold((shared, start), move |(shared, start)| async move {
            if start >= end {
                return Ok(None);
            }
            let read = shared.read_with_retry(start, end, MAX_READ_BYTES).await;
            let entries = read.inspect_err(|error| shared.record_fatal_read(error))?;
            let next = entries.last().map(|last| last.log_id.index + 1);
            Ok::<_, io::Error>(
                next.map(|next| (stream::iter(entries.into_iter().map(Ok)), (shared, next))),
            )
        });
        chunks.try_flatten()
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        let stored: Option<StoredVote> = self.shared.disk.view()?.metadata(MetadataKey::Vote)?;
        Ok(stored.map(Into::into))
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogReader;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let (newest, purged) = {
            let tail = self.shared.tail();
            (tail.last().cloned(), tail.purged())
        };
        let view = self.shared.disk.view()?;
        let stored: Option<StoredLogId> = view.metadata(MetadataKey::Purged)?;
        let purged = purged.max(stored.map(LogId::from));
        let last = match newest {
            Some(entry) => Some(entry),
            None => view.last()?,
        };
        let last = last.map(|entry| entry.log_id).max(purged);
        Ok(LogState { last_purged_log_id: purged, last_log_id: last })
    }

    async fn get_log_reader(&mut self) -> LogReader {
        LogReader { shared: self.shared.clone() }
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let vote = *vote;
        self.send_and_wait(|done| Job::SaveVote { vote, done }).await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let sent = self.writer.send_deferred(Job::SaveCommitted(committed));
        self.shared.commit_index.store(committed.map_or(0, |id| id.index), Ordering::SeqCst);
        self.shared.has_new_commit_index.store(true, Ordering::SeqCst);
        sent.map_err(|Closed| self.closed_error())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        let stored: Option<Option<StoredLogId>> =
            self.shared.disk.view()?.metadata(MetadataKey::Committed)?;
        let committed = stored.flatten().map(LogId::from);
        self.shared.commit_index.fetch_max(committed.map_or(0, |id| id.index), Ordering::SeqCst);
        Ok(committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        {
            let mut tail = self.shared.tail();
            entries.iter().for_each(|entry| tail.push(entry.clone()));
        }
        self.send(Job::Append { entries, flushed: FlushCallback::new(callback) })?;
        // The runtime schedules the Raft task right after each proposer, so entries would be
        // appended one at a time. Yield to let other proposals accumulate into a batch during the
        // disk write.
        rt::yield_now().await;
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let from = last.map_or(0, |last| last.index + 1);
        self.shared.tail().remove_from(from);
        self.send_and_wait(|done| Job::Truncate { from, done }).await?;
        // Truncate again: an in-flight append may have marked some of these entries as flushed.
        self.shared.tail().remove_from(from);
        Ok(())
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        self.shared.tail().purge(upto);
        self.send(Job::Purge(upto))
    }
}

/// Converts a range of indexes to a half-open `(start, end)` pair.
fn half_open_bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(before) => before.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(last) => last.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    (start, end)
}

#[cfg(test)]
mod tests;
