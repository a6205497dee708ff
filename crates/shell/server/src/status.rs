//! Cluster status and server health, as seen by the responding server.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use model::{Str, Timestamp, autopilot::failure_tolerance, member::MemberStatus, tenancy::DEFAULT};
use raft::{RaftStats, ServerInfo};
use serde::{Deserialize, Serialize};

use crate::{
    initial_state::InitialState,
    membership::autopilot::{Assessment, Autopilot},
    peers::PeeringManager,
    replica::Replica,
};

/// The leader and servers of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterStatus {
    /// The `ip:port` of the leader, if there is one.
    pub leader: Option<String>,
    pub servers: Vec<ServerStatus>,
    pub peering: bool,
    /// Index of the last command applied by the responding server.
    pub index: u64,
    /// The cluster's apply version, or 0 if the responding server is older than 0.7.
    #[serde(default)]
    pub apply_version: u32,
}

/// Identity and Raft role of a server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerStatus {
    /// The node's UUID.
    pub id: Str,
    pub node: Str,
    /// The `ip:port` at which other servers reach this server.
    pub address: String,
    pub is_leader: bool,
    pub is_voter: bool,
    /// Index of the last entry in the server's Raft log; 0 if the responding server does not know.
    pub last_index: u64,
}

/// Autopilot health of a server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerHealth {
    pub server: ServerStatus,
    /// Consul version with which the server is compatible.
    pub version: Str,
    /// Proconsul's own version; empty if the server has not reported it.
    #[serde(default)]
    pub release: Str,
    /// Metadata of the server's node.
    pub meta: BTreeMap<Str, Str>,
    /// `None` if the server is not a member of the gossip pool.
    pub member_status: Option<MemberStatus>,
    pub is_read_replica: bool,
    /// The reason why the server is unhealthy; `None` if it is healthy.
    pub problem: Option<String>,
    /// The condition under which autopilot removes the server, if it is unreachable.
    pub removal: Option<String>,
    /// Time at which the server's health last changed.
    pub stable_since: Timestamp,
    /// Time since the last contact with the leader.
    pub last_contact: Duration,
    /// Term of the last entry in the server's Raft log.
    pub last_term: u64,
}

impl ServerHealth {
    pub const fn is_healthy(&self) -> bool {
        self.problem.is_none()
    }

    /// Returns the cluster's overall health and its failure tolerance.
    pub fn summarize(servers: &[Self]) -> (bool, usize) {
        let voters = servers.iter().filter(|health| health.server.is_voter);
        let healthy = voters.clone().filter(|health| health.is_healthy()).count();
        let is_healthy = !servers.is_empty() && servers.iter().all(Self::is_healthy);
        (is_healthy, failure_tolerance(voters.count(), healthy))
    }
}

/// This server's own view of Raft, for `consul info` and metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalStatus {
    pub raft: RaftStats,
    /// Age of the applied state; `None` until this server has caught up with a leader.
    pub last_contact: Option<Duration>,
    pub apply_version: u32,
    pub max_apply_version: u32,
    pub cluster: ClusterStatus,
    /// The health of all servers; empty unless this server leads.
    pub health: Vec<ServerHealth>,
}

/// Reports the servers of the cluster, their roles and their health.
#[derive(Clone, Debug)]
pub(crate) struct StatusReporter {
    replica: Replica,
    initial_state: Arc<InitialState>,
    autopilot: Arc<Autopilot>,
    peerings: PeeringManager,
}

impl StatusReporter {
    pub(crate) const fn new(
        replica: Replica,
        initial_state: Arc<InitialState>,
        autopilot: Arc<Autopilot>,
        peerings: PeeringManager,
    ) -> Self {
        Self { replica, initial_state, autopilot, peerings }
    }

    /// Returns the leader that may be reported to clients.
    pub(crate) fn leader(&self) -> Option<ServerInfo> {
        self.replica
            .consensus()
            .leader()
            .filter(|_| self.initial_state.is_initialized() && self.replica.gate().is_open())
    }

