//! The state of each server during a migration, as the HTTP API reports it.

use std::{collections::BTreeMap, fmt, net::SocketAddr};

pub use model::standby::Readiness as Standby;
use model::standby::{ServerPhase, ServerReport};
use serde::{Deserialize, Serialize};

use crate::cutover::ConsulServer;

/// Route that returns a [`Status`].
pub const STATUS_PATH: &str = "/v1/operator/migration";
/// Route that gives a standby the operator's token, and returns a [`Status`].
pub const PREPARE_PATH: &str = "/v1/operator/migration/prepare";

/// All servers, as one of them sees them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Status {
    /// The server that responded.
    pub node: String,
    pub servers: Vec<ServerStatus>,
    /// On the server that copied the state: the records that the cutover skipped or changed,
    /// because they were written after the rehearsal.
    #[serde(default)]
    pub losses: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ServerStatus {
    pub node: String,
    /// The server RPC address.
    pub address: SocketAddr,
    pub state: State,
    /// Set for an unreachable server that gossip last saw as a Proconsul server with data.
    #[serde(default)]
    pub was_active: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "Kind", rename_all = "kebab-case", rename_all_fields = "PascalCase")]
pub enum State {
    Unreachable,
    Consul {
        is_leader: bool,
    },
    /// Proconsul runs beside Consul's untouched data.
    Standby(Standby),
    /// A standby that has set Consul's data aside, and waits for the imported state.
    Pledged {
        problem: Option<String>,
    },
    /// Proconsul runs on its own data. A read replica counts as a voter once it has joined.
    Active {
        has_leader: bool,
        is_voter: bool,
    },
    /// A rollback has stopped all writes.
    Frozen,
    /// A rollback has written Consul's data, and the server waits to be restarted as Consul.
    RolledBack,
}

impl Status {
    /// Combines the responses of Proconsul's and Consul's servers with the gossip members. Each
    /// member is given by its RPC address, its name and whether it has left.
    pub fn new<'m>(
        node: &str,
        members: impl IntoIterator<Item = (SocketAddr, &'m str, bool)>,
        reports: &[ServerReport],
        consul: &[ConsulServer],
    ) -> Self {
        let is_committed = reports.iter().any(|it| it.phase.is_serving() && it.has_log);
        // Until the cutover is committed, take the list of servers from Consul's newest Raft
        // configuration instead of from gossip.
        let newest = consul.iter().max_by_key(|it| (it.term, it.is_leader));
        let peers = newest.filter(|_| !is_committed).map(|server| &server.peers);
        let mut names: BTreeMap<_, _> =
            peers.into_iter().flatten().map(|peer| (*peer, peer.to_string())).collect();
        for (address, name, has_left) in members {
            if peers.map_or(!has_left, |peers| peers.contains(&address)) {
                names.insert(address, name.to_owned());
            }
        }
        names.extend(reports.iter().map(|report| (report.address, report.name.to_string())));
        let servers = names.into_iter().map(|(address, node)| {
            let report = reports.iter().find(|report| report.address == address);
            let state = match (report, consul.iter().find(|it| it.address == address)) {
                (Some(report), _) => State::of(report, is_committed),
                (None, Some(server)) => State::Consul { is_leader: server.is_leader },
                (None, None) => State::Unreachable,
            };
            ServerStatus { node, address, state, was_active: false }
        });
        Self { node: node.into(), servers: servers.collect(), losses: Vec::new() }
    }
}

pub(crate) fn names(servers: &[ServerStatus]) -> String {
    servers.iter().map(|server| &*server.node).collect::<Vec<_>>().join(" and ")
}

impl State {
    fn of(report: &ServerReport, is_committed: bool) -> Self {
        let ServerReport { has_leader, is_voter, .. } = *report;
        match report.phase {
            ServerPhase::Standby => {
                let own = report.cutover.problem.clone().filter(|_| !is_committed);
                let problem = own.or_else(|| report.problem.clone());
                Self::Standby(Standby { problem, ..report.cutover.clone() })
            }
            ServerPhase::Joining if !is_committed => {
                Self::Pledged { problem: report.problem.clone() }
            }
            ServerPhase::Joining => Self::Active { has_leader, is_voter: false },
            ServerPhase::Active => Self::Active { has_leader, is_voter },
            ServerPhase::Frozen => Self::Frozen,
            ServerPhase::Exported => Self::RolledBack,
        }
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unreachable => "unreachable",
            Self::Consul { is_leader: true } => "leader",
            Self::Consul { is_leader: false } => "follower",
            Self::Standby(Standby { is_prepared: true, .. }) => "standby, prepared",
            Self::Standby(_) => "standby",
            Self::Pledged { .. } => "committing",
            Self::Active { is_voter: false, .. } => "joining",
            Self::Active { has_leader: false, .. } => "active, no leader",
            Self::Active { .. } => "active",
            Self::Frozen => "frozen",
            Self::RolledBack => "rolled back",
        })
    }
}
