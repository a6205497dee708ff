//! Autopilot: the leader's management of the Raft configuration.
//!
//! In each round the leader asks every server in the gossip pool for its description. `admission`
//! decides who becomes a learner, `health` judges each server from its description and from Raft's
//! replication progress, and `plan` decides on promotions and removals. These three modules do no
//! I/O. `observer` holds what the leader remembers between rounds, for one term only.
//!
//! A leader that knows no other server runs no rounds.

mod admission;
mod configuration;
mod health;
mod observer;
mod plan;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use failures::Failure;
use model::{
    Str,
    catalog::Registration,
    member::{MemberStatus, Members},
};
use parking_lot::Mutex;
use raft::{
    MembershipError, ServerInfo,
    rt::{self, Instant, channel::watch},
};
use state::Command;
use throttle::KeyedLogThrottle;

use crate::{
    RpcError,
    agent_ca::{record_address, record_server},
    exclusions::removed_raft_ids,
    membership::server_probe::{Description, ServerProbe, other_servers},
    replica::Replica,
};
use admission::{Admission, Cluster, admit, replaces_removed_log};
use observer::Observer;
use plan::{Step, next_step};

pub(crate) use configuration::{
    has_autopilot_config, maintain_autopilot_config, seed_autopilot_config,
};
pub(crate) use observer::Assessment;

const ROUND_INTERVAL: Duration = Duration::from_millis(500);
/// Time for which a server that an operator removed is not added again.
const READMISSION_DELAY: Duration = Duration::from_secs(10);

/// A server in the Raft configuration, as the catalog should show it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct RosterEntry {
    pub(crate) name: Str,
    pub(crate) node_id: Str,
    /// The server's rows and its agent's partition, if it responded in the last round.
    pub(crate) registration: Option<(Registration, Str)>,
}

/// Adds, promotes and removes servers, and reports their health.
#[derive(Debug)]
pub(crate) struct Autopilot {
    replica: Replica,
    probe: Arc<ServerProbe>,
    members: watch::Receiver<Members>,
    observer: Mutex<Observer>,
    /// The times at which servers were removed, by Raft ID.
    removed: Mutex<BTreeMap<u64, Instant>>,
    /// `None` until the first round of a term has finished.
    roster: watch::Sender<Option<Vec<RosterEntry>>>,
    log: KeyedLogThrottle,
}

impl Autopilot {
    pub(crate) fn new(replica: Replica, probe: Arc<ServerProbe>) -> Self {
        Self {
            members: replica.options().links.gossip.members(),
            observer: Mutex::default(),
            removed: Mutex::default(),
            roster: watch::Sender::new(None),
            log: KeyedLogThrottle::default(),
            replica,
            probe,
        }
    }

    pub(crate) fn roster(&self) -> watch::Receiver<Option<Vec<RosterEntry>>> {
        self.roster.subscribe()
    }

    /// Forgets the observations of an earlier term.
    pub(crate) fn reset(&self) {
        *self.observer.lock() = Observer::default();
        self.roster.send_replace(None);
    }

    /// Judges every server in the Raft configuration now. Meaningful only on the leader.
    pub(crate) fn assess(&self) -> Vec<Assessment> {
        let (members, local) = (Members::clone(&self.members.borrow()), self.probe.describe());
        self.observer.lock().assess(&self.replica, &members, &local)
    }

    /// Leader task: runs rounds until it is cancelled.
    pub(crate) async fn run(&self) {
        let mut members = self.members.clone();
        loop {
            members.mark_unchanged();
            let is_alone = self.round().await;
            rt::sleep(ROUND_INTERVAL).await;
            if is_alone && members.changed().await.is_err() {
                return;
            }
        }
    }

