//! Brings the local store up to the consistency that a read asks for.
//!
//! Every server answers reads from its own store. For a `default` or `consistent` read, a follower
//! first asks the leader for a read index and waits until it has applied that index. The leader
//! gives one within its lease (`default`) or after a majority has confirmed it (`consistent`). A
//! `stale` read passes at once, unless the server has not caught up with any leader since it
//! started: its store could then be empty. A restarted server that finds no leader within the hold
//! time serves what it has stored. A server whose state differs from the majority's passes no read.

mod batch;

use std::{
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
    time::Duration,
};

use futures_util::FutureExt;
use raft::{ReadMode, rt};
use serde::{Deserialize, Serialize};

use crate::{
    RpcError,
    forward::{Effect, Failure, Forwarder, Hold, Leader, LeaderRoute},
    read::engine::{Consistency, Passed},
    replica::Replica,
};
use batch::Batch;

/// Method that takes a [`ReadIndex`] and returns the index.
pub(crate) const READ_INDEX: &str = "leader.read_index";

/// Minimum time that a follower gets to apply a read index, even if an election has used up the
/// hold time.
const MIN_APPLY_WAIT: Duration = Duration::from_secs(1);

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ReadIndex {
    needs_quorum: bool,
}

#[derive(Debug)]
pub(crate) struct ReadBarrier {
    replica: Replica,
    forwarder: Forwarder,
    lease_reads: Batch,
    quorum_reads: Batch,
    /// Set once stale reads may be served: the store has reached a leader's read index, or the
    /// stored state has been served because there was no leader.
    ///
    /// Raft's own flag is not enough. Raft may learn only from a later heartbeat that it has caught
    /// up, and stale reads must not wait for an election until then.
    has_confirmed: AtomicBool,
    /// The highest read index that this server has failed to apply in time.
    overdue_index: AtomicU64,
    started_at: rt::Instant,
}

impl ReadBarrier {
    pub(crate) fn new(replica: Replica, forwarder: Forwarder) -> Self {
        let (lease_reads, quorum_reads, has_confirmed, overdue_index) = Default::default();
        Self {
            replica,
            forwarder,
            lease_reads,
            quorum_reads,
            has_confirmed,
            overdue_index,
            started_at: rt::now(),
        }
    }

    /// Waits until the local store may serve a read.
    ///
    /// # Errors
    /// [`RpcError::NoLeader`] after `rpc_hold_timeout`, or [`RpcError::Unavailable`] if this server
    /// does not catch up with the leader in that time.
    pub(crate) async fn pass(&self, consistency: Consistency) -> Result<Passed, RpcError> {
        self.replica.check_not_quarantined()?;
        match self.check(consistency) {
            Some(passed) => Ok(passed),
            // Never hold a stale read at the gate, because another server may answer it at once.
            None if consistency == Consistency::Stale && !self.replica.gate().is_open() => {
                Err(RpcError::NoLeader)
            }
            // Boxed so that this future's memory is freed before a blocking query's long wait.
            None => match Box::pin(self.confirm(consistency == Consistency::Consistent)).await {
                Err(error) if consistency == Consistency::Stale => {
                    self.check(consistency).ok_or(error)
                }
                confirmed => self.replica.check_not_quarantined().and(confirmed),
            },
        }
    }

    /// Passes the barrier for a stale read that cannot wait.
    pub(crate) fn pass_stale_now(&self) -> Result<(), RpcError> {
        self.replica.check_not_quarantined()?;
        self.check(Consistency::Stale).map(drop).ok_or(RpcError::NoLeader)
    }

    /// Returns `true` while this server lacks entries that a read has waited for in vain.
    pub(crate) fn is_behind(&self) -> bool {
        self.replica.consensus().applied_index() < self.overdue_index.load(Ordering::Acquire)
    }

    /// Returns `true` while the store cannot even serve a stale read, as during a recovery.
    pub(crate) fn is_incomplete(&self) -> bool {
        self.check(Consistency::Stale).is_none()
    }

    /// Waits until every cached result and identity that the current store outdates is marked as
    /// outdated. A store is published before its watches fire, and they fire one at a time.
    pub(crate) async fn wait_for_invalidation(&self) -> Result<(), RpcError> {
        let consensus = self.replica.consensus();
        let index = consensus.applied_index();
        if consensus.wait_applied(index).now_or_never().is_some() {
            return Ok(());
        }
        let deadline = rt::now() + self.replica.options().rpc_hold_timeout.max(MIN_APPLY_WAIT);
        Box::pin(self.replica.wait_applied(index, deadline)).await
    }

