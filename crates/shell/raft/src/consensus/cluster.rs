//! The methods of [`Consensus`] that concern other servers: messages, reads and the configuration.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use openraft::{
    ReadPolicy, ServerState,
    async_runtime::watch::WatchReceiver,
    errors::{InitializeError, RaftError},
};

use super::Consensus;
use crate::{
    error::{MembershipError, NotReady},
    identity::{ClusterId, RaftIdentity, ServerInfo},
    lineage,
    membership::ReplicationStatus,
    rt::{self, channel::watch},
    version_limit,
};

/// Evidence of leadership that a read requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum ReadMode {
    /// The lease, which costs no message but relies on the rate of the servers' clocks.
    Lease,
    /// A round of heartbeats that starts after the call.
    Quorum,
}

/// Raft's role and log positions, for `consul info` and metrics. Absent positions are 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RaftStats {
    /// `Leader`, `Follower`, `Candidate` or `Shutdown`. A leader without a lease is a `Candidate`.
    pub state: &'static str,
    pub term: u64,
    pub last_log_term: u64,
    pub last_log_index: u64,
    pub commit_index: u64,
    pub applied_index: u64,
    pub last_snapshot_term: u64,
    pub last_snapshot_index: u64,
    /// Index of the entry that holds the latest configuration.
    pub configuration_index: u64,
}

