//! Consensus: commands become log entries. Once a majority has them on disk they are committed, and
//! make the next version of the store. Only this module and those below it name the Raft library
//! and the log's database.
//!
//! ```text
//! propose ─► Raft ─► log (own thread, one fsync a batch) ─► apply (own thread) ─┐
//!    ┌───────────────────────────────────────────────────────────────────────────┘
//!    └─► swap ─► watchers ─► subscribers ─► reply
//! ```
//!
//! A write is acknowledged when a majority has it on disk. A start restores the newest snapshot,
//! applies the log after it, and holds an election.

use std::{fmt, sync::Arc};

use openraft::async_runtime::watch::WatchReceiver;
use state::{Command, Reply, RequestId, Store, TableId};

use crate::{
    Health, Leadership, NotReady, OpenError, Options, ProposeError, Subscription,
    clock::Clock,
    rt::{self, AbortHandle, Instant, channel::watch},
    start::{self, Running},
    watch::Watchers,
};

/// Counts what consensus did since it was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Number of transactions of the log, each with one fsync.
    pub log_commits: u64,
    /// Number of log entries in these transactions.
    pub log_entries: u64,
    /// Number of snapshots that were written.
    pub snapshots: u64,
}

/// This server's part in the cluster's consensus. Clones share it; [`Self::shutdown`] ends it for
/// all.
#[derive(Clone)]
pub struct Consensus {
    pub(crate) inner: Arc<Running>,
}

impl Consensus {
    /// Opens or makes the log, restores the newest snapshot and starts. A server that is alone is
    /// elected at once; [`Self::ready`] waits for that.
    ///
    /// # Errors
    /// [`OpenError`]: the data directory is in use, a file is damaged, or the system refuses one.
    pub async fn open(options: Options) -> Result<Self, OpenError> {
        start::start(options).await.map(|inner| Self { inner: Arc::new(inner) })
    }

    /// The newest version of the store that was published here. Never waits.
    pub fn store(&self) -> Arc<Store> {
        self.inner.machine.publisher().version().store.clone()
    }

    /// The clock by which commands are dated.
    pub fn clock(&self) -> &Clock {
        &self.inner.proposer.time.clock
    }

    /// The log time that a command would get now, in milliseconds.
    pub fn log_time(&self) -> u64 {
        self.inner.proposer.now().0
    }

    /// Whether this start found no log and created one.
    pub fn has_new_log(&self) -> bool {
        self.inner.has_new_log
    }

    /// Writes. Returns the command's reply when it is committed, on disk and applied; from then on
    /// [`Self::store`] has it. While leadership changes, the write is tried again with the same
    /// request id.
    ///
    /// # Errors
    /// [`ProposeError`]; only [`ProposeError::TooLarge`], [`ProposeError::Encode`],
    /// [`ProposeError::NotLeader`], [`ProposeError::Failed`], [`ProposeError::Busy`] and
    /// [`ProposeError::TooNew`] say that nothing was written.
    pub async fn propose(
        &self,
        request: RequestId,
        command: Command,
    ) -> Result<Reply, ProposeError> {
        self.inner.proposer.propose(request, command).await
    }

    /// Returns when this server leads and has applied everything that was committed before it was
    /// elected: from then on its answers hold every acknowledged write.
    ///
    /// # Errors
    /// [`NotReady`], at `deadline` or as soon as it is certain.
    pub async fn ready(&self, deadline: Instant) -> Result<(), NotReady> {
        let mut leadership = self.leadership();
        let leads = tokio::select! {
            biased;
            leads = rt::timeout_at(deadline, leadership.wait_for(|now| now.is_leader)) => leads.map(|led| led.is_ok()),
            reason = self.inner.failure.refuses() => return Err(NotReady::Failed { reason }),
        };
        if leads == Ok(true) {
            return Ok(());
        }
        if let Some(reason) = self.inner.failure.get() {
            return Err(NotReady::Failed { reason });
        }
        if leads.is_ok() {
            return Err(NotReady::Stopped);
        }
        Err(self
            .leader_address()
            .map_or(NotReady::NoLeader, |leader| NotReady::NotLeader { leader }))
    }

    /// Whether this server leads, and has applied every write that was acknowledged before.
    pub fn is_ready(&self) -> bool {
        self.inner.leadership.borrow().is_leader
    }

    /// Whether a leader is known: [`Self::leader_address`] has one.
    pub fn knows_leader(&self) -> bool {
        let metrics = self.inner.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        metrics.current_leader.is_some_and(|leader| match leader == metrics.id {
            true => self.is_ready(),
            false => metrics.membership_config.membership().get_node(&leader).is_some(),
        })
    }

    /// The leader's address for servers, if one is known.
    pub fn leader_address(&self) -> Option<String> {
        let metrics = self.inner.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let leader = metrics.current_leader?;
        if leader == metrics.id {
            // The address in the log may be an older one of this server.
            return self.leadership().borrow().is_leader.then(|| self.inner.server_address.clone());
        }
        metrics.membership_config.membership().get_node(&leader).map(|node| node.addr.clone())
    }

    /// Whether this server leads, and in which term, from now on. Its sender is gone when consensus
    /// has ended.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.inner.leadership.clone()
    }

    /// Every batch of commands that is committed from now on.
    pub fn subscribe(&self) -> Subscription {
        self.inner.machine.publisher().subscribe(None)
    }

    /// The batches that change one of these tables, from now on.
    pub fn subscribe_to(&self, tables: &'static [TableId]) -> Subscription {
        self.inner.machine.publisher().subscribe(Some(tables))
    }

    /// The registrations of readers that wait for rows of this store.
    pub fn watchers(&self) -> &Watchers {
        self.inner.machine.publisher().watchers()
    }

    /// Whether writes are accepted, from now on, and if not, why.
    pub fn health(&self) -> watch::Receiver<Health> {
        self.inner.failure.subscribe()
    }

    /// Numbers since the start.
    pub fn counters(&self) -> Counters {
        use std::sync::atomic::Ordering::Relaxed;
        let log = self.inner.log.counters();
        Counters {
            log_commits: log.commits.load(Relaxed),
            log_entries: log.entries.load(Relaxed),
            snapshots: self.inner.machine.built_snapshots(),
        }
    }

    /// Ends consensus. Proposals are refused, those under way are decided, and the threads end.
    /// When this returns, another process may use the data directory. Reads of the last version
    /// still work.
    pub async fn shutdown(&self) {
        // A full disk must not hold up the shutdown.
        self.inner.log.stop_retrying();
        // The only error says that Raft has ended already.
        let _ = self.inner.raft.shutdown().await;
        self.inner.tasks.iter().for_each(AbortHandle::abort);
        self.inner.machine.close().await;
        if self.inner.failure.refusal().is_none() {
            self.inner.machine.keep().await;
        }
        self.inner.log.close().await;
    }
}

impl fmt::Debug for Consensus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Consensus")
            .field("server_address", &self.inner.server_address)
            .field("leadership", &*self.inner.leadership.borrow())
            .finish_non_exhaustive()
    }
}