    /// Passes the barrier if that needs no waiting.
    pub(crate) fn check(&self, consistency: Consistency) -> Option<Passed> {
        let replica = &self.replica;
        if replica.consensus().is_quarantined() {
            return None;
        }
        if !replica.gate().is_open() {
            let is_served = consistency == Consistency::Stale && replica.gate().is_readable();
            return is_served.then_some(Passed::Stale);
        }
        match consistency {
            Consistency::Stale => {
                let has_confirmed = self.has_confirmed.load(Ordering::Acquire);
                let is_caught_up = has_confirmed || replica.consensus().is_caught_up();
                if !is_caught_up {
                    if !self.has_only_stored_state() {
                        return None;
                    }
                    // Remember that the stored state has been served, so that stale reads do not
                    // start to fail after an election, while this server catches up.
                    self.has_confirmed.store(true, Ordering::Release);
                }
                Some(Passed::Stale)
            }
            Consistency::Default => replica.consensus().has_lease().then_some(Passed::Leading),
            Consistency::Consistent => {
                (replica.is_alone() && replica.consensus().has_lease()).then_some(Passed::Leading)
            }
        }
    }

    /// Returns `true` if no leader can bring this server up to date, and its store was once
    /// complete: it has applied a configuration that includes the server itself.
    fn has_only_stored_state(&self) -> bool {
        let consensus = self.replica.consensus();
        let waited = rt::now().saturating_duration_since(self.started_at);
        if waited < self.replica.options().rpc_hold_timeout
            || consensus.has_leader()
            || consensus.has_new_log()
        {
            return false;
        }
        let raft_id = consensus.identity().server.raft_id;
        // A voter's store was complete, because it had to catch up before its promotion. That holds
        // even if a later change of the configuration is not committed.
        let is_complete = |is_voter: bool| {
            is_voter || consensus.applied_index() >= consensus.stats().configuration_index
        };
        let mut servers = consensus.configuration().into_iter();
        self.replica.store().index() > 0
            && servers.any(|(server, is_voter)| server.raft_id == raft_id && is_complete(is_voter))
    }

    /// Serves [`READ_INDEX`] for a follower.
    pub(crate) async fn serve(&self, request: ReadIndex) -> Result<u64, RpcError> {
        let attempt = |leader, _| async move {
            match leader {
                Leader::Local => self.read_index(leader, request.needs_quorum).await,
                Leader::Remote(_) => Err(RpcError::NoLeader.into()),
            }
        };
        self.forwarder.once(Effect::None).run(&LeaderRoute(&self.replica), attempt).await
    }

    async fn confirm(&self, needs_quorum: bool) -> Result<Passed, RpcError> {
        self.replica.gate().admit().await?;
        if self.replica.is_alone() {
            return self.replica.wait_ready().await.map(|()| Passed::Leading);
        }
        let (requested_at, start) = (self.replica.now(), rt::now());
        let hold = self.forwarder.begin(Effect::None);
        let deadline = hold.deadline();
        let batch = if needs_quorum { &self.quorum_reads } else { &self.lease_reads };
        let index = rt::timeout_at(deadline, batch.join(self.fetch(hold, needs_quorum))).await;
        let index = index.map_err(|_| RpcError::NoLeader)??;
        if !(needs_quorum && rt::PlantedBug::StaleConsistentRead.is_planted()) {
            let deadline = deadline.max(rt::now() + MIN_APPLY_WAIT);
            if let Err(error) = self.replica.wait_applied(index, deadline).await {
                self.overdue_index.fetch_max(index, Ordering::AcqRel);
                return Err(error);
            }
            self.has_confirmed.store(true, Ordering::Release);
        }
        if needs_quorum {
            let elapsed = rt::now().saturating_duration_since(start);
            self.replica.metrics().measure("rpc.consistentRead", elapsed);
        }
        Ok(Passed::Confirmed(requested_at))
    }

    async fn fetch(&self, hold: Hold, needs_quorum: bool) -> Result<u64, RpcError> {
        let attempt = |leader, _| self.read_index(leader, needs_quorum);
        // Boxed because only one reader of a batch runs it.
        Box::pin(hold.run(&LeaderRoute(&self.replica), attempt)).await
    }

    async fn read_index(&self, leader: Leader, needs_quorum: bool) -> Result<u64, Failure> {
        match leader {
            Leader::Local => {
                let mode = if needs_quorum { ReadMode::Quorum } else { ReadMode::Lease };
                Ok(self.replica.consensus().read_index(mode).await.map_err(RpcError::from)?)
            }
            Leader::Remote(address) => {
                self.forwarder.call(address, READ_INDEX, &ReadIndex { needs_quorum }).await
            }
        }
    }
}
