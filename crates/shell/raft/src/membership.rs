//! Changes to the Raft configuration, leadership transfer and replication status.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use model::autopilot::RESET_STEPS;
use openraft::{
    ChangeMembers, Raft,
    async_runtime::watch::WatchReceiver,
    errors::{ClientWriteError, RaftError},
};

use crate::{
    error::{MembershipError, NotReady},
    identity::ServerInfo,
    leadership::ClusterView,
    machine::StateMachine,
    network::Network,
    rt::{self, channel::Mutex},
    timers::HEARTBEAT_INTERVAL,
    types::TypeConfig,
};

type Change = ChangeMembers<u64, ServerInfo>;

/// The leader's view of one server in the configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicationStatus {
    pub server: ServerInfo,
    pub is_voter: bool,
    /// Time since the server's last acknowledgement plus the age of its applied state then. Zero
    /// for the leader, and `None` if the server has acknowledged nothing in this term.
    pub last_contact: Option<Duration>,
    /// Term of the last entry that is known to be durable on the server.
    pub last_term: u64,
    /// Index of that entry.
    pub last_index: u64,
    /// Highest apply version that the server supports, if it has responded in this term.
    pub max_apply_version: Option<u32>,
    /// `true` while the server lacks entries that it had acknowledged in this term.
    pub has_lost_entries: bool,
    /// `true` while the server's state differs from the majority's.
    pub is_quarantined: bool,
    /// Cause of the current replication failure.
    pub error: Option<Arc<str>>,
}

/// Administers the configuration. Changes are serialized and have a time limit.
pub(crate) struct Configurator {
    raft: Raft<TypeConfig, StateMachine>,
    pub(crate) network: Network,
    view: Arc<ClusterView>,
    changing: Mutex<()>,
}

impl Configurator {
    pub(crate) fn new(raft: Raft<TypeConfig, StateMachine>, network: Network) -> Self {
        Self { raft, view: network.view.clone(), network, changing: Mutex::default() }
    }

    /// Updates the view at once, without waiting for the supervisor.
    pub(crate) fn observe_raft(&self) {
        self.view.observe_raft(|| self.raft.server_metrics().borrow_watched().clone());
    }

    /// Returns the latest configuration, with this server's current name and address.
    pub(crate) fn servers(&self) -> Vec<(ServerInfo, bool)> {
        let stored = self.raft.server_metrics().borrow_watched().membership_config.clone();
        let membership = stored.membership();
        let local = &self.view.local;
        let servers = membership.nodes().map(|(raft_id, server)| {
            let server = if *raft_id == local.raft_id { local } else { server };
            (server.clone(), membership.voter_ids().any(|voter| voter == *raft_id))
        });
        servers.collect()
    }

    pub(crate) fn replication(&self) -> Vec<ReplicationStatus> {
        let Some(matched) = self.raft.data_metrics().borrow_watched().replication.clone() else {
            return Vec::new();
        };
        let mut followers = self.view.followers();
        let now = self.view.now();
        let statuses = self.servers().into_iter().map(|(server, is_voter)| {
            let follower = followers.remove(&server.raft_id).unwrap_or_default();
            let contact = if server.raft_id == self.view.local.raft_id {
                Some((Duration::ZERO, self.view.max_apply_version))
            } else {
                follower.last_report.map(|(at, report)| {
                    (now.saturating_sub(at).saturating_add(report.age), report.max_version)
                })
            };
            let is_quarantined = if server.raft_id == self.view.local.raft_id {
                self.view.is_quarantined()
            } else {
                follower.last_report.is_some_and(|(_, report)| report.is_quarantined)
            };
            let last = matched.get(&server.raft_id).copied().flatten();
            ReplicationStatus {
                server,
                is_voter,
                last_contact: contact.map(|(age, _)| age),
                last_term: last.map_or(0, |id| id.leader_id.term),
                last_index: last.map_or(0, |id| id.index),
                max_apply_version: contact.map(|(_, version)| version),
                has_lost_entries: last < follower.lost_through,
                is_quarantined,
                error: follower.error,
            }
        });
        statuses.collect()
    }

    pub(crate) async fn add_learner(&self, server: ServerInfo) -> Result<(), MembershipError> {
        self.require_leader()?;
        if let Ok((existing, _)) = self.find(server.raft_id) {
            if existing.node_id == server.node_id {
                return self.update_server(server).await;
            }
            return Err(MembershipError::Rejected(format!(
                "{server} has the same Raft ID as {existing}, so its data directory is a copy; {RESET_STEPS}"
            )));
        }
        let probed = self.network.probe(&server, Vec::new()).await;
        probed.map_err(|reason| {
            MembershipError::Rejected(format!("cannot add {server}: {reason}"))
        })?;
        self.change(|| Ok(Some(Change::AddNodes(BTreeMap::from([(server.raft_id, server)]))))).await
    }

