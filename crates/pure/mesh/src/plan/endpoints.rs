//! The endpoints of a cluster, and the queries that name them.

use std::sync::Arc;

use model::{Scope, ServiceName, Str, Tenancy, acl::Authorizer};
use serde::{Deserialize, Serialize};

use super::{
    endpoint_list::{Endpoint, EndpointList, mix},
    projection::Basis,
};

/// A query for endpoints. Proxies that call the same service share its result.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum EndpointsQuery {
    /// The sidecars, Connect-native instances and terminating gateways of a service. For an
    /// imported service, the WAN addresses that the peer exports.
    Connect { scope: Scope, namespace: Str, name: ServiceName, filter: Str, only_passing: bool },
    /// The instances of a service behind a terminating gateway.
    Service { tenancy: Tenancy, name: ServiceName, filter: Str, only_passing: bool },
    /// The local mesh gateways, for an imported service in `local` mode. They are unhealthy while
    /// the imported service is, so that failover needs no failed call. For an outbound-only peer,
    /// the tunnel listeners of the gateways that hold its tunnels.
    LocalGateways { scope: Scope, namespace: Str, name: ServiceName },
    /// The result of [`Self::Connect`] for one target of the prepared query `query` in `partition`,
    /// without the instances that the prepared query rejects.
    Prepared { partition: Str, query: Str, scope: Scope, namespace: Str, name: ServiceName },
    /// The gRPC TLS ports of the local servers.
    Servers,
    /// The result of [`Self::Connect`] with only the proxies that list `port`. With
    /// `through_gateways`, that of [`Self::LocalGateways`], provided that all imported instances
    /// list it, because the gateway chooses among them.
    NamedPort { scope: Scope, namespace: Str, name: ServiceName, port: Str, through_gateways: bool },
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Endpoints {
    /// Sorted, and including the unhealthy ones.
    pub endpoints: EndpointList,
    /// Set if no endpoint is healthy.
    pub error: Option<UpstreamError>,
    #[serde(skip)]
    pub(crate) basis: Option<Arc<Basis>>,
}

impl PartialEq for Endpoints {
    fn eq(&self, other: &Self) -> bool {
        self.error == other.error && self.endpoints == other.endpoints
    }
}

impl Eq for Endpoints {}

/// The difference between two versions of [`Endpoints`]. Servers send it to client agents, and
/// agents to the built-in proxy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct EndpointsDelta {
    upserts: Vec<Endpoint>,
    /// Address and port of each removed endpoint.
    removals: Vec<(Str, u16)>,
    error: Option<UpstreamError>,
    /// Digest of the list after the change.
    digest: u64,
}

impl EndpointsDelta {
    pub const fn row_count(&self) -> usize {
        self.upserts.len() + self.removals.len()
    }
}

impl Endpoints {
    pub const fn new(endpoints: EndpointList, error: Option<UpstreamError>) -> Self {
        Self { endpoints, error, basis: None }
    }

    pub fn unavailable(error: UpstreamError) -> Self {
        Self::new(EndpointList::default(), Some(error))
    }

    /// Returns a checksum of the endpoints and the error, in constant time.
    pub fn digest(&self) -> u64 {
        self.endpoints.digest() ^ self.error.map_or(0, |error| mix(error as u64 + 1))
    }

    /// Returns `true` if `authorizer` is known to allow reading every instance that this result has
    /// added or changed since `old`. This result must not have been filtered by ACLs.
    pub fn adds_only_visible_rows(&self, old: &Self, authorizer: &Authorizer) -> bool {
        let old = old.basis.as_deref();
        self.basis.as_ref().is_some_and(|new| new.adds_only_visible_rows(old, authorizer))
    }

    /// Returns the changes since `old`, or `None` if there are at least as many changes as
    /// endpoints, so that the whole list is cheaper to send.
    pub fn delta_since(&self, old: &Self) -> Option<EndpointsDelta> {
        let mut upserts = Vec::new();
        let mut removals = Vec::new();
        let limit = self.endpoints.len();
        for change in self.endpoints.changes_since(&old.endpoints).take(limit) {
            match change.new {
                Some(new) => upserts.push(new.clone()),
                None => removals.extend(change.old.map(|old| (old.address.clone(), old.port))),
            }
        }
        let is_shorter = upserts.len() + removals.len() < limit;
        let digest = self.endpoints.digest();
        is_shorter.then_some(EndpointsDelta { upserts, removals, error: self.error, digest })
    }

    /// Applies a delta. Returns `None` unless the result is the list that the sender has.
    pub fn patched(&self, delta: &EndpointsDelta) -> Option<Self> {
        let mut endpoints = self.endpoints.clone();
        for (address, port) in &delta.removals {
            endpoints.set((&**address, *port), None);
        }
        for endpoint in &delta.upserts {
            endpoints.set(endpoint.key(), Some(endpoint.clone()));
        }
        (endpoints.digest() == delta.digest).then(|| Self::new(endpoints, delta.error))
    }
}

/// Reason that an upstream has no usable endpoint.
///
/// Add new variants at the end: digests include a variant's position, which must be the same in
/// every release.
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
    /// The service has instances, but none that can be called lists the upstream's port.
    #[error(
        "it does not offer that port: correct the name, or list the port at all of its sidecars"
    )]
    UnknownPort,
}
