//! Structured findings of a peering diagnosis. The `troubleshoot` crate renders them as text.

use serde::{Deserialize, Deserializer, Serialize};

use crate::{
    Str, Timestamp,
    import_quota::{LimitUsage, OverQuota},
};

/// A problem or notable observation about a peering. Each `address` field holds the `host:port`
/// that was dialed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "Kind", rename_all_fields = "PascalCase")]
pub enum Finding {
    /// The connection was refused.
    #[serde(rename = "NobodyListens")]
    ConnectionRefused { address: Str },
    /// The connection attempt timed out.
    #[serde(rename = "NoAnswer")]
    ConnectTimeout { address: Str },
    /// There is no route to the address.
    Unreachable { address: Str, reason: String },
    /// The hostname does not resolve, or the address is invalid.
    NoSuchHost { address: Str, reason: String },
    /// The peer's certificate is not yet valid according to the local clock.
    #[serde(rename = "ClocksDiffer")]
    ClockSkew {
        address: Str,
        #[serde(rename = "Begins", deserialize_with = "buffered_timestamp")]
        not_before: Timestamp,
        #[serde(rename = "Here", deserialize_with = "buffered_timestamp")]
        local_time: Timestamp,
    },
    /// The peer's certificate has expired according to the local clock.
    #[serde(rename = "CertificateEnded")]
    CertificateExpired {
        address: Str,
        #[serde(rename = "Ended", deserialize_with = "buffered_timestamp")]
        not_after: Timestamp,
        #[serde(rename = "Here", deserialize_with = "buffered_timestamp")]
        local_time: Timestamp,
    },
    /// The server's certificate is not signed by the peer's CA roots.
    #[serde(rename = "Stranger")]
    UntrustedCertificate { address: Str, reason: String },
    /// The server has just started and has no certificate yet.
    #[serde(rename = "Starting")]
    PeerStarting { address: Str },
    /// The server does not implement the peering protocol.
    #[serde(rename = "NoPeerThere")]
    PeeringUnsupported { address: Str, reason: String },
    /// The peer no longer has a record of this peering.
    #[serde(rename = "Forgotten")]
    UnknownToPeer { address: Str },
    /// Another cluster has taken over this peering by using a newer peering token.
    Superseded { address: Str },
    /// The peer rejected the stream for a reason that no other variant covers.
    #[serde(rename = "Refused")]
    StreamRejected { address: Str, reason: String },
    /// The stream failed to start or disconnected immediately.
    #[serde(rename = "Lost")]
    StreamLost { address: Str, reason: String },
    /// The dialer was previously connected but has disconnected.
    #[serde(rename = "Away")]
    DialerDisconnected,
    /// The stream is connected, but no messages are being received.
    #[serde(rename = "Silent")]
    StreamSilent,
    /// The locally generated token has not been used.
    TokenUnused,
    /// This cluster's tokens advertise unusable addresses.
    #[serde(rename = "OwnAddresses")]
    UnusableAdvertisedAddresses { reason: String },
    /// The peer has deleted the peering.
    #[serde(rename = "DeletedThere")]
    DeletedByPeer,
    /// The peering was deleted locally and its imported data is being removed.
    #[serde(rename = "DeletedHere")]
    DeletedLocally,
    /// The stream is up, but a resource was rejected.
    #[serde(rename = "Rejected")]
    ResourceRejected { reason: String },
    /// Services are exported to a peer name that has no peering.
    #[serde(rename = "NoPeering")]
    ExportedToUnknownPeer {
        exported: Vec<Str>,
        #[serde(rename = "Meant")]
        suggestion: Option<Str>,
    },
    /// Some exported services are not registered.
    #[serde(rename = "ExportsNothing")]
    ExportsUnregistered {
        #[serde(rename = "Of")]
        total: usize,
        services: Vec<UnregisteredService>,
    },
    /// Exported services have no healthy instance.
    ExportsCritical {
        #[serde(rename = "Of")]
        total: usize,
        services: Vec<UnhealthyService>,
    },
    /// Imported services have no healthy instance.
    ImportsCritical {
        #[serde(rename = "Of")]
        total: usize,
        services: Vec<UnhealthyService>,
    },
    /// Exported services have sidecars, but no intention allows any of the peer's services to reach
    /// them. This may be intended.
    #[serde(rename = "NobodyMayCall")]
    NoAllowingIntention { services: Vec<Str> },
    /// The connection through the local mesh gateway at `address` failed.
    LocalGatewayFailed { address: Str, reason: String },
    /// The forward proxy at `proxy`, from `HTTPS_PROXY`, opened no tunnel to `address`.
    ProxyFailed { address: Str, proxy: Str, reason: String },
    /// `PeerThroughMeshGateways` has no effect, because no mesh gateway is registered.
    NoMeshGateway,
    /// `PeerThroughMeshGateways` is set, but the stream does not use a mesh gateway.
    GatewayBypassed { reason: String },
    /// Exported services are registered, but the peer cannot call them through the mesh.
    ExportsUncallable { services: Vec<Str>, reason: String },
    /// Exported services have a router, splitter or redirect, which the peer's calls bypass because
    /// there is no mesh gateway. This may be intended.
    ChainsBypassed { services: Vec<Str> },
    /// Imported services are healthy, but their mesh endpoints are not.
    ImportsUncallable { services: Vec<Str> },
    /// Mesh calls to exported or imported services work, but some endpoints receive no calls.
    CallsDegraded { services: Vec<Str>, reason: String },
    /// The stored facts do not show whether mesh calls to exported services work.
    CallsUnchecked { services: Vec<Str>, reason: String },
    /// Proxies report that recent calls from one service to another failed. `is_broken` is `false`
    /// if few of them did, or none lately.
    CallsFailed {
        source: Str,
        destination: Str,
        reason: String,
        advice: Vec<String>,
        is_broken: bool,
        /// The code of the root cause, if the token may read it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        cause: Option<Str>,
    },
    /// The peer may reject the requests of local upstreams, such as those without a JWT.
    CallsRestricted { services: Vec<Str>, reason: String },
    /// Local sidecars have upstreams for imported services that have no mesh endpoint.
    ImportsOutsideMesh { services: Vec<Str> },
    /// Local sidecars have upstreams for services that are not imported from the peer.
    UpstreamsNotImported { services: Vec<Str> },
    /// The local leader cannot write its Raft log, so exports and imports are frozen.
    CannotWrite { reason: String },
    /// The peer's leader cannot write its Raft log, so its exports may be outdated.
    PeerCannotWrite,
    /// Sidecars or gateways that carry the peer's calls are critical. Others may be healthy.
    ProxiesCritical { proxies: Vec<UnhealthyService> },
    /// Exported services have an intention for the peer, but no sidecar that enforces it.
    ExportsOutsideMesh { services: Vec<Str> },
    /// The leader cannot connect to an imported sidecar or mesh gateway whose checks pass.
    EndpointUnreachable { address: Str, services: Vec<Str>, reason: String },
    /// An imported sidecar or mesh gateway accepts a connection, but answers no TLS handshake.
    EndpointUnresponsive { address: Str, services: Vec<Str>, reason: String },
    /// Some imported sidecars or mesh gateways were not shown to be reachable or unreachable.
    EndpointsUnchecked { count: usize, reason: String },
    /// Services are exported with a loopback address to a peer on another machine.
    LoopbackExported { services: Vec<Str> },
    /// Services are imported with a loopback address from a peer on another machine.
    LoopbackImported { services: Vec<Str> },
    /// The agent's DNS token may not read imported services.
    DnsTokenDenied,
    /// Several clusters use this peering's stream secret.
    CompetingDialers { reason: String },
    /// A new token was used, but the dialer is still connected with the previous secret.
    PreviousSecretInUse,
    /// The peer has the CA of the named peers, or of this cluster if `is_local`.
    SharedCa { peers: Vec<Str>, is_local: bool },
    /// Certificates do not distinguish the peer's services from those of the named peers.
    IndistinguishablePeers { peers: Vec<Str> },
    /// The peer shares its CA with another cluster, so only the datacenter identifies its
    /// certificates, but its datacenter is unknown or equals this cluster's.
    UnidentifiablePeer,
    /// An import quota rejects instances. `limits` are those known to be too low. `at_peer` is set
    /// if the quota is the peer's, and so applies to this cluster's exports.
    QuotaExceeded { at_peer: bool, rejected: OverQuota, limits: Vec<LimitUsage> },
    /// At least 80% of each of `limits` is used.
    QuotaNearlyFull { at_peer: bool, limits: Vec<LimitUsage> },
    /// The rate limit of an import quota delays updates.
    QuotaThrottled { at_peer: bool, bytes_per_second: u64 },
    /// A condition that has no variant of its own. `code` names its row in the table of findings.
    Coded { code: Str, reason: String, is_broken: bool },
    /// A kind of finding that this release does not recognize.
    #[serde(other)]
    Other,
}

/// An exported name that matches no registered service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct UnregisteredService {
    pub name: Str,
    /// A registered service with a similar name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "Meant")]
    pub suggestion: Option<Str>,
}

/// A service without healthy instances.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct UnhealthyService {
    pub name: Str,
    /// The service's instances, all of which are critical. Empty if the service has no instances.
    pub instances: Vec<UnhealthyInstance>,
}

/// A service instance whose health is critical.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct UnhealthyInstance {
    pub node: Str,
    pub address: Str,
    /// The failing checks. Imported checks have no output.
    pub checks: Vec<FailingCheck>,
}

/// A check that makes an instance critical.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct FailingCheck {
    pub name: Str,
    /// First line of the most recent check output. Empty if there is none.
    pub output: String,
}

/// Reads either encoding of a timestamp. serde buffers the fields of an internally tagged enum, and
/// then reports MessagePack as human-readable.
fn buffered_timestamp<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Timestamp, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Encoded {
        Nanoseconds(i64),
        Text(Timestamp),
    }
    Ok(match Encoded::deserialize(deserializer)? {
        Encoded::Nanoseconds(nanoseconds) => Timestamp(nanoseconds),
        Encoded::Text(timestamp) => timestamp,
    })
}
