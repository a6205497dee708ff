//! The log's writer thread. It drains the queued jobs, commits them with one fsync, and then
//! notifies all waiters (group commit).
//!
//! A failed commit is retried until it succeeds, because later entries must not be written without
//! it and Raft cannot withdraw it. While it is being retried, nothing is acknowledged and new
//! proposals are rejected.

use std::{io, sync::Arc, time::Duration};

use openraft::storage::IOFlushed;

use super::{
    Shared,
    disk::{Change, MetadataKey},
};
use crate::{
    rt::{self, channel::oneshot},
    stored::{self, StoredLogId, StoredVote},
    types::{Entry, LogId, TypeConfig, Vote},
};

/// Initial and maximum backoff between retries of a failed commit.
const RETRY_BACKOFF: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(2));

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
    /// Saves the committed log ID. The ID is only a hint, so this job does not wake the writer; the
    /// ID is written with the next commit.
    SaveCommitted(Option<LogId>),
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
}

enum Waiter {
    Raft(FlushCallback),
    Caller(CompletionSender),
}

impl Writer {
    pub(super) const fn new(shared: Arc<Shared>) -> Self {
        Self { shared, committed: None }
    }

    /// Commits jobs in batches of bounded size, notifying waiters after each.
    pub(super) fn write(&mut self, jobs: Vec<Job>) {
        let mut batch = Batch::default();
        for job in jobs {
            match job {
                Job::SaveCommitted(id) => self.committed = Some(id),
                job => batch.add(job),
            }
            if batch.bytes >= MAX_BATCH_BYTES {
                self.commit_and_notify(std::mem::take(&mut batch));
            }
        }
        if !batch.changes.is_empty() {
            self.commit_and_notify(batch);
        }
    }

    fn commit_and_notify(&mut self, batch: Batch) {
        let Batch { changes, waiters, last_appended, .. } = batch;
        let started_at = rt::now();
        let result = self.commit(changes);
        if let (Ok(()), Some(index)) = (&result, last_appended) {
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
    /// corrupt or the server is shutting down.
    fn commit(&mut self, changes: Vec<Change>) -> io::Result<()> {
        let changes = self.with_committed_hint(changes);
        let shared = &self.shared;
        if let Some(reason) = shared.health.fatal_reason() {
            return Err(io::Error::other(&*reason));
        }
        let on_disk = shared.tail().first_unflushed_index();
        let mut backoff = RETRY_BACKOFF.0;
        let mut result = shared.disk.commit(&changes);
        while let Err(error) = result {
            let name = shared.disk.name().display();
            if error.kind() == io::ErrorKind::InvalidData {
                let text = format!("cannot write \"{name}\": {error}");
                return Err(shared.health.record_fatal(io::Error::new(error.kind(), text)));
            }
            let text = format!(
                "cannot write \"{name}\": {error}; free disk space or fix the disk, and writes will resume automatically"
            );
            shared.health.set_degraded(&text);
            if shared.retry_delay.wait(backoff) {
                return Err(shared.health.record_fatal(io::Error::new(error.kind(), text)));
            }
            backoff = RETRY_BACKOFF.1.min(backoff * 2);
            result = shared.disk.reopen(on_disk).and_then(|()| shared.disk.commit(&changes));
        }
        shared.health.clear_degraded();
        shared.record_commit(&changes);
        Ok(())
    }

    /// Appends the committed log ID to `changes` if it has changed since it was last persisted.
    fn with_committed_hint(&mut self, mut changes: Vec<Change>) -> Vec<Change> {
        if let Some(committed) = self.committed.take() {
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
        if self.committed.is_some() && self.shared.health.rejection_reason().is_none() {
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
