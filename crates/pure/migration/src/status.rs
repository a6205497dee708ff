//! The state of each server during a migration, as the HTTP API reports it.

use std::{fmt, net::SocketAddr};

use serde::{Deserialize, Serialize};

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
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ServerStatus {
    pub node: String,
    /// The server RPC address.
    pub address: SocketAddr,
    pub state: State,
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
    /// A standby that has set Consul's data aside for a coordinator.
    Sealed,
    /// Proconsul runs on its own data.
    Active {
        has_leader: bool,
        is_voter: bool,
    },
    /// A rollback has stopped all writes.
    Frozen,
    /// A rollback has written Consul's data, and the server waits to be restarted as Consul.
    RolledBack,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Standby {
    /// Set if the server holds an operator's token.
    pub is_prepared: bool,
    /// Consul's last leader, while this server could copy all acknowledged writes from it.
    pub source: Option<SocketAddr>,
    /// Cause of the last failure, or the reason why the server cannot proceed.
    pub problem: Option<String>,
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unreachable => "unreachable",
            Self::Consul { is_leader: true } => "leader",
            Self::Consul { is_leader: false } => "follower",
            Self::Standby(Standby { is_prepared: true, .. }) => "standby, prepared",
            Self::Standby(_) => "standby",
            Self::Sealed => "committing",
            Self::Active { is_voter: false, .. } => "joining",
            Self::Active { has_leader: false, .. } => "active, no leader",
            Self::Active { .. } => "active",
            Self::Frozen => "frozen",
            Self::RolledBack => "rolled back",
        })
    }
}
