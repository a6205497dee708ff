//! A server's part in a migration from or to Consul, as it reports it to servers and operators.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::Str;

/// Name of the snapshot file in a data directory that a server imports if it has no data of its
/// own.
pub const IMPORT_FILE: &str = "import.snap";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServerPhase {
    /// Consul's Raft data is in place, so that Consul can be started again.
    Standby,
    /// Consul's data is set aside or absent, and the imported state has not arrived.
    Joining,
    Active,
    /// A rollback has stopped all writes.
    Frozen,
    /// A rollback has replaced the Raft data with a snapshot for Consul.
    Exported,
}

impl ServerPhase {
    pub const fn is_serving(self) -> bool {
        matches!(self, Self::Active | Self::Frozen)
    }
}

/// A server's report of its migration state. It holds no cluster data, because a standby cannot
/// check the ACL token of the caller.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ServerReport {
    pub name: Str,
    #[serde(rename = "NodeID")]
    pub node_id: Str,
    /// The RPC address.
    pub address: SocketAddr,
    /// ID of the Raft log. A server gets a new one whenever it starts with Consul's data in place.
    #[serde(rename = "RaftID")]
    pub raft_id: u64,
    pub phase: ServerPhase,
    /// Set if the Raft log holds a vote or an entry.
    pub has_log: bool,
    pub has_leader: bool,
    pub is_voter: bool,
    pub cutover: Readiness,
    /// Raft IDs of the servers with which this one is forming a cluster right now.
    pub invited: Vec<u64>,
    /// On the leader of a cluster that began with an import: node IDs of the snapshot's servers.
    pub former_servers: Vec<Str>,
    /// Index of the snapshot in [`IMPORT_FILE`].
    pub import_index: Option<u64>,
    /// ID of the rollback whose export is on this server's disk.
    pub export: Option<Str>,
    /// The reason why the server does not advance, with the remedy.
    pub problem: Option<String>,
    /// `None` if the server does not report its settings, as in 0.4.0.
    #[serde(default)]
    pub foreign_settings: Option<Vec<ForeignSetting>>,
    /// Set if an operator has begun the current rollback through this server.
    #[serde(default)]
    pub began_rollback: bool,
}

/// A configured key with which at least one release of Consul does not start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ForeignSetting {
    pub key: String,
    /// The first series of Consul that may know the key, such as `1.18`; `None` if none does.
    pub since: Option<String>,
}

/// A standby's progress towards a cutover.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Readiness {
    pub is_prepared: bool,
    /// RPC address of the Consul server whose state would be copied.
    pub source: Option<SocketAddr>,
    pub problem: Option<String>,
}

/// A rollback to Consul that has stopped the cluster's writes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollback {
    pub id: Str,
    /// The servers of the Raft configuration.
    pub servers: Vec<RollbackServer>,
    /// The release of Consul that must read the export.
    pub consul_version: Str,
    pub omits_unsupported: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RollbackServer {
    pub name: Str,
    pub node_id: Str,
    pub address: String,
    pub is_voter: bool,
}

/// The response of `GET /v1/operator/migration/rollback`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RollbackStatus {
    pub servers: Vec<ServerReport>,
    /// Names of the servers that take part, but do not respond as Proconsul.
    pub missing: Vec<Str>,
}