    /// Runs one round. Returns `true` if there is no other server to watch.
    async fn round(&self) -> bool {
        self.warn_of_consul_servers();
        let mut others = other_servers(&self.members, &self.replica.options().node_name);
        others.retain(|member| member.status != MemberStatus::Failed);
        let (is_alone, local) = (others.is_empty(), self.probe.describe());
        let expected_index = self.replica.consensus().applied_index();
        let servers = self.replica.consensus().configuration();
        let mut responses = vec![local.clone()];
        for (name, response) in self.probe.ask_members(others).await {
            match response {
                Ok(response) => responses.push(response),
                Err(error) => {
                    let is_new = servers.iter().all(|(server, _)| server.name != name);
                    if is_new && self.log.is_due(&format!("{name} is unreachable"), rt::now()) {
                        tracing::warn!(server = %name, %error, "failed to reach a new server on its RPC port; retrying");
                    }
                }
            }
        }
        let removed = removed_raft_ids(&self.replica.store());
        self.evict(&local.server, &removed).await;
        self.admit_servers(&local, &responses, &removed).await;
        self.observer.lock().record(expected_index, responses);
        let assessments = self.assess();
        self.record_metrics(&local.server, &assessments);
        let peers: Vec<_> = assessments.iter().map(|it| it.peer).collect();
        if let Some(step) = next_step(&peers, &configuration::current(&self.replica))
            && let Err(error) = self.take_step(step, &assessments).await
            && self.log.is_due(&error.to_string(), rt::now())
        {
            tracing::warn!(%error, "failed to change the Raft configuration; retrying");
        }
        let roster = Some(self.current_roster());
        self.roster.send_if_modified(|old| std::mem::replace(old, roster.clone()) != roster);
        is_alone && self.replica.consensus().configuration().len() <= 1
    }

    fn current_roster(&self) -> Vec<RosterEntry> {
        let observer = self.observer.lock();
        let entry = |(server, _): (ServerInfo, bool)| {
            let response = observer.response(&server);
            let registration = response.map(|it| (it.registration.clone(), it.partition.clone()));
            RosterEntry { name: server.name, node_id: server.node_id, registration }
        };
        let mut roster: Vec<_> =
            self.replica.consensus().configuration().into_iter().map(entry).collect();
        // A node that returned without its data is listed twice for a while.
        roster.sort_by_key(|entry| entry.registration.is_none());
        roster
    }

    /// Completes a removal that a change of leader has interrupted.
    async fn evict(&self, local: &ServerInfo, removed: &BTreeSet<u64>) {
        for (server, _) in self.replica.consensus().configuration() {
            if removed.contains(&server.raft_id)
                && server.raft_id != local.raft_id
                && let Err(error) = self.remove_server(&server).await
                && self.log.is_due(&error.to_string(), rt::now())
            {
                tracing::warn!(%error, "failed to change the Raft configuration; retrying");
            }
        }
    }

    /// Records a server with the agent CA, whose key the log gives it.
    async fn record(&self, server: &ServerInfo) -> Result<(), RpcError> {
        record_server(&self.replica, &server.name).await?;
        record_address(&self.replica, &server.name, &server.address).await
    }

    async fn admit_servers(
        &self,
        local: &Description,
        responses: &[Description],
        removed: &BTreeSet<u64>,
    ) {
        let consensus = self.replica.consensus();
        let members = Members::clone(&self.members.borrow());
        let is_alive = |server: &ServerInfo| {
            members.get(&server.name).is_some_and(|member| {
                member.status == MemberStatus::Alive && member.node_id() == Some(&server.node_id)
            })
        };
        let configured = consensus.configuration().into_iter().map(|(server, _)| server);
        let alive: Vec<u64> = configured.filter(is_alive).map(|server| server.raft_id).collect();
        for candidate in responses {
            let (server, servers) = (&candidate.server, consensus.configuration());
            let apply_version = self.replica.store().apply_version();
            let cluster = Cluster {
                id: local.cluster_id,
                apply_version,
                servers: &servers,
                responses,
                alive: &alive,
            };
            let (id, name, address) = (&server.node_id, &server.name, &server.address);
            let is_removed = removed.contains(&server.raft_id)
                || replaces_removed_log(candidate, &servers, &self.replica.store());
            let admission = if is_removed {
                Admission::Reject(format!(
                    "server {name:?} was removed from the cluster; stop it, and move its data_dir \
                     aside if it is to join anew"
                ))
            } else {
                admit(candidate, cluster)
            };
            let changed = match admission {
                Admission::Keep => Ok(()),
                Admission::AddLearner if self.was_just_removed(server.raft_id) => Ok(()),
                Admission::AddLearner => {
                    if let Err(error) = self.record(server).await {
                        tracing::warn!(%name, %error, "failed to record a new server; retrying");
                        continue;
                    }
                    consensus.add_learner(server.clone()).await.inspect(|()| {
                        tracing::info!(%id, %name, %address, "Added server as a non-voter");
                    })
                }
                Admission::Update => {
                    if let Err(error) = record_address(&self.replica, name, address).await {
                        tracing::warn!(%name, %error, "failed to record an address; retrying");
                        continue;
                    }
                    tracing::info!(%id, %name, %address, "Updating server");
                    consensus.update_server(server.clone()).await
                }
                Admission::Reject(problem) => {
                    let mut recovery = None;
                    if candidate.cluster_id.is_some() && candidate.cluster_id != local.cluster_id {
                        match Box::pin(consensus.offer_recovery(server)).await {
                            Ok(true) => continue,
                            Ok(false) => {}
                            Err(reason) => recovery = Some(reason),
                        }
                    }
                    if self.log.is_due(&problem, rt::now()) {
                        failures::raise!(
                            error,
                            Failure::Membership,
                            name,
                            recovery,
                            "not adding Raft peer: {problem}"
                        );
                    }
                    Ok(())
                }
            };
            if let Err(error) = changed
                && self.log.is_due(&error.to_string(), rt::now())
            {
                tracing::warn!(%name, %error, "failed to change the Raft configuration; retrying");
            }
        }
    }

