//! The log's writer thread. It drains the queued jobs, commits them with one fsync, and then
//! notifies all waiters (group commit).
//!
//! A failed commit is retried until it succeeds, because later entries must not be written without
//! it and Raft cannot withdraw it. While it is being retried, nothing is acknowledged and new
//! proposals are rejected.

use std::{collections::VecDeque, io, sync::Arc, time::Duration};

use openraft::storage::IOFlushed;
use throttle::Backoff;

use super::{
    Shared,
    disk::{Change, MetadataKey},
};
use crate::{
    identity::ClusterId,
    rt::{self, channel::oneshot},
    stored::{self, StoredLogId, StoredVote},
    types::{Entry, LogId, TypeConfig, Vote},
};

/// Backoff between retries of a failed commit.
const RETRY_BACKOFF: Backoff = Backoff::from_millis(50, 2_000);

/// Batch size that triggers a commit, in bytes.
const MAX_BATCH_BYTES: usize = 4 << 20;

/// A request to the writer. Jobs run in submission order.
pub(super) enum Job {
    Append {
        entries: Vec<Entry>,
        flushed: FlushCallback,
    },
    SaveVote {
        vote: Vote,
        done: CompletionSender,
    },
    SaveClusterId {
        id: ClusterId,
        vote: Option<Vote>,
        done: CompletionSender,
    },
    /// Saves the committed log ID. The ID is only a hint, so this job does not wake the writer; the
    /// ID is written with the next commit.
    SaveCommitted(Option<LogId>),
    /// Writes the ID of [`Self::SaveCommitted`], unless a commit has done so.
    FlushCommitted,
    Commit {
        change: Change,
        done: CompletionSender,
    },
    Truncate {
        from: u64,
        done: CompletionSender,
    },
    /// Purges entries up to and including this ID. Completion is not reported.
    Purge(LogId),
}

/// Callback that reports an append's result to Raft; reports an error if dropped.
pub(super) struct FlushCallback(Option<IOFlushed<TypeConfig>>);

/// Sender through which a job reports its result.
pub(super) type CompletionSender = oneshot::Sender<io::Result<()>>;

impl FlushCallback {
    pub(super) const fn new(callback: IOFlushed<TypeConfig>) -> Self {
        Self(Some(callback))
    }

    fn complete(mut self, result: io::Result<()>) {
        if let Some(callback) = self.0.take() {
            callback.io_completed(result);
        }
    }
}

impl Drop for FlushCallback {
    fn drop(&mut self) {
        if let Some(callback) = self.0.take() {
            callback.io_completed(Err(io::Error::other("the raft log's writer has stopped")));
        }
    }
}

/// State owned by the writer thread.
pub(super) struct Writer {
    shared: Arc<Shared>,
    /// Last committed log ID, if not yet persisted.
    committed: Option<Option<LogId>>,
    /// Batches that are not committed yet, oldest first.
    batches: VecDeque<Batch>,
}

enum Waiter {
    Raft(FlushCallback),
    Caller(CompletionSender),
}

impl Writer {
    pub(super) const fn new(shared: Arc<Shared>) -> Self {
        Self { shared, committed: None, batches: VecDeque::new() }
    }

    /// Commits jobs in batches of bounded size, notifying waiters after each. In a simulation,
    /// returns the delay before a retry instead of sleeping.
    pub(super) fn write(&mut self, jobs: Vec<Job>) -> Option<Duration> {
        let mut batch = Batch::default();
        for job in jobs {
            match job {
                Job::SaveCommitted(id) => self.committed = Some(id),
                Job::FlushCommitted if self.committed.is_none() => {}
                job => batch.add(job),
            }
            if batch.bytes >= MAX_BATCH_BYTES {
                self.batches.push_back(std::mem::take(&mut batch));
                if !rt::is_simulated() {
                    self.commit_batches();
                }
            }
        }
        if !batch.changes.is_empty() {
            self.batches.push_back(batch);
        }
        self.commit_batches()
    }

    fn commit_batches(&mut self) -> Option<Duration> {
        while let Some(mut batch) = self.batches.pop_front() {
            let started_at = rt::now();
            if rt::is_simulated() && batch.backoff.is_none() && !batch.was_delayed {
                let delay = self.shared.disk.commit_delay();
                if !delay.is_zero() {
                    self.shared.stall.begin();
                    self.batches.push_front(Batch { was_delayed: true, ..batch });
                    return Some(delay);
                }
            }
            if let Some(result) = self.commit(&mut batch) {
                self.notify(batch, &result, started_at);
            } else {
                let backoff = batch.backoff;
                self.batches.push_front(batch);
                return backoff;
            }
        }
        None
    }

    fn notify(&self, batch: Batch, result: &io::Result<()>, started_at: rt::Instant) {
        let Batch { waiters, last_appended, .. } = batch;
        if let (Ok(()), Some(index)) = (result, last_appended) {
            if let Some(metrics) = self.shared.metrics.get() {
                metrics.measure_since("raft.leader.dispatchLog", started_at);
            }
            self.shared.tail().mark_flushed(index);
        }
        for waiters in waiters {
            let result = result.as_ref().copied().map_err(clone_error);
            match waiters {
                Waiter::Raft(flushed) => flushed.complete(result),
                // Ignore a send error: the caller may have been cancelled.
                Waiter::Caller(done) => drop(done.send(result)),
            }
        }
    }