    pub(crate) async fn promote(&self, raft_id: u64) -> Result<(), MembershipError> {
        self.change(|| {
            let (server, is_voter) = self.find(raft_id)?;
            if is_voter {
                return Ok(None);
            }
            // The change could not commit, or be undone, if the new quorum needed a dead server.
            self.require_contact(&server)?;
            Ok(Some(Change::AddVoterIds(BTreeSet::from([raft_id]))))
        })
        .await
    }

    pub(crate) async fn remove_server(&self, raft_id: u64) -> Result<(), MembershipError> {
        self.change(|| {
            let (server, is_voter) = self.find(raft_id)?;
            let removed = BTreeSet::from([raft_id]);
            if !is_voter {
                return Ok(Some(Change::RemoveNodes(removed)));
            }
            self.require_quorum_without(&server)?;
            Ok(Some(Change::RemoveVoters(removed)))
        })
        .await
    }

    pub(crate) async fn demote(&self, raft_id: u64) -> Result<(), MembershipError> {
        let plan = || {
            self.require_quorum_without(&self.find(raft_id)?.0)?;
            Ok(Some(Change::RemoveVoters(BTreeSet::from([raft_id]))))
        };
        self.commit_change(plan, true).await
    }

    fn require_quorum_without(&self, server: &ServerInfo) -> Result<(), MembershipError> {
        let mut others = self.replication();
        others.retain(|other| other.is_voter && other.server.raft_id != server.raft_id);
        let in_contact = others.iter().filter(|other| self.is_in_contact(other.server.raft_id));
        if in_contact.count() <= others.len() / 2 {
            return Err(MembershipError::Rejected(format!(
                "removing {server} would leave the cluster without a quorum; add a server or remove a failed one first"
            )));
        }
        Ok(())
    }

    pub(crate) async fn update_server(&self, server: ServerInfo) -> Result<(), MembershipError> {
        self.change(|| {
            let is_changed = self.find(server.raft_id)?.0 != server;
            Ok(is_changed.then(|| Change::SetNodes(BTreeMap::from([(server.raft_id, server)]))))
        })
        .await
    }

    /// Returns `true` if an interrupted change has left a joint configuration, or if other servers
    /// have an outdated name or address for this one.
    pub(crate) fn needs_repair(&self) -> bool {
        let stored = self.view.membership();
        let membership = stored.membership();
        membership.get_joint_config().len() > 1
            || (membership.nodes().count() > 1 && self.is_local_outdated())
    }

    pub(crate) async fn repair(&self) -> Result<(), MembershipError> {
        self.change(|| Ok(self.needs_repair().then(|| Change::AddVoterIds(BTreeSet::new())))).await
    }

    fn is_local_outdated(&self) -> bool {
        let stored = self.view.membership();
        let local = &self.view.local;
        stored.membership().get_node(&local.raft_id).is_some_and(|stored| stored != local)
    }

    /// Commits the change that `plan` returns. `plan` runs once earlier changes have finished.
    async fn change(
        &self,
        plan: impl FnOnce() -> Result<Option<Change>, MembershipError>,
    ) -> Result<(), MembershipError> {
        self.commit_change(plan, false).await
    }

    /// Like [`Self::change`]. With `keeps_learners`, a removed voter stays as a learner.
    async fn commit_change(
        &self,
        plan: impl FnOnce() -> Result<Option<Change>, MembershipError>,
        keeps_learners: bool,
    ) -> Result<(), MembershipError> {
        let changed = async {
            let _changing = self.changing.lock().await;
            self.observe_raft();
            self.require_leader()?;
            let Some(mut change) = plan()? else { return Ok(()) };
            if self.is_local_outdated() {
                let local = BTreeMap::from([(self.view.local.raft_id, self.view.local.clone())]);
                change = Change::Batch(vec![Change::SetNodes(local), change]);
            }
            let changed = Box::pin(self.raft.change_membership(change, keeps_learners)).await;
            self.observe_raft();
            changed.map(drop).map_err(|error| match error {
                RaftError::APIError(ClientWriteError::ChangeMembershipError(error)) => {
                    MembershipError::Rejected(error.to_string())
                }
                RaftError::APIError(_) => MembershipError::Unconfirmed,
                RaftError::Fatal(_) => NotReady::Stopped.into(),
            })
        };
        let changed = rt::timeout_at(rt::now() + self.view.timers.commit_timeout(), changed).await;
        changed.unwrap_or(Err(MembershipError::Unconfirmed))
    }