    async fn take_step(&self, step: Step, servers: &[Assessment]) -> Result<(), RpcError> {
        let find =
            |raft_id| servers.iter().map(|it| &it.progress.server).find(|it| it.raft_id == raft_id);
        let (removed, cause) = match step {
            Step::Remove { raft_id, cause } => (Some(raft_id), cause),
            Step::Demote { raft_id } => {
                if let Some(ServerInfo { node_id, name, .. }) = find(raft_id) {
                    tracing::warn!(id = %node_id, %name, "Demoting server until it has caught up");
                }
                return Ok(self.replica.consensus().demote(raft_id).await?);
            }
            Step::Promote { raft_id, replaces } => {
                if let Some(ServerInfo { node_id, name, address, .. }) = find(raft_id) {
                    tracing::info!(id = %node_id, %name, %address, "Promoting server");
                    self.replica.consensus().promote(raft_id).await?;
                }
                (replaces, plan::REPLACED)
            }
        };
        let Some(server) = removed.and_then(find) else { return Ok(()) };
        tracing::info!(id = %server.node_id, name = %server.name, "Removing server, because {cause}");
        self.replica.consensus().remove_server(server.raft_id).await?;
        self.forget_dead_member(server).await
    }

    /// Removes a dead server's node from gossip, and thereby from the catalog.
    async fn forget_dead_member(&self, server: &ServerInfo) -> Result<(), RpcError> {
        let servers = self.replica.consensus().configuration();
        if servers.iter().any(|(successor, _)| successor.name == server.name) {
            return Ok(());
        }
        let member = self.members.borrow().get(&server.name).cloned();
        match member {
            Some(it)
                if it.status == MemberStatus::Failed && it.node_id() == Some(&server.node_id) =>
            {
                self.replica.options().links.gossip.remove_failed(&server.name);
            }
            Some(_) => {}
            None => {
                let (partition, node) = (model::tenancy::default_name(), server.name.clone());
                self.replica
                    .command(Command::NodeForceLeave { partition, node: node.into() })
                    .await?;
            }
        }
        Ok(())
    }

    /// Removes a server at an operator's request.
    ///
    /// # Errors
    /// Fails if the remaining voters could not elect a leader.
    pub(crate) async fn remove_server(&self, server: &ServerInfo) -> Result<(), RpcError> {
        self.removed.lock().insert(server.raft_id, rt::now());
        match self.replica.consensus().remove_server(server.raft_id).await {
            // Autopilot may have removed a failed server while this change waited for its turn.
            Err(MembershipError::UnknownServer { .. }) => return Ok(()),
            removed => removed?,
        }
        tracing::warn!(id = %server.node_id, name = %server.name, "removed Raft peer at an operator's request");
        Ok(())
    }

    fn was_just_removed(&self, raft_id: u64) -> bool {
        let (mut removed, now) = (self.removed.lock(), rt::now());
        removed.retain(|_, at| now.saturating_duration_since(*at) < READMISSION_DELAY);
        removed.contains_key(&raft_id)
    }

    fn warn_of_consul_servers(&self) {
        let members = Members::clone(&self.members.borrow());
        for member in members.values().filter(|member| member.is_consul_server()) {
            if member.status == MemberStatus::Alive && self.log.is_due(&member.name, rt::now()) {
                tracing::warn!(member = %member.name, "not adding Raft peer: it is a Consul server, whose log is incompatible; see `consul migrate status`");
            }
        }
    }

    fn record_metrics(&self, leader: &ServerInfo, servers: &[Assessment]) {
        for server in servers.iter().filter(|it| it.peer.is_voter && it.progress.server != *leader)
        {
            self.replica.metrics().measure("raft.leader.lastContact", server.last_contact);
        }
    }
}
