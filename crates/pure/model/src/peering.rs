//! Cluster peering types.
//!
//! Each cluster stores its own side of a peering. The acceptor generates a [`PeeringToken`]; the
//! dialer decodes it, exchanges its establishment secret for a stream secret ([`PeeringSecrets`])
//! and opens the replication stream.
//!
//! The Raft log holds a [`StoredPeering`]. The stream's status is never stored: the leader overlays
//! [`StreamStatus`] and [`LiveStatus`], and computes the `ACTIVE` and `FAILING` states, when a
//! peering is read.

mod aliases;
mod announcement;
mod diagnosis;
mod dialer_cluster;
mod finding;
mod former_peer;
mod freshness;
mod group;
pub mod headers;
mod name;
mod route;
mod switch;
mod terms;
mod token;
mod tombstone;
mod tunnel;
mod tunnel_gateway;

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};

pub use aliases::DatacenterAliases;
pub use announcement::{ANNOUNCED_ADDRESS, announced_address};
pub use diagnosis::{Credential, Diagnosis, ServiceHealth, Step, Verdict};
pub use dialer_cluster::DialerCluster;
pub use finding::{
    FailingCheck, Finding, UnhealthyInstance, UnhealthyService, UnregisteredService,
};
pub use former_peer::FormerPeer;
pub use freshness::{Freshness, LiveStatus};
pub use group::{
    GROUP_META_KEY, GroupStatus, InvalidGroupRequest, MemberTerms, group_in_meta, requested_group,
    required_to_set_group,
};
pub use name::{
    InvalidGroupName, InvalidPeerName, group_reference, referenced_group, validate_group,
    validate_name,
};
pub use route::PeerRoute;
pub use switch::PeeringEnabled;
pub use terms::{InvalidTerms, PeeringTerms, Period, PeriodStatus, parse_end_date};
pub use token::{PeeringToken, TokenError, TokenRemoteInfo, is_server_address};
pub use tombstone::PeeringTombstone;
pub use tunnel::{
    GatewayTunnels, TUNNEL_CHECK_ID, TUNNEL_REPORT_INTERVAL, TUNNEL_REPORT_LIFETIME, TunnelProblem,
    TunnelRole, TunnelSummary, UNREACHABLE_HOST,
};
pub use tunnel_gateway::{
    DEFAULT_TUNNEL_PORT, OUTBOUND_ONLY, TUNNEL_PORT, is_outbound_only, tunnel_port,
};

use crate::{PeerName, Secret, Str, Timestamp, catalog::Locality, shape};

/// Start of the line with which a restore confirms that it left out the peerings that dial.
pub const OMITTED_DIALERS_NOTICE: &str = "omitted the peerings that dial";

/// State of a peering. The Raft log stores the state's name rather than Consul's numeric value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum PeeringState {
    /// A token was generated, but the peer has not connected yet.
    #[default]
    Pending,
    /// This cluster is the dialer and has not yet opened a stream.
    Establishing,
    /// The stream is up and a message arrived within the last three heartbeat intervals. This state
    /// is computed on read and never stored.
    Active,
    /// The stream disconnected or stopped receiving messages. This state is computed on read and
    /// never stored.
    Failing,
    /// The peering was deleted locally, and its imported data is being removed.
    Deleting,
    /// Deleted by the peer.
    Terminated,
}

impl PeeringState {
    /// Returns the string used in JSON.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "PENDING",
            Self::Establishing => "ESTABLISHING",
            Self::Active => "ACTIVE",
            Self::Failing => "FAILING",
            Self::Deleting => "DELETING",
            Self::Terminated => "TERMINATED",
        }
    }

    /// Returns `true` unless the peering was deleted by either side.
    pub const fn is_live(self) -> bool {
        !matches!(self, Self::Deleting | Self::Terminated)
    }
}

impl fmt::Display for PeeringState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// A peering as returned by the API. In the state store, `state` is never `Active` or `Failing`,
/// and `stream_status` is empty. The leader fills in the live values when the peering is read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Peering {
    /// Local UUID of the peering.
    #[serde(rename = "ID")]
    pub id: Str,
    /// Local name of the peer.
    pub name: PeerName,
    /// Partition of the peering. Omitted from JSON if it is `default`.
    #[serde(default = "shape::default_name", skip_serializing_if = "shape::is_default_name")]
    pub partition: Str,
    /// Time at which the peering was deleted in this cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deleted_at: Option<Timestamp>,
    /// User-defined metadata, validated by [`crate::catalog::validate_meta`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub meta: BTreeMap<Str, Str>,
    #[serde(default)]
    pub state: PeeringState,
    /// ID of the peering in the peer's cluster. Set only on the dialer.
    #[serde(rename = "PeerID", default, skip_serializing_if = "str::is_empty")]
    pub peer_id: Str,
    /// The peer's CA roots.
    #[serde(rename = "PeerCAPems", default, skip_serializing_if = "Vec::is_empty")]
    pub peer_ca_pems: Vec<String>,
    /// The peer's TLS server name. Set only on the dialer.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub peer_server_name: Str,
    /// The peer's server addresses. Set only on the dialer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub peer_server_addresses: Vec<Str>,
    /// Status of the replication stream, as seen by the leader.
    #[serde(default)]
    pub stream_status: StreamStatus,
    /// Raft index at creation.
    #[serde(default)]
    pub create_index: u64,
    /// Raft index of the last modification.
    #[serde(default)]
    pub modify_index: u64,
    #[serde(default)]
    pub remote: RemoteInfo,
}

