//! The plan: the configuration of one proxy of any kind, as listeners and clusters.
//!
//! Envoy (through the `xds` crate) and the built-in proxy both run from a plan, and neither knows
//! the kinds of proxy. Endpoints, leaf certificates and removed hosts are not part of it. They
//! arrive separately in an [`Update`], so that a change of health recomputes no plan.

mod cluster;
mod destinations;
mod endpoint_list;
mod endpoints;
mod extension;
mod http;
mod listener;
pub(crate) mod projection;
mod removed_hosts;
mod tunnels;
mod update;
mod wire_chain;

use std::collections::{BTreeMap, BTreeSet};

use model::{
    PeerName, ServiceName, Str, Tenancy,
    acl::{Access::Write, Permission, Required, Resource},
    catalog::AccessLogs,
    config_entry::MeshTls,
    intention::Service,
};
use serde::{Deserialize, Serialize};

pub use cluster::{Cluster, Discovery, Protocol, Transport, UpstreamTls};
pub use destinations::Destinations;
pub(crate) use destinations::local_end;
pub(crate) use endpoint_list::mix;
pub use endpoint_list::{Endpoint, EndpointList, Health};
pub use endpoints::{Endpoints, EndpointsDelta, EndpointsQuery, UpstreamError};
pub use extension::Extension;
pub use http::{CallerHeader, ClientCertHeader, Http, Route, VirtualHost, WeightedCluster};
pub use listener::{
    Authorization, Certificate, CertificateSource, ChainMatch, Direction, DownstreamTls,
    FilterChain, Forwarding, Listener, RequiredName,
};
pub use removed_hosts::{HOST_WAS_REMOVED, Issuer, RemovedHosts};
pub use tunnels::{Hub, TunnelPeer, Tunnels};
pub use update::{
    Acknowledgement, DecodeError, DeltaCodec, Leaf, Message, StreamError, TunnelReport, Update,
};

use crate::trust::Trust;

/// The configuration of one proxy. Plans that describe the same configuration compare equal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Plan {
    pub kind: ProxyKind,
    /// The service that a sidecar represents, or a gateway's own name. The proxy's token needs
    /// `service:write` on it.
    pub service: ServiceName,
    pub tenancy: Tenancy,
    pub datacenter: Str,
    /// The local roots, and the roots of every peer that a listener or cluster names.
    pub trust: Trust,
    /// TLS versions and cipher suites from the `mesh` config entry.
    pub tls: MeshTls,
    pub listeners: Vec<Listener>,
    /// Clusters by the name that Consul gives them. Every cluster that the plan names is present.
    pub clusters: BTreeMap<Str, Cluster>,
    pub access_logs: AccessLogs,
    /// The changes that Envoy extensions make, in the order in which they are applied.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub extensions: Vec<Extension>,
    /// The services to which the proxy's calls are attributed, or `None` if the proxy does not
    /// report its calls.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub destinations: Option<Destinations>,
    /// Set for a mesh gateway that can hold tunnels, even if no peer needs one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tunnels: Option<Tunnels>,
    /// Settings that have no effect with any proxy, one line each.
    pub warnings: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProxyKind {
    Sidecar,
    MeshGateway,
    TerminatingGateway,
    IngressGateway,
    ApiGateway,
}

/// The subject of a leaf certificate.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Identity {
    Service(Service),
    /// A mesh gateway's identity. Signing its certificate requires `mesh:write`.
    MeshGateway {
        partition: Str,
    },
    /// An ingress gateway's service identity, with the DNS names that it serves. In a name that
    /// starts with [`INGRESS_WILDCARD`], the agent replaces the final `consul` by its DNS domains.
    Ingress {
        service: Service,
        dns_names: Vec<Str>,
    },
}

/// Prefix of the DNS names under which an ingress gateway serves the services without `Hosts`.
pub const INGRESS_WILDCARD: &str = "*.ingress.";

/// Returns the DNS name that certifies one of an ingress gateway's `Hosts`, which may have a port.
pub fn certified_name(host: &str) -> String {
    host.split(':').next().unwrap_or(host).trim_end_matches('.').to_ascii_lowercase()
}

