//! The reasons for which the servers reject a new host.

use serde::{Deserialize, Serialize};

use super::JoinRole;
use crate::{Str, Timestamp};

/// The holder of a node name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum NameOwner {
    #[error("a host that joined earlier")]
    JoinedHost,
    #[error("a node in the catalog")]
    Catalog,
    #[error("a member of the cluster")]
    Gossip,
    #[error("the node identity of an ACL token or role")]
    NodeIdentity,
    #[error("a node that was deregistered and may return")]
    FormerNode,
}

/// The reason that a join was rejected. [`Self::describe`] words it for the operator. Only
/// `Unavailable` is worth a retry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum JoinError {
    /// The join token's ID or secret is wrong. A caller without the secret gets only this error,
    /// and so learns nothing about the token.
    #[error("the cluster does not know this join token, which may have expired")]
    UnknownToken,
    #[error("the join token expired at {at}")]
    Expired { at: Timestamp },
    #[error("the join token was revoked")]
    Revoked,
    #[error("the join token is used up ({uses} of {uses} uses)")]
    Used { uses: u32 },
    #[error(
        "the node name {node:?} is in use by {owner}; choose another with -node, or, if that host \
         is gone, run `consul cluster remove -partition PARTITION {node}` on a server"
    )]
    NameInUse { node: Str, owner: NameOwner },
    #[error(
        "a client's join token cannot add a server; create a token with \
         `consul cluster token create -role server`"
    )]
    ServerNotAllowed,
    #[error(
        "the join token does not allow a mesh gateway; omit -gateway, or create a token with \
         `consul cluster token create -gateway`"
    )]
    GatewayNotAllowed,
    #[error(
        "this host's clock shows {host_time} and the leader's {server_time}, so certificates \
         would be rejected; synchronize the clocks, for example with NTP"
    )]
    ClockSkew { host_time: Timestamp, server_time: Timestamp },
    #[error(
        "the server cannot connect to {0}; allow port {port} from the cluster's hosts in this \
         host's firewall, for gossip also over UDP, and repeat the command",
        port = .0.port()
    )]
    PortBlocked(std::net::SocketAddr),
    #[error("{0}")]
    Invalid(String),
    #[error("the servers cannot admit a host now: {0}; run `consul doctor` on a server, and retry")]
    Unavailable(String),
    #[error(
        "gossip between the server and {0} works over TCP but not over UDP; allow UDP port {port} \
         in both directions in the firewalls of all hosts, and repeat the command",
        port = .0.port()
    )]
    UdpBlocked(std::net::SocketAddr),
}

impl JoinError {
    /// Returns the cause and the remedy for a host whose token has `role`. The servers cannot name
    /// the role themselves, because they do not know it for an unknown token.
    pub fn describe(&self, role: JoinRole) -> String {
        if !matches!(
            self,
            Self::UnknownToken | Self::Expired { .. } | Self::Revoked | Self::Used { .. }
        ) {
            return self.to_string();
        }
        let flags = match role {
            JoinRole::Server => "-role server",
            JoinRole::Client => "[-service SERVICE]...",
        };
        format!("{self}; create another on a server with `consul cluster token create {flags}`")
    }
}
