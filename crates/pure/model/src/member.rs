//! Members of the LAN gossip pool, and the tags with which agents describe themselves.

use std::{collections::BTreeMap, net::SocketAddr, sync::Arc};

use serde::{Deserialize, Serialize};

use crate::{Str, tenancy::DEFAULT};

/// Tag names. Those before [`tag::IMPLEMENTATION`] are Consul's.
pub mod tag {
    /// [`super::SERVER_ROLE`] or [`super::CLIENT_ROLE`].
    pub const ROLE: &str = "role";
    pub const DATACENTER: &str = "dc";
    pub const NODE_ID: &str = "id";
    /// The server RPC port.
    pub const RPC_PORT: &str = "port";
    /// `VERSION:REVISION`.
    pub const BUILD: &str = "build";
    /// The agent's partition; absent for the default partition.
    pub const PARTITION: &str = "ap";
    /// `bootstrap_expect`, if above 1.
    pub const EXPECT: &str = "expect";
    /// `1` if the server elects itself.
    pub const BOOTSTRAP: &str = "bootstrap";
    /// `1` if the server never becomes a voter.
    pub const READ_REPLICA: &str = "read_replica";
    pub const GRPC_PORT: &str = "grpc_port";
    pub const GRPC_TLS_PORT: &str = "grpc_tls_port";
    /// `1` if the server accepts TLS on its RPC port.
    pub const USE_TLS: &str = "use_tls";
    /// [`super::IMPLEMENTATION`] on Proconsul agents; absent on Consul's.
    pub const IMPLEMENTATION: &str = "impl";
    /// On a client agent whose own settings allow the calls that match no intention: `allow` if
    /// `default_intention_policy` says so, or else `unset`. Only diagnoses read it.
    pub const DEFAULT_INTENTION: &str = "default_intention";
    /// `1` on a Proconsul server that stays out of a Consul cluster. If its role tag says server,
    /// it serves nothing yet; if the tag says client, it is a server of a separate cluster.
    pub const STANDBY: &str = "standby";
    /// `1` while the agent cannot sync, so that the catalog may have outdated health for its node.
    pub const STALE: &str = "stale";
    /// The failed checks that no token of the agent may write, as [`super::check_digest`]s in eight
    /// hexadecimal digits each, separated by commas. The leader makes them critical.
    pub const FAILED_CHECKS: &str = "failed";
    /// `1` on an agent that fetches its gossip keys from the servers, if they manage them.
    pub const FETCHES_KEYS: &str = "fetches_keys";
    /// `1` on a client agent whose proxies enforce a peer's limits. For servers, the apply version
    /// shows that.
    pub const TERMS: &str = "terms";
    /// `1` on an agent that keeps callers from choosing the header of `caller_header`.
    pub const CALLER_HEADER: &str = "caller";
}

pub const SERVER_ROLE: &str = "consul";
pub const CLIENT_ROLE: &str = "node";
pub const IMPLEMENTATION: &str = "proconsul";

/// Returns the digest of a check's scoped ID. All tags of a member must fit in 512 bytes.
pub fn check_digest(id: &str) -> u32 {
    let digest = crate::acl::fingerprint(id);
    digest.get(..8).and_then(|digits| u32::from_str_radix(digits, 16).ok()).unwrap_or_default()
}

/// All known members by node name, including this agent and members that failed or left.
pub type Members = Arc<BTreeMap<Str, Arc<Member>>>;

/// A member's state in Serf. The discriminants are those of `/v1/agent/members`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberStatus {
    Alive = 1,
    Leaving = 2,
    Left = 3,
    Failed = 4,
}

/// An agent as seen through gossip. Its tags are unauthenticated claims.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub name: Str,
    /// The advertised gossip address.
    pub address: SocketAddr,
    pub tags: BTreeMap<Str, Str>,
    pub status: MemberStatus,
    /// Minimum, maximum and current version of the memberlist protocol, then of Serf's.
    pub versions: [u8; 6],
}

impl Member {
    pub fn tag(&self, name: &str) -> Option<&str> {
        self.tags.get(name).map(|value| &**value)
    }

    pub fn node_id(&self) -> Option<&str> {
        self.tag(tag::NODE_ID)
    }

    pub fn partition(&self) -> &str {
        self.tag(tag::PARTITION).unwrap_or(DEFAULT)
    }

    pub fn is_proconsul(&self) -> bool {
        self.tag(tag::IMPLEMENTATION) == Some(IMPLEMENTATION)
    }

    /// Returns `true` for a HashiCorp Consul server, which must never be used or added to Raft.
    pub fn is_consul_server(&self) -> bool {
        self.tag(tag::ROLE) == Some(SERVER_ROLE) && !self.is_proconsul()
    }

    /// Returns `true` for a Proconsul server that serves nothing until a migration advances.
    pub fn is_standby(&self) -> bool {
        self.is_proconsul()
            && self.tag(tag::ROLE) == Some(SERVER_ROLE)
            && self.tag(tag::STANDBY).is_some()
    }

    /// Returns the RPC address of a Proconsul server, and `None` for any other member. The
    /// role is ignored, because a server hides it from Consul servers.
    pub fn server_address(&self) -> Option<SocketAddr> {
        if !self.is_proconsul() {
            return None;
        }
        let port = self.tag(tag::RPC_PORT)?.parse().ok()?;
        Some(SocketAddr::new(self.address.ip(), port))
    }
}