impl Consensus {
    /// Handles a message from another server's [`crate::Transport`]. Failures are encoded in the
    /// response. The caller must have authenticated the sender as a server.
    pub fn handle(&self, request: Bytes) -> BoxFuture<'_, Bytes> {
        Box::pin(async move { self.inner.inbound.handle(&request).await.into() })
    }

    pub fn identity(&self) -> RaftIdentity {
        let view = &self.inner.view;
        let servers = self.configuration();
        let stats = self.stats();
        RaftIdentity {
            server: view.local.clone(),
            cluster_id: view.cluster_id.get(),
            has_log: !servers.is_empty() || stats.term > 0,
            max_apply_version: view.max_apply_version,
            voters: servers
                .into_iter()
                .filter(|(_, is_voter)| *is_voter)
                .map(|(voter, _)| voter)
                .collect(),
        }
    }

    /// Tells the operator what keeps the apply version below `required`. Meaningful on the leader.
    pub fn version_remedy(&self, required: u32) -> String {
        version_limit::remedy(&self.inner.view, required)
    }

    /// Writes the first configuration, in which all `servers` vote, and starts an election. Any
    /// number of them may call this with the same arguments; the others join when contacted.
    ///
    /// # Errors
    /// Fails if `servers` omits this server, or if this server belongs to another cluster.
    pub fn initialize(
        &self,
        cluster_id: ClusterId,
        servers: Vec<ServerInfo>,
    ) -> BoxFuture<'_, Result<(), MembershipError>> {
        Box::pin(async move {
            let local = &self.inner.view.local;
            let servers: BTreeMap<u64, ServerInfo> =
                servers.into_iter().map(|server| (server.raft_id, server)).collect();
            if !servers.contains_key(&local.raft_id) {
                return Err(MembershipError::UnknownServer { raft_id: local.raft_id });
            }
            let ours =
                self.inner.inbound.join(cluster_id).await.map_err(MembershipError::Rejected)?;
            if ours != cluster_id {
                return Err(MembershipError::Rejected(format!(
                    "cannot bootstrap cluster {cluster_id}: {local} already belongs to cluster {ours}"
                )));
            }
            let initialized = tokio::select! {
                biased;
                initialized = self.inner.raft.initialize(servers) => initialized,
                reason = self.inner.health.wait_for_rejection() => return Err(NotReady::Failed { reason }.into()),
            };
            match initialized {
                // `NotAllowed` means that another server of this cluster has made contact first.
                Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
                Err(error) => Err(MembershipError::Rejected(error.to_string())),
            }
        })
    }

    /// Returns the servers of the latest configuration, each with `true` if it is a voter. The
    /// configuration may not be committed yet.
    pub fn configuration(&self) -> Vec<(ServerInfo, bool)> {
        self.inner.configurator.servers()
    }

    /// Adds a server that receives the log but does not vote. Does not wait for it to catch up.
    ///
    /// # Errors
    /// Rejects a server that is unreachable, is too old, has another cluster's log, or has a copy
    /// of another server's log.
    pub fn add_learner(&self, server: ServerInfo) -> BoxFuture<'_, Result<(), MembershipError>> {
        Box::pin(self.inner.configurator.add_learner(server))
    }

    /// Makes a learner a voter. Rejects a server that is not in contact.
    pub fn promote(&self, raft_id: u64) -> BoxFuture<'_, Result<(), MembershipError>> {
        Box::pin(self.inner.configurator.promote(raft_id))
    }

    /// Makes a voter a learner, unless the remaining voters would have no quorum.
    pub fn demote(&self, raft_id: u64) -> BoxFuture<'_, Result<(), MembershipError>> {
        Box::pin(self.inner.configurator.demote(raft_id))
    }

    /// Asks a server to follow the `peers.json` recoveries in this server's log. Returns `false`,
    /// and sends nothing, if there are none. Needs no leader.
    ///
    /// # Errors
    /// Returns the reason why the server stays outside of this cluster.
    pub fn offer_recovery<'a>(
        &'a self,
        server: &'a ServerInfo,
    ) -> BoxFuture<'a, Result<bool, String>> {
        Box::pin(async move {
            let recoveries = lineage::read(&self.inner.raft, self.inner.log.clone()).await;
            let Some(recoveries) = recoveries.filter(|all| !all.is_empty()) else {
                return Ok(false);
            };
            self.inner.configurator.network.probe(server, recoveries).await.map(|()| true)
        })
    }

    /// Removes a voter or a learner, unless the remaining voters would have no quorum. A leader
    /// that removes itself then transfers leadership.
    pub fn remove_server(&self, raft_id: u64) -> BoxFuture<'_, Result<(), MembershipError>> {
        Box::pin(self.inner.configurator.remove_server(raft_id))
    }

    /// Changes the node ID, name and address of a server, which keeps its vote.
    pub fn update_server(&self, server: ServerInfo) -> BoxFuture<'_, Result<(), MembershipError>> {
        Box::pin(self.inner.configurator.update_server(server))
    }

    /// Transfers leadership to the voter with this Raft ID, or to the one with the longest log.
    /// Returns once the new leader has made contact.
    pub fn transfer_leadership(
        &self,
        to: Option<u64>,
    ) -> BoxFuture<'_, Result<(), MembershipError>> {
        Box::pin(self.inner.configurator.transfer_leadership(to))
    }

    /// Returns the status of every server, including this one. Empty unless this server leads.
    pub fn replication(&self) -> Vec<ReplicationStatus> {
        let mut servers = self.inner.configurator.replication();
        let local = self.inner.view.local.raft_id;
        if let Some(leader) = servers.iter_mut().find(|status| status.server.raft_id == local) {
            leader.error = self.inner.log.stall().map(Into::into);
        }
        servers
    }

    /// Returns this server while it holds the lease, or else a leader that was heard within the
    /// election timeout.
    pub fn leader(&self) -> Option<ServerInfo> {
        self.inner.view.leader.borrow().clone()
    }

    /// Subscribes to [`Self::leader`]. The channel closes when Raft stops.
    pub fn watch_leader(&self) -> watch::Receiver<Option<ServerInfo>> {
        self.inner.view.leader.clone()
    }

    /// Returns `true` if this server leads and no other server can have been elected. A store that
    /// was loaded after one such check and before another includes every acknowledged write. Costs
    /// one atomic load on a sole voter, plus a clock reading otherwise.
    pub fn has_lease(&self) -> bool {
        self.inner.view.has_lease()
    }

    /// Returns `true` if this server is the only voter in the latest configuration, and does not
    /// listen for others after its start.
    pub fn is_sole_voter(&self) -> bool {
        self.inner.view.is_sole_voter()
    }

    /// Returns a Raft index that covers every write acknowledged before the call, and that this
    /// server has applied. A follower may serve the read after [`Self::wait_applied`].
    ///
    /// # Errors
    /// Fails at once unless this server holds the lease, and after the election timeout if no
    /// quorum responds.
    pub async fn read_index(&self, mode: ReadMode) -> Result<u64, NotReady> {
        let view = &self.inner.view;
        if !view.has_lease() {
            return Err(view.not_ready());
        }
        if mode == ReadMode::Lease || view.is_sole_voter() {
            // The leader applies a write before acknowledging it.
            return Ok(self.applied_index());
        }
        let confirmed = Box::pin(self.inner.raft.ensure_linearizable(ReadPolicy::ReadIndex));
        match rt::timeout_at(rt::now() + view.timers.leader_timeout(), confirmed).await {
            Ok(Ok(read)) => Ok(read.index()),
            Ok(Err(_)) | Err(_) => Err(view.not_ready()),
        }
    }

    /// Returns the Raft index of the last applied entry. [`state::Store::index`] is lower after a
    /// blank entry and may be higher after a restore, so the two must not be compared.
    pub fn applied_index(&self) -> u64 {
        self.inner.view.publisher.applied_index()
    }

    /// Waits until [`Self::store`] includes the entry with this Raft index. The caller must limit
    /// the wait.
    pub async fn wait_applied(&self, index: u64) {
        self.inner.view.publisher.wait_applied(index).await;
    }

    /// Returns the time since the applied state was last known to be current: zero on the leader,
    /// and the uptime on a server that has not caught up.
    pub fn last_contact(&self) -> Duration {
        self.inner.view.applied_age()
    }

    /// Returns `true` once this server has applied a commit index that it learned from a leader
    /// after startup, or if it is the sole voter. Until then it must not serve stale reads.
    pub fn is_caught_up(&self) -> bool {
        self.inner.view.is_caught_up()
    }

    pub fn stats(&self) -> RaftStats {
        let server = self.inner.raft.server_metrics().borrow_watched().clone();
        let data = self.inner.raft.data_metrics().borrow_watched().clone();
        let position =
            |id: Option<crate::types::LogId>| id.map_or((0, 0), |id| (id.leader_id.term, id.index));
        let (last_log_term, last_log_index) = position(data.last_log);
        let (last_snapshot_term, last_snapshot_index) = position(data.snapshot);
        let state = match server.state {
            _ if self.inner.view.leadership.has_changed().is_err() => "Shutdown",
            _ if self.has_lease() => "Leader",
            ServerState::Leader | ServerState::Candidate if !self.has_leader() => "Candidate",
            _ => "Follower",
        };
        RaftStats {
            state,
            term: server.vote.leader_id.term,
            last_log_term,
            last_log_index,
            commit_index: position(data.local_committed).1,
            applied_index: self.applied_index(),
            last_snapshot_term,
            last_snapshot_index,
            configuration_index: position(*server.membership_config.log_id()).1,
        }
    }
}
