//! The state of a mesh gateway's tunnels, as the gateway reports it.

use serde::{Deserialize, Serialize};

use crate::{PeerName, Str, string_enum::string_enum};

/// The tunnels of one peering at one gateway.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct TunnelStatus {
    pub peer: PeerName,
    /// The local ID of the peering.
    #[serde(rename = "PeeringID")]
    pub peering_id: Str,
    /// `true` if this gateway dials the tunnels.
    pub is_site: bool,
    /// Number of tunnels that are verified, have completed a round trip, and take new calls.
    pub tunnels: u32,
    /// Number of open calls, as of the last ping.
    pub streams: u32,
    /// Round-trip time of the fastest tunnel.
    pub round_trip_micros: Option<u64>,
    /// Bytes per second that the tunnels send, while the link to the peer is full.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub full_send_rate: Option<u64>,
    /// Bytes per second that the tunnels receive, while the link from the peer is full.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub full_receive_rate: Option<u64>,
    /// At a site, the number of the hub's gateways that it has a tunnel to.
    pub gateways_met: u32,
    /// At a site, the number of gateways that the hub announces. Some may be down, or be Envoy.
    pub gateway_count: u32,
    /// The latest failure that lasts, or else the latest one.
    pub last_error: Option<TunnelError>,
}

/// A failure to open a tunnel, or the loss of one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct TunnelError {
    pub cause: TunnelFailure,
    /// The address of the other end.
    pub address: Str,
    /// The cause and the fix, in one line.
    pub detail: Str,
    /// Time of the failure, in Unix seconds.
    pub at: u64,
    /// `true` if the peering has a tunnel again; at a site, one to the same address.
    pub is_resolved: bool,
    /// Number of the peering's consecutive failures that were less than a minute apart.
    pub repeats: u32,
}

impl TunnelError {
    pub const MAX_DETAIL_BYTES: usize = 300;
}

string_enum! {
    /// The cause of a [`TunnelError`].
    pub enum TunnelFailure {
        Unknown = "",
        /// The forward proxy's URL is invalid, or the proxy does not respond.
        ProxyUnreachable = "proxy-unreachable",
        /// The forward proxy responds with status 401 or 407.
        ProxyUnauthorized = "proxy-unauthorized",
        ProxyRefused = "proxy-refused",
        HubUnreachable = "hub-unreachable",
        /// The hub, or a filter on the way, closes the connection during the TLS handshake.
        NotAccepted = "not-accepted",
        TlsIntercepted = "tls-intercepted",
        /// This gateway rejects the certificate of the other end.
        IdentityRejected = "identity-rejected",
        /// The other end rejects this gateway's certificate.
        RejectedByPeer = "rejected-by-peer",
        /// This gateway lacks its certificate, or its listener for tunnelled calls.
        NotReady = "not-ready",
        TooManyTunnels = "too-many-tunnels",
        /// The other end has stopped responding to pings.
        TimedOut = "timed-out",
        /// The connection ended without notice.
        Closed = "closed",
    }
}
