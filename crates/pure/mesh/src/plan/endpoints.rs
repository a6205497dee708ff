//! The endpoints of a cluster, and the queries that name them.

use model::{Scope, ServiceName, Str, Tenancy};
use serde::{Deserialize, Serialize};

/// A query for endpoints. Proxies that call the same service share its result.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum EndpointsQuery {
    /// The sidecars, Connect-native instances and terminating gateways of a service. For an
    /// imported service, the WAN addresses that the peer exports.
    Connect { scope: Scope, namespace: Str, name: ServiceName, filter: Str, only_passing: bool },
    /// The instances of a service behind a terminating gateway.
    Service { tenancy: Tenancy, name: ServiceName, filter: Str, only_passing: bool },
    /// The local mesh gateways, for an imported service in `local` mode. They are unhealthy while
    /// the imported service is, so that failover needs no failed call.
    LocalGateways { scope: Scope, namespace: Str, name: ServiceName },
    /// The result of [`Self::Connect`] for one target of the prepared query `query` in `partition`,
    /// without the instances that the prepared query rejects.
    Prepared { partition: Str, query: Str, scope: Scope, namespace: Str, name: ServiceName },
    /// The gRPC TLS ports of the local servers.
    Servers,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Endpoints {
    /// Sorted, and including the unhealthy ones.
    pub endpoints: Vec<Endpoint>,
    /// Set if no endpoint is healthy.
    pub error: Option<UpstreamError>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Endpoint {
    /// IP address or host name.
    pub address: Str,
    pub port: u16,
    /// Relative load balancing weight. Never 0.
    pub weight: u16,
    pub health: Health,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Health {
    Healthy,
    Unhealthy,
}

impl Endpoints {
    pub const fn unavailable(error: UpstreamError) -> Self {
        Self { endpoints: Vec::new(), error: Some(error) }
    }
}

/// Reason that an upstream has no usable endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "PascalCase")]
pub enum UpstreamError {
    /// No prepared query has this name or ID.
    #[error("no prepared query matches this name: see GET /v1/query")]
    #[serde(rename = "NoQuery")]
    UnknownQuery,
    /// The prepared query returns no instances.
    #[error("the prepared query returned no healthy instance with a sidecar")]
    #[serde(rename = "EmptyQuery")]
    EmptyQueryResult,
    /// Some instances were filtered by ACLs, and none of the remaining ones is usable.
    #[error(
        "its instances are filtered by ACLs: the proxy's token needs service:read on the \
         service and its sidecar, and node:read on their nodes"
    )]
    #[serde(rename = "Hidden")]
    FilteredByAcls,
    /// The upstream is in another datacenter.
    #[error(
        "upstreams in other datacenters are not supported: peer the clusters and set \
         destination_peer"
    )]
    OtherDatacenter,
    /// There is no such peering, or it is being deleted.
    #[error("there is no such peer: see `consul peering list`")]
    #[serde(rename = "NoPeer")]
    UnknownPeer,
    /// The peer's CA roots have not been imported yet.
    #[error("the peer has not sent its CA roots yet")]
    #[serde(rename = "NoBundle")]
    MissingTrustBundle,
    /// The peer's identities cannot be told apart from those of another cluster.
    #[error(
        "the peer uses the trust domain and datacenter of this or another cluster: give it a \
         datacenter name of its own, and establish the peering again"
    )]
    #[serde(rename = "FalseBundle")]
    TrustDomainConflict,
    /// No instance accepts mesh connections.
    #[error(
        "no instance with a sidecar was found; a service in a peer must also be exported to \
         this cluster"
    )]
    NoInstance,
    #[error(
        "the filter of its subset names an unknown field or is too costly: correct the \
         service-resolver"
    )]
    InvalidFilter,
    #[error("its discovery chain cannot be compiled: see GET /v1/discovery-chain/SERVICE")]
    InvalidChain,
    #[error(
        "no local mesh gateway is healthy: run one, or set the mesh gateway mode to \"remote\""
    )]
    NoLocalGateway,
    #[error(
        "a mesh gateway forwards only to services of its own partition: export the service from \
         the cluster or partition in which it runs"
    )]
    NotLocal,
    /// All instances are critical.
    #[error("none of its instances is healthy")]
    Unhealthy,
}
