//! The log's writing thread. It takes all queued jobs, commits them as one transaction with one
//! fsync, and then tells everybody who waits (group commit).
//!
//! If the disk refuses a commit, it is tried again until it succeeds: later entries must not be
//! written without it, and Raft cannot take it back. Meanwhile nothing is acknowledged, and new
//! writes are refused before they get here.

use std::{io, sync::Arc, time::Duration};

use openraft::storage::IOFlushed;

use super::{
    Shared,
    disk::{About, Change},
};
use crate::{
    rt::{self, channel::oneshot},
    stored::{self, StoredLogId, StoredVote},
    types::{Entry, LogId, TypeConfig, Vote},
};

/// Pause between two attempts at a commit that the disk refuses: the first, and the longest.
const RETRY_AFTER: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(2));

/// Size of the entries after which a transaction is committed, in bytes.
const COMMIT_BYTES: usize = 4 << 20;

/// The jobs of the writer, which it does in the order of sending.
pub(super) enum Job {
    Append {
        entries: Vec<Entry>,
        flushed: Flushed,
    },
    SaveVote {
        vote: Vote,
        done: Done,
    },
    /// Written with the next commit, since it is only a hint; nobody is woken for it.
    SaveCommitted(Option<LogId>),
    Truncate {
        from: u64,
        done: Done,
    },
    /// Nobody waits for its end.
    Purge(LogId),
}

/// Tells Raft that entries are on disk, or never will be.
pub(super) struct Flushed(Option<IOFlushed<TypeConfig>>);

/// Tells one caller the result.
pub(super) type Done = oneshot::Sender<io::Result<()>>;

impl Flushed {
    pub(super) const fn new(callback: IOFlushed<TypeConfig>) -> Self {
        Self(Some(callback))
    }

    fn tell(mut self, result: io::Result<()>) {
        if let Some(callback) = self.0.take() {
            callback.io_completed(result);
        }
    }
}

impl Drop for Flushed {
    fn drop(&mut self) {
        if let Some(callback) = self.0.take() {
            callback.io_completed(Err(io::Error::other("the raft log's writer has stopped")));
        }
    }
}

/// The writer's state, which its thread owns.
pub(super) struct Writer {
    shared: Arc<Shared>,
    /// The last committed entry, if that is known but not saved yet.
    committed: Option<Option<LogId>>,
}

enum Waiting {
    Raft(Flushed),
    Caller(Done),
}

impl Writer {
    pub(super) const fn new(shared: Arc<Shared>) -> Self {
        Self { shared, committed: None }
    }

    /// Commits jobs in transactions of limited size, and tells the waiting callers after each.
    pub(super) fn write(&mut self, jobs: Vec<Job>) {
        let mut batch = Batch::default();
        for job in jobs {
            match job {
                Job::SaveCommitted(id) => self.committed = Some(id),
                job => batch.add(job),
            }
            if batch.bytes >= COMMIT_BYTES {
                self.finish(std::mem::take(&mut batch));
            }
        }
        if !batch.changes.is_empty() {
            self.finish(batch);
        }
    }

    fn finish(&mut self, batch: Batch) {
        let Batch { changes, waiting, last_appended, .. } = batch;
        let began = rt::now();
        let result = self.commit(changes);
        if let (Ok(()), Some(index)) = (&result, last_appended) {
            if let Some(metrics) = self.shared.metrics.get() {
                metrics.measure_since("raft.leader.dispatchLog", began);
            }
            self.shared.tail().flushed(index);
        }
        for waiting in waiting {
            let result = result.as_ref().copied().map_err(copy);
            match waiting {
                Waiting::Raft(flushed) => flushed.tell(result),
                // The caller may have gone; then nobody needs the result.
                Waiting::Caller(done) => drop(done.send(result)),
            }
        }
    }

    /// Commits, and tries again until the disk accepts it. An error is for good: the file is
    /// damaged, or this server is shutting down.
    fn commit(&mut self, changes: Vec<Change>) -> io::Result<()> {
        let changes = self.with_mark(changes);
        let shared = &self.shared;
        if let Some(reason) = shared.failure.get() {
            return Err(io::Error::other(&*reason));
        }
        let on_disk = shared.tail().on_disk();
        let mut pause = RETRY_AFTER.0;
        let mut result = shared.disk.commit(&changes);
        while let Err(error) = result {
            let name = shared.disk.name().display();
            if error.kind() == io::ErrorKind::InvalidData {
                let text = format!("cannot write \"{name}\": {error}");
                return Err(shared.failure.keep(io::Error::new(error.kind(), text)));
            }
            let text = format!(
                "cannot write \"{name}\": {error}; make room or mend the disk, then writes go on by themselves"
            );
            shared.failure.hinder(&text);
            if shared.retries.wait(pause) {
                return Err(shared.failure.keep(io::Error::new(error.kind(), text)));
            }
            pause = RETRY_AFTER.1.min(pause * 2);
            result = shared.disk.reopen(on_disk).and_then(|()| shared.disk.commit(&changes));
        }
        shared.failure.mend();
        shared.count(&changes);
        Ok(())
    }

    /// Adds the mark up to where entries are committed, if it has changed.
    fn with_mark(&mut self, mut changes: Vec<Change>) -> Vec<Change> {
        if let Some(committed) = self.committed.take() {
            let row = committed.as_ref().map(StoredLogId::from);
            changes.push(Change::Set(About::Committed, stored::encode(&row)));
        }
        changes
    }
}

/// The jobs that become one transaction.
#[derive(Default)]
struct Batch {
    changes: Vec<Change>,
    waiting: Vec<Waiting>,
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
                self.waiting.push(Waiting::Raft(flushed));
            }
            Job::SaveVote { vote, done } => {
                let vote = StoredVote::from(&vote);
                self.changes.push(Change::Set(About::Vote, stored::encode(&vote)));
                self.waiting.push(Waiting::Caller(done));
            }
            Job::Truncate { from, done } => {
                self.changes.push(Change::RemoveFrom(from));
                // Entries that are appended and removed in one transaction do not count as on disk.
                self.last_appended = match (self.last_appended, from.checked_sub(1)) {
                    (Some(appended), Some(last)) => Some(appended.min(last)),
                    _ => None,
                };
                self.waiting.push(Waiting::Caller(done));
            }
            Job::Purge(id) => {
                let upto = StoredLogId::from(&id);
                self.changes.push(Change::Set(About::Purged, stored::encode(&upto)));
                self.changes.push(Change::RemoveTo(id.index));
            }
            // Kept in [`Writer::committed`] until the next commit.
            Job::SaveCommitted(_) => {}
        }
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        if self.committed.is_some() && self.shared.failure.refusal().is_none() {
            // Errors do not matter: without this mark, the next start applies these entries a
            // moment later.
            let changes = self.with_mark(Vec::new());
            let _ = self.shared.disk.commit(&changes);
        }
    }
}

/// A copy of the error, because several callers may wait for one commit.
fn copy(error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), error.to_string())
}