    /// Transfers leadership and waits until another server has taken over.
    pub(crate) async fn transfer_leadership(&self, to: Option<u64>) -> Result<(), MembershipError> {
        self.require_leader()?;
        let term = self.view.leadership.borrow().term;
        let target = self.transfer_target(to)?;
        tracing::info!(server = %target.name, "transferring leadership");
        self.view.revoke_lease(term);
        self.raft.trigger().transfer_leader(target.raft_id).await.map_err(|_| NotReady::Stopped)?;
        let mut leader = self.view.leader.clone();
        let deadline = rt::now() + self.view.timers.commit_timeout();
        let elected = rt::timeout_at(deadline, leader.wait_for(Option::is_some)).await;
        let elected = elected.map_err(|_| MembershipError::Unconfirmed)?;
        let elected = elected.map_err(|_| NotReady::Stopped)?.clone().unwrap_or_default();
        if elected.raft_id == self.view.local.raft_id || to.is_some_and(|to| to != elected.raft_id)
        {
            return Err(MembershipError::Rejected(format!(
                "{elected} won the election instead of {target}; try again"
            )));
        }
        Ok(())
    }

    /// Begins a transfer of the leadership of `term` without the lease, which a quarantined leader
    /// lacks. Returns `false` if no successor is in contact.
    pub(crate) async fn hand_over(&self, term: u64) -> bool {
        let Ok(target) = self.transfer_target(None) else { return false };
        tracing::info!(server = %target.name, "transferring leadership");
        self.view.revoke_lease(term);
        self.raft.trigger().transfer_leader(target.raft_id).await.is_ok()
    }

    /// Checks the requested server, or selects the voter with the longest log. A transfer cannot be
    /// cancelled, so a target that is not in contact would cost an election timeout.
    fn transfer_target(&self, to: Option<u64>) -> Result<ServerInfo, MembershipError> {
        let rejected = |reason: String| Err(MembershipError::Rejected(reason));
        let local = self.view.local.raft_id;
        let Some(raft_id) = to else {
            let candidates = self.replication().into_iter().filter(|other| {
                let raft_id = other.server.raft_id;
                other.is_voter
                    && !other.is_quarantined
                    && raft_id != local
                    && self.is_in_contact(raft_id)
            });
            // A server that failed a moment ago has the same log, but an older last contact.
            let is_recent = |age: Duration| age < HEARTBEAT_INTERVAL * 2;
            let best = candidates
                .max_by_key(|other| (other.last_contact.is_some_and(is_recent), other.last_index));
            return best.map_or_else(
                || rejected("cannot transfer leadership: no other voter is in contact".into()),
                |best| Ok(best.server),
            );
        };
        let is_quarantined =
            self.replication().iter().any(|it| it.server.raft_id == raft_id && it.is_quarantined);
        match self.find(raft_id)? {
            _ if raft_id == local => rejected("cannot transfer leadership to itself".into()),
            (server, false) => {
                rejected(format!("cannot transfer leadership: {server} is not a voter"))
            }
            (server, true) if is_quarantined => rejected(format!(
                "cannot transfer leadership: the state of {server} differs from the other servers; wait for its repair"
            )),
            (server, true) => self.require_contact(&server).map(|()| server),
        }
    }

    fn is_in_contact(&self, raft_id: u64) -> bool {
        raft_id == self.view.local.raft_id
            || self.view.followers().get(&raft_id).is_some_and(|follower| {
                let is_recent = |at| self.view.now() < at + self.view.timers.lease();
                follower.error.is_none()
                    && follower.last_report.is_some_and(|(at, _)| is_recent(at))
            })
    }

    fn require_contact(&self, server: &ServerInfo) -> Result<(), MembershipError> {
        if self.is_in_contact(server.raft_id) {
            return Ok(());
        }
        Err(MembershipError::Rejected(format!(
            "{server} is not in contact with the leader; check that it is running and reachable"
        )))
    }

    fn find(&self, raft_id: u64) -> Result<(ServerInfo, bool), MembershipError> {
        let found = self.servers().into_iter().find(|(server, _)| server.raft_id == raft_id);
        found.ok_or(MembershipError::UnknownServer { raft_id })
    }

    fn require_leader(&self) -> Result<(), NotReady> {
        if self.view.has_lease() { Ok(()) } else { Err(self.view.not_ready()) }
    }
}