    /// Like [`Self::status`], but waits for a new leader to write the initial state.
    pub(crate) async fn settled_status(&self) -> ClusterStatus {
        self.initial_state.wait_if_elected().await;
        self.status()
    }

    /// Returns the latest Raft configuration that this server has, and the leader that it hears.
    pub(crate) fn status(&self) -> ClusterStatus {
        let consensus = self.replica.consensus();
        let leader = self.leader();
        let (local, progress) = (consensus.identity().server, consensus.replication());
        let status = |(server, is_voter): (ServerInfo, bool)| {
            let last_index = match progress.iter().find(|it| it.server == server) {
                _ if server == local => consensus.stats().last_log_index,
                progress => progress.map_or(0, |progress| progress.last_index),
            };
            server_status(server, leader.as_ref(), is_voter, last_index)
        };
        let mut servers: Vec<_> = consensus.configuration().into_iter().map(status).collect();
        servers.sort_by(|a, b| a.node.cmp(&b.node));
        ClusterStatus {
            leader: leader.map(|leader| leader.address),
            servers,
            peering: self.peerings.peering_enabled(),
            index: self.replica.store().index(),
            apply_version: self.replica.store().apply_version(),
        }
    }

    /// Returns the health of all servers. Only the leader knows it.
    pub(crate) fn health(&self) -> Vec<ServerHealth> {
        let leader = self.replica.consensus().leader();
        let health = |assessment: Assessment| {
            let Assessment { progress, description, .. } = assessment;
            let (is_voter, last_index) = (progress.is_voter, progress.last_index);
            let description = description.as_ref();
            let (version, meta) = match description {
                Some(it) => (it.version.clone(), BTreeMap::clone(&it.registration.node.meta)),
                // The server has not responded to this leader.
                None => self.registered_version_and_meta(&progress.server).unwrap_or_default(),
            };
            ServerHealth {
                server: server_status(progress.server, leader.as_ref(), is_voter, last_index),
                version,
                release: description.map(|it| it.release.clone()).unwrap_or_default(),
                meta,
                member_status: assessment.status,
                is_read_replica: !is_voter && description.is_some_and(|it| it.read_replica),
                problem: assessment.problem,
                removal: assessment.removal,
                stable_since: assessment.stable_since,
                last_contact: assessment.last_contact,
                last_term: progress.last_term,
            }
        };
        let mut servers: Vec<_> = self.autopilot.assess().into_iter().map(health).collect();
        servers.sort_by_key(|health| (health.server.node.clone(), !health.is_healthy()));
        servers
    }

    fn registered_version_and_meta(
        &self,
        server: &ServerInfo,
    ) -> Option<(Str, BTreeMap<Str, Str>)> {
        let node = self.replica.store().agent_node(DEFAULT, &server.name)?.node;
        let version = node.meta.get("consul-version").cloned().unwrap_or_default();
        (node.id == server.node_id).then(|| (version, BTreeMap::clone(&node.meta)))
    }

    pub(crate) fn store_age(&self) -> Option<Duration> {
        let consensus = self.replica.consensus();
        (consensus.is_caught_up() && self.replica.gate().is_open())
            .then(|| consensus.last_contact())
    }

    pub(crate) fn local_status(&self) -> LocalStatus {
        let consensus = self.replica.consensus();
        LocalStatus {
            raft: consensus.stats(),
            last_contact: self.store_age(),
            apply_version: self.replica.store().apply_version(),
            max_apply_version: consensus.identity().max_apply_version,
            cluster: self.status(),
            health: if self.replica.is_leader() { self.health() } else { Vec::new() },
        }
    }
}

fn server_status(
    server: ServerInfo,
    leader: Option<&ServerInfo>,
    is_voter: bool,
    last_index: u64,
) -> ServerStatus {
    ServerStatus {
        is_leader: leader.is_some_and(|leader| leader.raft_id == server.raft_id),
        id: server.node_id,
        node: server.name,
        address: server.address,
        is_voter,
        last_index,
    }
}
