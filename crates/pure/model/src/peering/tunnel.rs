//! Peerings with a cluster that accepts no connections.
//!
//! That cluster is the *site*, and its peer the *hub*. The site's mesh gateways open tunnels to the
//! hub's, through which the hub calls the site's services.

use std::{fmt, time::Duration};

use serde::{Deserialize, Serialize};

use crate::{NodeName, Str, tunnel::TunnelStatus};

/// The address of an exported instance that must not be dialed. The name never resolves (RFC 6761).
pub const UNREACHABLE_HOST: &str = "unreachable.invalid";

/// ID of the check that a site's instances have at the hub while there is no tunnel.
pub const TUNNEL_CHECK_ID: &str = "_peer_tunnel";

/// Interval at which a gateway repeats its report of tunnels.
pub const TUNNEL_REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// Time after which a report that was not repeated is void, because its gateway may be frozen or
/// may have been replaced by Envoy.
pub const TUNNEL_REPORT_LIFETIME: Duration = Duration::from_secs(20);

/// This cluster's part in a peering with a site.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TunnelRole {
    /// The peer is a site.
    Hub,
    Site,
    /// This cluster is a site that opens no tunnel, and exports nothing to the peer.
    OneWay,
}

/// The tunnels of one peering, for display.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TunnelSummary {
    pub role: TunnelRole,
    /// The reason that the hub cannot call the site. A one-way peering has none.
    pub problem: Option<TunnelProblem>,
    pub gateways: Vec<GatewayTunnels>,
}

/// The tunnels of one peering at one local mesh gateway.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct GatewayTunnels {
    pub node: NodeName,
    #[serde(rename = "ID")]
    pub id: Str,
    /// `true` if the gateway is healthy and holds a tunnel.
    pub is_used: bool,
    /// `None` unless the gateway has recently reported on this peering.
    pub status: Option<TunnelStatus>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TunnelProblem {
    NoTunnel,
    /// No local mesh gateway supports tunnels.
    NoCapableGateway,
    /// The hub's servers do not support tunnels, so the site has withdrawn its exports.
    PeerUnsupported,
    /// No gateway of the site reports. A problem that only a later version knows is read as this.
    #[serde(other)]
    Unknown,
}

impl fmt::Display for TunnelProblem {
    /// Formats the cause and the fix.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoTunnel => {
                "no healthy mesh gateway holds a tunnel; run `consul peering doctor` in the \
                 outbound-only cluster"
            }
            Self::NoCapableGateway => {
                "no mesh gateway of this cluster supports tunnels; run a built-in mesh gateway \
                 with a token that has mesh:write"
            }
            Self::PeerUnsupported => {
                "the peer does not accept tunnels, so nothing is exported to it; upgrade its \
                 servers to Proconsul 0.5 or later"
            }
            Self::Unknown => {
                "no mesh gateway reports its tunnels; check that the built-in mesh gateway runs, \
                 and that its token has mesh:write"
            }
        })
    }
}
