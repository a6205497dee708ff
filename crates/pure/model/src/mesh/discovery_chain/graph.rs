//! A compiled discovery chain, in Consul's JSON format. Consumers walk the graph from the start
//! node until they reach a resolver node. The resolver node names the targets.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use syntax::duration::GoDuration;

use crate::{
    PeerName, Protocol, ServiceName, Str,
    catalog::{EnvoyExtension, MeshGatewayConfig, TransparentProxy},
    config_entry::{
        FailoverPolicy, LoadBalancer, PrioritizeByLocality, ServiceRoute, ServiceSplit, Subset,
        Weight,
    },
    shape::is_zero,
    stored_times::{duration_text, nanoseconds},
};

/// The compiled discovery chain of a service.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Chain {
    pub service_name: ServiceName,
    pub namespace: Str,
    pub partition: Str,
    /// Datacenter in which the chain is evaluated.
    pub datacenter: Str,
    /// Hash of the request overrides that affected the chain. Empty if no override had an effect.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub customization_hash: String,
    /// `true` if no config entry affects routing.
    #[serde(rename = "Default", skip_serializing_if = "is_zero")]
    pub is_default: bool,
    /// Protocol shared by all services in the chain.
    #[serde(skip_serializing_if = "Protocol::is_empty")]
    pub protocol: Protocol,
    /// `Meta` of the service's `service-defaults`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub service_meta: BTreeMap<Str, Str>,
    /// Extensions of `proxy-defaults`, followed by those of `service-defaults`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub envoy_extensions: Vec<EnvoyExtension>,
    /// Key of the first node.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub start_node: Str,
    /// All nodes, by key.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub nodes: BTreeMap<Str, ChainNode>,
    /// All targets, by ID.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub targets: BTreeMap<Str, ChainTarget>,
    /// The automatically allocated virtual IP, if the service has one.
    #[serde(rename = "AutoVirtualIPs")]
    pub auto_virtual_ips: Option<Vec<Str>>,
    /// Manually assigned virtual IPs.
    #[serde(rename = "ManualVirtualIPs")]
    pub manual_virtual_ips: Option<Vec<Str>>,
}

/// A node of the chain's graph.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "Type", rename_all = "lowercase", rename_all_fields = "PascalCase")]
pub enum ChainNode {
    /// Routes each request by the first matching route.
    Router {
        /// Name of the router, as `service.namespace.partition`.
        name: Str,
        /// Routes in evaluation order. The last route is a catch-all.
        routes: Vec<ChainRoute>,
    },
    /// Splits traffic by weight.
    Splitter {
        /// Name of the splitter, as `service.namespace.partition`.
        name: Str,
        /// The splits. Nested splitters are flattened, so no split leads to another splitter.
        splits: Vec<ChainSplit>,
        /// The first hash-based load balancer among the splits' resolvers, if any.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        load_balancer: Option<LoadBalancer>,
    },
    /// Resolves to a primary target and optional failover targets.
    Resolver {
        /// ID of the primary target or, for a redirect to a sameness group, of the redirected
        /// service.
        name: Str,
        resolver: ChainResolver,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        load_balancer: Option<LoadBalancer>,
    },
}

/// A route and the key of the node it leads to.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ChainRoute {
    /// The route as configured.
    pub definition: ServiceRoute,
    pub next_node: Str,
}

/// A split and the key of the node it leads to.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ChainSplit {
    /// The split as configured, merged with the header modifiers of enclosing splitters.
    pub definition: ServiceSplit,
    /// Effective share of the traffic after flattening. In contrast, the weight in `definition` is
    /// relative to the splitter that defined the split.
    #[serde(skip_serializing_if = "is_zero")]
    pub weight: Weight,
    pub next_node: Str,
}

/// The targets and timeouts of a resolver node.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ChainResolver {
    /// Timeout for new connections.
    #[serde(with = "duration_text")]
    pub connect_timeout: GoDuration,
    /// `true` if no resolver is configured.
    #[serde(rename = "Default", skip_serializing_if = "is_zero")]
    pub is_default: bool,
    /// Timeout for HTTP requests. Zero selects the default.
    #[serde(with = "nanoseconds", skip_serializing_if = "is_zero")]
    pub request_timeout: GoDuration,
    /// ID of the primary target.
    pub target: Str,
    /// Failover targets, used while the primary target has no healthy instances.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failover: Option<ChainFailover>,
}

/// Failover targets of a resolver node.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ChainFailover {
    /// Target IDs, in the order in which they are tried.
    pub targets: Vec<Str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy: Option<FailoverPolicy>,
}

/// A set of instances that can receive traffic: a service or one of its subsets, in a datacenter or
/// a peer.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ChainTarget {
    /// Timeout for new connections.
    #[serde(with = "duration_text")]
    pub connect_timeout: GoDuration,
    /// Key in [`Chain::targets`].
    #[serde(rename = "ID")]
    pub id: Str,
    pub service: ServiceName,
    /// Name of the subset. An empty name selects all instances.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub service_subset: Str,
    pub namespace: Str,
    /// The service's partition. For an imported service, the partition of the peering.
    pub partition: Str,
    /// Datacenter of the service. Empty for an imported service.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub datacenter: Str,
    /// Peer from which the service is imported. Empty for a local service.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub peer: PeerName,
    pub mesh_gateway: MeshGatewayConfig,
    /// Definition of `service_subset`.
    pub subset: Subset,
    pub transparent_proxy: TransparentProxy,
    /// `true` if the service is outside the mesh.
    #[serde(skip_serializing_if = "is_zero")]
    pub external: bool,
    /// SNI to send when connecting to the target. Empty for an imported service, because each
    /// imported instance carries its own SNI.
    #[serde(rename = "SNI", skip_serializing_if = "str::is_empty")]
    pub sni: Str,
    /// Unique name of the target in proxy configuration. It equals the target's mesh-internal SNI.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub name: Str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prioritize_by_locality: Option<PrioritizeByLocality>,
}

impl Chain {
    /// Returns the start node's resolver, or `None` if the chain starts with a router or splitter.
    pub(super) fn resolver(&self) -> Option<&ChainResolver> {
        match self.nodes.get(&self.start_node)? {
            ChainNode::Resolver { resolver, .. } => Some(resolver),
            _ => None,
        }
    }

    /// Returns the primary target. Returns `None` if the chain starts with a router or splitter, or
    /// if the primary target is also listed as a failover target.
    pub(crate) fn primary_target(&self) -> Option<&ChainTarget> {
        let resolver = self.resolver()?;
        let failover_ids = resolver.failover.iter().flat_map(|failover| &failover.targets);
        let is_failover = failover_ids.into_iter().any(|id| *id == resolver.target);
        if is_failover { None } else { self.targets.get(&resolver.target) }
    }
}

impl ChainTarget {
    /// Returns `true` if both targets have the same service identity, ignoring the subset.
    pub(crate) fn is_same_identity(&self, other: &Self) -> bool {
        let identity = |target: &Self| {
            let Self { service, namespace, partition, datacenter, peer, .. } = target.clone();
            (service, namespace, partition, datacenter, peer)
        };
        identity(self) == identity(other)
    }
}
