//! A compiled chain in the official JSON. Whoever follows it begins at the start node and goes from
//! node to node, until a resolver names targets.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use syntax::duration::GoDuration;

use crate::{
    Str,
    catalog::{EnvoyExtension, MeshGatewayMode, TransparentProxy},
    config_entry::{
        FailoverPolicy, LoadBalancer, PrioritizeByLocality, ServiceRoute, ServiceSplit, Subset,
        Weight,
    },
    shape::is_zero,
    stored_times::{duration_text, nanoseconds},
};

/// Where calls to one service go.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Chain {
    /// The called service.
    pub service_name: Str,
    /// Its namespace.
    pub namespace: Str,
    /// Its partition.
    pub partition: Str,
    /// The datacenter from which it is called.
    pub datacenter: Str,
    /// Hash of the overrides that made a difference; empty without such.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub customization_hash: String,
    /// Whether nothing is configured about where calls go.
    #[serde(rename = "Default", skip_serializing_if = "is_zero")]
    pub is_default: bool,
    /// What every service of the chain speaks.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub protocol: Str,
    /// The pairs in the service's defaults.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub service_meta: BTreeMap<Str, Str>,
    /// Extensions of all proxies, then those of the service.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub envoy_extensions: Vec<EnvoyExtension>,
    /// The node where calls begin.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub start_node: Str,
    /// All nodes by their keys.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub nodes: BTreeMap<Str, ChainNode>,
    /// All targets by their ids.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub targets: BTreeMap<Str, ChainTarget>,
    /// The address that was drawn for the service; `None` for a service without one.
    #[serde(rename = "AutoVirtualIPs")]
    pub auto_virtual_ips: Option<Vec<Str>>,
    /// Addresses that somebody gave to it.
    #[serde(rename = "ManualVirtualIPs")]
    pub manual_virtual_ips: Option<Vec<Str>>,
}

/// One step on the way.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "Type", rename_all = "lowercase", rename_all_fields = "PascalCase")]
pub enum ChainNode {
    /// Tells requests apart: the first route that matches counts.
    Router {
        /// Service, namespace and partition, joined by dots.
        name: Str,
        /// The last one matches every request.
        routes: Vec<ChainRoute>,
    },
    /// Shares requests out.
    Splitter {
        /// As for a router.
        name: Str,
        /// The shares. None leads to another splitter.
        splits: Vec<ChainSplit>,
        /// How callers choose where that depends on the request.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        load_balancer: Option<LoadBalancer>,
    },
    /// Names targets.
    Resolver {
        /// The id of its target.
        name: Str,
        /// Which targets.
        resolver: ChainResolver,
        /// How callers choose among instances.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        load_balancer: Option<LoadBalancer>,
    },
}

/// A route and the key of the node behind it.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ChainRoute {
    /// As it was written.
    pub definition: ServiceRoute,
    /// Where its requests go.
    pub next_node: Str,
}

/// A share and the key of the node behind it.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ChainSplit {
    /// As it was written, with what splitters in front of it do to headers.
    pub definition: ServiceSplit,
    /// Its part of all requests; that of the definition is one of its own splitter's.
    #[serde(skip_serializing_if = "is_zero")]
    pub weight: Weight,
    /// Where its requests go.
    pub next_node: Str,
}

/// The targets of a resolver.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ChainResolver {
    /// How long a new connection may take.
    #[serde(with = "duration_text")]
    pub connect_timeout: GoDuration,
    /// Whether no resolver is configured.
    #[serde(rename = "Default", skip_serializing_if = "is_zero")]
    pub is_default: bool,
    /// How long an HTTP request may take; zero for the default.
    #[serde(with = "nanoseconds", skip_serializing_if = "is_zero")]
    pub request_timeout: GoDuration,
    /// The id of the target that is called.
    pub target: Str,
    /// What is called while that has no healthy instance.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failover: Option<ChainFailover>,
}

/// Other targets.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ChainFailover {
    /// Their ids, in the order in which they are tried.
    pub targets: Vec<Str>,
    /// How the order is made.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy: Option<FailoverPolicy>,
}

/// Instances that are called: those of a service or of a subset, in a datacenter or at a peer.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ChainTarget {
    /// How long a new connection may take.
    #[serde(with = "duration_text")]
    pub connect_timeout: GoDuration,
    /// Its key among the targets.
    #[serde(rename = "ID")]
    pub id: Str,
    /// The service.
    pub service: Str,
    /// One of its subsets; empty for all instances.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub service_subset: Str,
    /// The service's namespace.
    pub namespace: Str,
    /// The service's partition; for a peer's service, that of the peering.
    pub partition: Str,
    /// The datacenter; empty at a peer.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub datacenter: Str,
    /// The peer; empty for none.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub peer: Str,
    /// Through which mesh gateways it is called.
    pub mesh_gateway: MeshGatewayMode,
    /// Which instances belong to the subset.
    pub subset: Subset,
    /// Whether its instances may be called by their own addresses.
    pub transparent_proxy: TransparentProxy,
    /// Whether it is outside the mesh.
    #[serde(skip_serializing_if = "is_zero")]
    pub external: bool,
    /// The server name for TLS; empty at a peer, whose instances name theirs.
    #[serde(rename = "SNI", skip_serializing_if = "str::is_empty")]
    pub sni: Str,
    /// A name for the settings of proxies: the server name inside the mesh.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub name: Str,
    /// Whether near instances are preferred.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prioritize_by_locality: Option<PrioritizeByLocality>,
}

impl Chain {
    /// The targets of the first resolver, when calls reach one without being told apart or shared
    /// out.
    pub(super) fn resolver(&self) -> Option<&ChainResolver> {
        match self.nodes.get(&self.start_node)? {
            ChainNode::Resolver { resolver, .. } => Some(resolver),
            _ => None,
        }
    }

    /// Where all calls go, unless that is also a place to fail over to.
    pub(crate) fn own_target(&self) -> Option<&ChainTarget> {
        let resolver = self.resolver()?;
        let others = resolver.failover.iter().flat_map(|failover| &failover.targets);
        let is_other = others.into_iter().any(|id| *id == resolver.target);
        if is_other { None } else { self.targets.get(&resolver.target) }
    }
}

impl ChainTarget {
    /// Whether callers see the same service behind both: the subset does not matter.
    pub(crate) fn is_same_identity(&self, other: &Self) -> bool {
        let identity = |target: &Self| {
            let Self { service, namespace, partition, datacenter, peer, .. } = target.clone();
            (service, namespace, partition, datacenter, peer)
        };
        identity(self) == identity(other)
    }
}
