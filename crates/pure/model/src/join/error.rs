//! The reasons for which the servers reject a new host.

use serde::{Deserialize, Serialize};

use crate::{Str, Timestamp};

const CREATE: &str = "create another on the first server with `consul cluster token create`";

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

/// A rejection, with its cause and its remedy. Only `Unavailable` is worth a retry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum JoinError {
    /// The ID or the secret is wrong. A caller without the secret learns nothing else.
    #[error("the cluster does not know this join token, which may have expired; {}", CREATE)]
    UnknownToken,
    #[error("the join token expired at {at}; {}", CREATE)]
    Expired { at: Timestamp },
    #[error("the join token was revoked; {}", CREATE)]
    Revoked,
    #[error("the join token is used up ({uses} of {uses} uses); {}", CREATE)]
    Used { uses: u32 },
    #[error(
        "the node name {node:?} is in use by {owner}; choose another with -node, or, if that host \
         is gone, run `consul cluster remove {node}` on the first server"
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
    /// Returns `true` if the remedy is another token like the one that was given.
    pub const fn needs_new_token(&self) -> bool {
        matches!(
            self,
            Self::UnknownToken | Self::Expired { .. } | Self::Revoked | Self::Used { .. }
        )
    }
}