impl Identity {
    /// Returns the permission that obtaining the certificate requires.
    pub fn required_permission(&self) -> Required {
        match self {
            Self::Service(service) | Self::Ingress { service, .. } => Permission::named(
                Resource::Service,
                Write,
                &service.tenancy,
                service.name.as_shared(),
            ),
            Self::MeshGateway { partition } => {
                Permission::unnamed(Resource::Mesh, Write, &Tenancy::of_partition(partition))
            }
        }
    }
}

impl std::fmt::Display for Identity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Service(service) => write!(f, "service {}", service.name),
            Self::MeshGateway { .. } => f.write_str("the mesh gateway"),
            Self::Ingress { service, .. } => write!(f, "ingress gateway {}", service.name),
        }
    }
}

impl Plan {
    /// Returns the listeners, and the filter chains that each hub reaches through its tunnels.
    pub fn all_listeners(&self) -> impl Iterator<Item = &Listener> {
        let hubs = self.tunnels.iter().flat_map(|tunnels| &tunnels.hubs);
        self.listeners.iter().chain(hubs.map(|hub| &hub.exports))
    }

    pub(crate) fn all_listeners_mut(&mut self) -> impl Iterator<Item = &mut Listener> {
        let hubs = self.tunnels.iter_mut().flat_map(|tunnels| &mut tunnels.hubs);
        self.listeners.iter_mut().chain(hubs.map(|hub| &mut hub.exports))
    }

    /// Returns the leaf certificates that the proxy needs.
    pub fn identities(&self) -> BTreeSet<&Identity> {
        let chains = self.all_listeners().flat_map(|listener| &listener.filter_chains);
        let downstream = chains.filter_map(|chain| match chain.tls.as_ref()? {
            DownstreamTls::Mutual { identity, .. } | DownstreamTls::Server { identity, .. } => {
                Some(identity)
            }
            DownstreamTls::Sds { .. } | DownstreamTls::Certificates { .. } => None,
        });
        let upstream = self.clusters.values().filter_map(|cluster| match cluster.tls.as_ref()? {
            UpstreamTls::Mutual { identity, .. } => Some(identity),
            UpstreamTls::Files { .. } => None,
        });
        let mut identities: BTreeSet<&Identity> = downstream.chain(upstream).collect();
        if self.tunnels.as_ref().is_some_and(Tunnels::has_peers) {
            identities.insert(Tunnels::identity());
        }
        identities
    }

    /// Returns the queries whose results the proxy needs.
    pub fn endpoints_queries(&self) -> BTreeSet<&EndpointsQuery> {
        let queries = self.clusters.values().filter_map(|cluster| match &cluster.discovery {
            Discovery::Query(query) => Some(query),
            _ => None,
        });
        queries.collect()
    }

    /// Returns `true` if `endpoints` leave a mesh gateway without an instance of a local service,
    /// and the gateway has no failover of its own for it.
    pub fn is_export_outage(&self, query: &EndpointsQuery, endpoints: &Endpoints) -> bool {
        let has_query = |name: &Str| {
            let discovery = self.clusters.get(name).map(|cluster| &cluster.discovery);
            matches!(discovery, Some(Discovery::Query(own)) if own == query)
        };
        let has_fallback = |cluster: &Cluster| match &cluster.discovery {
            Discovery::Failover(members) => members.iter().rev().skip(1).any(has_query),
            _ => false,
        };
        self.kind == ProxyKind::MeshGateway
            && matches!(
                query,
                EndpointsQuery::Connect { scope, .. } | EndpointsQuery::NamedPort { scope, .. }
                    if scope.is_local()
            )
            && matches!(endpoints.error, Some(UpstreamError::Unhealthy | UpstreamError::NoInstance))
            && !self.clusters.values().any(has_fallback)
    }

    /// Returns the trust of a filter chain that accepts callers from `peers`.
    pub fn trust_for(&self, peers: &BTreeSet<PeerName>) -> Trust {
        let bundle = |peer: &PeerName| Some((peer.clone(), self.trust.peers.get(peer)?.clone()));
        Trust {
            local: self.trust.local.clone(),
            peers: peers.iter().filter_map(bundle).collect(),
            callers: peers.clone(),
            datacenters: self.trust.datacenters.clone(),
            ambiguous_callers: self.trust.ambiguous_callers.intersection(peers).cloned().collect(),
        }
    }
}
