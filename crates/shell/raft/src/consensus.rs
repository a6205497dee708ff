//! The Raft handle. Commands become log entries, are committed once durable on a quorum, and are
//! applied to produce the next store version.
//!
//! ```text
//! propose ─► Raft ─► log (own thread, one fsync a batch) ─► apply (own thread) ─┐
//!    ┌───────────────────────────────────────────────────────────────────────────┘
//!    └─► swap ─► watchers ─► subscribers ─► reply
//! ```
//!
//! A write is acknowledged only after it is committed. Startup restores the latest snapshot,
//! replays the log after it, and holds an election.

pub(crate) mod cluster;
pub(crate) mod comparison;
pub(crate) mod seed;

use std::{fmt, sync::Arc};

use futures_util::future::BoxFuture;
use state::{Command, Reply, RequestId, Store, TableId};

use crate::{
    Health, Leadership, NotReady, OpenError, Options, ProposeError, Subscription, TableWatch,
    clock::Clock,
    rt::{self, AbortHandle, Instant, channel::watch},
    scrub::Scrubber,
    start::{self, RaftNode},
    watch::Watchers,
};

/// Activity counters since the log was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Number of log commits, each with one fsync.
    pub log_commits: u64,
    /// Total number of entries written by all log commits.
    pub log_entries: u64,
    /// Number of snapshots written.
    pub snapshots: u64,
}

/// Handle to this server's Raft node. Clones share the node; [`Self::shutdown`] stops it for all of
/// them.
///
/// An `async fn` is compiled in the crate that polls it, so the methods that reach far into
/// openraft return a boxed future. Proposals and reads do not, which saves an allocation for each
/// request.
#[derive(Clone)]
pub struct Consensus {
    pub(crate) inner: Arc<RaftNode>,
}