    /// Commits, retrying until the disk accepts the write. An error is permanent: the file is
    /// corrupt or the server is shutting down. Returns `None` if a simulation must wait to retry.
    fn commit(&mut self, batch: &mut Batch) -> Option<io::Result<()>> {
        batch.changes = self.with_committed_hint(std::mem::take(&mut batch.changes));
        let shared = &self.shared;
        let changes = &batch.changes;
        if let Some(reason) = shared.health.fatal_reason() {
            return Some(Err(io::Error::other(&*reason)));
        }
        let on_disk = *batch.on_disk.get_or_insert_with(|| shared.tail().first_unflushed_index());
        loop {
            shared.stall.begin();
            let reopened = batch.backoff.map_or(Ok(()), |_| shared.disk.reopen(on_disk));
            let committed = reopened.and_then(|()| shared.disk.commit(changes));
            shared.stall.end();
            let Err(error) = committed else { break };
            let name = shared.disk.name().display();
            if error.kind() == io::ErrorKind::InvalidData {
                let text = format!("cannot write \"{name}\": {error}");
                return Some(Err(shared.health.record_fatal(io::Error::new(error.kind(), text))));
            }
            let text = format!(
                "cannot write \"{name}\": {error}; free disk space or fix the disk, and writes will resume automatically"
            );
            shared.health.set_degraded(&text);
            let backoff = RETRY_BACKOFF.after(batch.backoff.unwrap_or_default());
            batch.backoff = Some(backoff);
            if shared.retry_delay.wait(if rt::is_simulated() { Duration::ZERO } else { backoff }) {
                return Some(Err(shared.health.record_fatal(io::Error::new(error.kind(), text))));
            }
            if rt::is_simulated() {
                return None;
            }
        }
        shared.health.clear_degraded();
        shared.record_commit(changes);
        Some(Ok(()))
    }

    /// Appends the committed log ID to `changes` if it has changed since it was last persisted.
    /// A leader commits entries before its own disk has them, and a log that ends before its hint
    /// cannot be opened, so the hint waits for every queued batch.
    fn with_committed_hint(&mut self, mut changes: Vec<Change>) -> Vec<Change> {
        if let Some(committed) = self.committed.take_if(|_| self.batches.is_empty()) {
            let row = committed.as_ref().map(StoredLogId::from);
            changes.push(Change::Set(MetadataKey::Committed, stored::encode(&row)));
        }
        changes
    }
}

/// A group of jobs that are written in a single commit.
#[derive(Default)]
struct Batch {
    changes: Vec<Change>,
    waiters: Vec<Waiter>,
    last_appended: Option<u64>,
    /// Total size of the appended entries, in bytes.
    bytes: usize,
    /// Index of the first entry that was not durable before the first attempt.
    on_disk: Option<u64>,
    /// Delay after the last failed attempt.
    backoff: Option<Duration>,
    /// `true` once a simulated disk has delayed the batch.
    was_delayed: bool,
}

impl Batch {
    fn add(&mut self, job: Job) {
        match job {
            Job::Append { entries, flushed } => {
                self.last_appended = entries.last().map(|entry| entry.log_id.index);
                for entry in &entries {
                    let bytes = stored::encode_entry(entry);
                    self.bytes += bytes.len();
                    self.changes.push(Change::Append(entry.log_id.index, bytes));
                }
                self.waiters.push(Waiter::Raft(flushed));
            }
            Job::SaveVote { vote, done } => {
                let vote = StoredVote::from(&vote);
                self.changes.push(Change::Set(MetadataKey::Vote, stored::encode(&vote)));
                self.waiters.push(Waiter::Caller(done));
            }
            Job::SaveClusterId { id, vote, done } => {
                let vote = vote.map(|vote| stored::encode(&StoredVote::from(&vote)));
                self.changes.extend(vote.map(|vote| Change::Set(MetadataKey::Vote, vote)));
                self.changes.push(Change::Set(MetadataKey::ClusterId, stored::encode(&id)));
                self.waiters.push(Waiter::Caller(done));
            }
            Job::Truncate { from, done } => {
                self.changes.push(Change::RemoveFrom(from));
                // Entries that are appended and then truncated in the same batch must not be marked
                // as on disk.
                self.last_appended = match (self.last_appended, from.checked_sub(1)) {
                    (Some(appended), Some(last)) => Some(appended.min(last)),
                    _ => None,
                };
                self.waiters.push(Waiter::Caller(done));
            }
            Job::FlushCommitted => self.changes.push(Change::Nothing),
            Job::Commit { change, done } => {
                self.changes.push(change);
                self.waiters.push(Waiter::Caller(done));
            }
            Job::Purge(id) => {
                let upto = StoredLogId::from(&id);
                self.changes.push(Change::Set(MetadataKey::Purged, stored::encode(&upto)));
                self.changes.push(Change::RemoveThrough(id.index));
            }
            // `Writer::write` handles this job itself, by holding the ID until the next commit.
            Job::SaveCommitted(_) => {}
        }
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        let has_hint = self.committed.is_some() && self.batches.is_empty();
        if has_hint && self.shared.health.rejection_reason().is_none() {
            // Best effort: without this hint, the next startup applies these entries slightly
            // later.
            let changes = self.with_committed_hint(Vec::new());
            let _ = self.shared.disk.commit(&changes);
        }
    }
}

/// Copies an error, because several callers may wait for one commit.
fn clone_error(error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), error.to_string())
}