/// The location that the peer reported when the peering was established.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RemoteInfo {
    /// The peer's partition. Empty if the peer runs Consul Community Edition.
    #[serde(default)]
    pub partition: Str,
    #[serde(default)]
    pub datacenter: Str,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub locality: Option<Locality>,
}

/// Status of the replication stream. Times are from the leader's clock.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StreamStatus {
    /// Services that the peer exports to this cluster. Serialized as `null` when empty.
    #[serde(default, with = "shape::null_when_empty_list")]
    pub imported_services: Vec<Str>,
    /// Services that the peer exports, but that the peering's terms do not admit. They are not
    /// among `imported_services`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub offered_services: Vec<Str>,
    /// Services that this cluster exports to the peer. Serialized as `null` when empty.
    #[serde(default, with = "shape::null_when_empty_list")]
    pub exported_services: Vec<Str>,
    /// Time at which the last heartbeat was received.
    #[serde(default)]
    pub last_heartbeat: Option<Timestamp>,
    /// Time at which the last resource was received.
    #[serde(default)]
    pub last_receive: Option<Timestamp>,
    /// Time at which the last resource was sent.
    #[serde(default)]
    pub last_send: Option<Timestamp>,
}

/// A peering as stored in the Raft log: the public row plus any operator-supplied addresses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredPeering {
    pub peering: Peering,
    /// The `ManualServerAddresses` from the peering token. Operators supply them when the
    /// acceptor's discovered addresses are unreachable. If non-empty, only these addresses are
    /// dialed.
    #[serde(default)]
    pub manual_addresses: Vec<Str>,
    /// `None` unless one of the two clusters is outbound-only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tunnel: Option<TunnelRole>,
    /// Live stream status, which the leader fills in when the peering is read. It is never stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub live: Option<LiveStatus>,
}

impl StoredPeering {
    /// Returns `true` if this cluster is the dialer. Only the dialer stores addresses of the peer.
    pub fn is_dialer(&self) -> bool {
        !self.peering.peer_server_addresses.is_empty() || !self.manual_addresses.is_empty()
    }

    /// Returns `true` if this cluster calls the peer through the tunnels that the peer opens.
    pub fn is_tunnelled(&self) -> bool {
        self.peering.state.is_live() && self.tunnel == Some(TunnelRole::Hub)
    }

    /// Returns `true` if this cluster's gateways open tunnels to the peer.
    pub fn dials_tunnel(&self) -> bool {
        self.peering.state.is_live() && self.tunnel == Some(TunnelRole::Site)
    }

    /// Returns `true` if the peer may use the services that are exported to it.
    pub fn admits_calls(&self) -> bool {
        self.peering.state.is_live() && self.tunnel != Some(TunnelRole::OneWay)
    }

    /// Returns the route by which a local mesh gateway reaches the peer. Returns `None` on the
    /// acceptor, and if the connection has no TLS server name that a gateway could route by.
    pub fn gateway_route(&self) -> Option<PeerRoute> {
        let Peering { peer_ca_pems, peer_server_name, .. } = &self.peering;
        PeerRoute::new(peer_server_name, self.dial_addresses()).filter(|_| !peer_ca_pems.is_empty())
    }

    /// Returns the addresses to dial, in order. These are the manual addresses if there are any,
    /// and the peer's server addresses otherwise.
    pub fn dial_addresses(&self) -> &[Str] {
        if self.manual_addresses.is_empty() {
            &self.peering.peer_server_addresses
        } else {
            &self.manual_addresses
        }
    }
}

/// The secrets of one peering. The dialer holds only `active`.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct PeeringSecrets {
    /// Single-use secret embedded in the latest token.
    #[serde(default)]
    pub establishment: Option<Secret<String>>,
    /// Time from which `establishment` is rejected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<Timestamp>,
    /// Stream secret issued by a secret exchange. It becomes the active secret when a stream first
    /// presents it.
    #[serde(default)]
    pub pending: Option<Secret<String>>,
    /// Stream secret that currently authenticates replication streams.
    #[serde(default)]
    pub active: Option<Secret<String>>,
    /// On the acceptor, the cluster that last opened a stream with the `active` secret, if that
    /// cluster sent its identity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dialer: Option<DialerCluster>,
}

impl PeeringSecrets {
    /// Returns the expiry of the unused token, if it has passed.
    pub fn token_expired_at(&self, now: Timestamp) -> Option<Timestamp> {
        self.expires_at.filter(|at| *at <= now)
    }
}

/// A peer's CA roots, used to verify the certificates of the peer's proxies.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TrustBundle {
    /// Trust domain of the peer, in the form `<cluster id>.consul`.
    pub trust_domain: Str,
    /// Local name of the peer.
    pub peer_name: PeerName,
    /// The local partition.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub partition: Str,
    /// The peer's PEM-encoded CA roots, including inactive ones.
    #[serde(rename = "RootPEMs")]
    pub root_pems: Vec<String>,
    /// The peer's partition.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub exported_partition: Str,
    /// Raft index at creation.
    #[serde(default)]
    pub create_index: u64,
    /// Raft index of the last modification.
    #[serde(default)]
    pub modify_index: u64,
}