impl Consensus {
    /// Opens or creates the log, restores the latest snapshot and starts Raft. A single server is
    /// elected immediately; [`Self::ready`] waits for that.
    ///
    /// # Errors
    /// Fails if the data directory is in use, a file is corrupt, or I/O fails.
    pub fn open(options: Options) -> BoxFuture<'static, Result<Self, OpenError>> {
        Box::pin(
            async move { start::start(options).await.map(|inner| Self { inner: Arc::new(inner) }) },
        )
    }

    /// Returns the latest published store version. Never blocks.
    pub fn store(&self) -> Arc<Store> {
        self.inner.machine.publisher().version().store.clone()
    }

    /// Returns the clock that timestamps commands.
    pub fn clock(&self) -> &Clock {
        &self.inner.proposer.time.clock
    }

    /// Returns the log time that a command proposed now would get, in milliseconds.
    pub fn log_time(&self) -> u64 {
        self.inner.proposer.now().0
    }

    /// Returns `true` if the log was created at this startup.
    pub fn has_new_log(&self) -> bool {
        self.inner.has_new_log
    }

    /// Proposes a command and returns its reply once the command is committed, applied and visible
    /// in [`Self::store`]. If leadership changes, the proposal is retried with the same request ID.
    ///
    /// # Errors
    /// Only [`ProposeError::TooLarge`], [`ProposeError::Encode`], [`ProposeError::NotLeader`],
    /// [`ProposeError::Failed`], [`ProposeError::Busy`], [`ProposeError::TooNew`] and
    /// [`ProposeError::Unreadable`] guarantee that nothing was written. After any other error, the
    /// command may still be applied.
    pub async fn propose(
        &self,
        request: RequestId,
        command: Command,
    ) -> Result<Reply, ProposeError> {
        self.inner.proposer.propose(request, &command, None, None).await
    }

    /// Like [`Self::propose`], for a request whose earlier attempt may have been applied.
    /// `first_attempt_index` is a [`Store::index`], not a Raft index, that the sender had seen
    /// before its first attempt. Pass `None` if no attempt can have been applied.
    /// `accessor` identifies the token in the record of changes.
    ///
    /// # Errors
    /// [`ProposeError::ReplyEvicted`] if the request is not in the reply cache, but replies after
    /// that index were evicted.
    pub async fn propose_retry(
        &self,
        request: RequestId,
        command: &Command,
        first_attempt_index: Option<u64>,
        accessor: Option<model::Str>,
    ) -> Result<Reply, ProposeError> {
        self.inner.proposer.propose(request, command, first_attempt_index, accessor).await
    }

    /// Waits until this server is the leader and has applied all entries committed before its
    /// election, so that reads reflect every acknowledged write.
    ///
    /// # Errors
    /// Returns [`NotReady`] at `deadline`, or earlier if Raft has stopped or writes are being
    /// rejected.
    pub async fn ready(&self, deadline: Instant) -> Result<(), NotReady> {
        // The published state is outdated right after this process was paused.
        self.inner.view.refresh();
        let mut leadership = self.leadership();
        let leads = tokio::select! {
            biased;
            leads = rt::timeout_at(deadline, leadership.wait_for(|now| now.is_leader)) => leads.map(|led| led.is_ok()),
            reason = self.inner.health.wait_for_rejection() => return Err(NotReady::Failed { reason }),
        };
        if leads == Ok(true) {
            return Ok(());
        }
        if let Some(reason) = self.inner.health.fatal_reason() {
            return Err(NotReady::Failed { reason });
        }
        if leads.is_ok() {
            return Err(NotReady::Stopped);
        }
        Err(self.inner.view.not_ready())
    }

    /// Returns `true` if this server is the leader and has applied all previously acknowledged
    /// writes. Equivalent to [`Self::has_lease`].
    pub fn is_ready(&self) -> bool {
        self.has_lease()
    }

    /// Returns `true` if [`Self::leader`] would return a server.
    pub fn has_leader(&self) -> bool {
        self.has_lease() || self.inner.view.leader.borrow().is_some()
    }

    /// Returns the leader's server address, if known.
    pub fn leader_address(&self) -> Option<String> {
        self.leader().map(|leader| leader.address)
    }

    /// Subscribes to leadership and term changes. The channel closes when Raft stops.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.inner.view.leadership.clone()
    }

    /// Subscribes to all batches of commands committed from now on.
    pub fn subscribe(&self) -> Subscription {
        self.inner.machine.publisher().subscribe(None)
    }

    /// Subscribes to the batches that modify any of `tables`.
    pub fn subscribe_to(&self, tables: &'static [TableId]) -> Subscription {
        self.inner.machine.publisher().subscribe(Some(tables))
    }

    /// Watches for writes to any of `tables`, and for a replacement of the store.
    pub fn watch_tables(&self, tables: &'static [TableId]) -> TableWatch {
        self.inner.machine.publisher().watch_tables(tables)
    }

    /// Returns the watch registry for blocking queries.
    pub fn watchers(&self) -> &Watchers {
        self.inner.machine.publisher().watchers()
    }

    /// Subscribes to changes in write availability.
    pub fn health(&self) -> watch::Receiver<Health> {
        self.inner.health.subscribe()
    }

    /// Returns the reason why this server cannot store entries: it rejects writes, or its disk has
    /// stalled.
    pub fn write_failure(&self) -> Option<Arc<str>> {
        self.inner.health.rejection_reason().or_else(|| self.inner.log.stall().map(Into::into))
    }

    /// Returns `true` if this server rejects writes, but another leads or is about to take over.
    pub fn is_handing_over(&self) -> bool {
        let view = &self.inner.view;
        self.inner.health.rejection_reason().is_some()
            && (view.has_quorum_of_others()
                || matches!(view.not_ready(), NotReady::NotLeader { .. }))
    }

    /// Waits until Raft has stopped for a cause that the next start repairs.
    pub async fn restart_needed(&self) {
        // This cannot fail, because `self` holds the sender.
        drop(self.inner.view.restart.subscribe().wait_for(|is_needed| *is_needed).await);
    }

    pub fn counters(&self) -> Counters {
        use std::sync::atomic::Ordering::Relaxed;
        let log = self.inner.log.counters();
        Counters {
            log_commits: log.commits.load(Relaxed),
            log_entries: log.entries.load(Relaxed),
            snapshots: self.inner.machine.snapshot_count(),
        }
    }

    /// Stops Raft: rejects new proposals, resolves pending ones and joins the threads. On return
    /// the data directory is unlocked. The last store version remains readable.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            // Stop retrying failed commits first, so that a full disk cannot block shutdown.
            self.inner.log.stop_retrying();
            self.inner.view.stop();
            let scrubber = Scrubber {
                raft: self.inner.raft.clone(),
                log: self.inner.log.clone(),
                machine: self.inner.machine.clone(),
                health: self.inner.health.clone(),
            };
            scrubber.repair_before_shutdown().await;
            // Ignore the result: `shutdown` fails only if Raft has already stopped.
            let _ = self.inner.raft.shutdown().await;
            self.inner.tasks.iter().for_each(AbortHandle::abort);
            self.inner.machine.close().await;
            scrubber.finish().await;
            self.inner.log.close().await;
        })
    }
}

impl fmt::Debug for Consensus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Consensus")
            .field("server_address", &self.inner.view.local.address)
            .field("leadership", &*self.inner.view.leadership.borrow())
            .finish_non_exhaustive()
    }
}
