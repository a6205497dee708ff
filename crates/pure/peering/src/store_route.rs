//! Reads from the store how a peer's mesh calls to an exported name are served.
//!
//! A mesh gateway applies the name's discovery chain, so all of its local targets count. Without a
//! gateway the peer dials the service's own sidecars or terminating gateways, whatever the chain
//! says.

use std::collections::BTreeSet;

use model::{
    CheckServiceNode, CheckStatus, Protocol, QualifiedName, ServiceKind, ServiceName, Str, Tenancy,
    catalog::selectors::InstanceFilter,
    config_entry::{Entries, Subset, Weight},
    mesh::{
        discovery_chain::{self, Chain, ChainNode, ChainResolver},
        port,
    },
};
use state::{
    Reader,
    exports::{ListedPorts, export_chain, terminating_gateways},
};

use crate::{
    identity::WireName,
    source::{ChainTarget, MeshRoute},
};

/// An exported name, with the cluster that it belongs to.
#[derive(Clone, Copy, Debug)]
pub struct Export<'a> {
    pub reader: &'a Reader<'a>,
    pub datacenter: &'a Str,
    pub partition: &'a str,
    pub service: &'a QualifiedName,
}

/// A selection among the instances that belong to a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Members {
    /// Sidecars and Connect-native instances.
    Sidecars,
    /// The service's own instances, which a terminating gateway dials.
    Typical,
}

impl Members {
    pub(crate) fn includes(self, instance: &CheckServiceNode) -> bool {
        self == Self::Sidecars || instance.service.kind.is_typical()
    }
}

/// The facts that a route needs about a set of instances.
#[derive(Debug)]
pub(crate) struct Summary {
    /// The result of [`best_status`].
    pub(crate) health: CheckStatus,
    pub(crate) certificate_names: BTreeSet<ServiceName>,
    pub(crate) ports: ListedPorts,
}

type Summarize<'a> = &'a dyn Fn(&QualifiedName, Members, &Subset) -> Summary;

/// The instances that accept mesh connections for one chain target.
struct TargetInstances {
    sidecars: Summary,
    terminating_gateways: Vec<CheckServiceNode>,
    /// Best status of the instances behind the terminating gateways.
    terminated_health: CheckStatus,
}

impl Export<'_> {
    pub fn route(self, has_gateways: bool) -> MeshRoute {
        self.route_with(has_gateways, &|name, members, subset| {
            self.summarize(name, members, subset)
        })
    }

    /// Builds the route from summaries that the caller supplies.
    pub(crate) fn route_with(self, has_gateways: bool, summarize: Summarize<'_>) -> MeshRoute {
        let route = MeshRoute { protocol: self.protocol(), ..MeshRoute::default() };
        if has_gateways {
            return self.through_gateways(route, summarize);
        }
        match self.reader.sidecars(self.partition, self.service) {
            sidecars if sidecars.is_empty() => self.through_terminating_gateways(route, summarize),
            direct_endpoints => MeshRoute { direct_endpoints, ..route },
        }
    }

    /// Returns the local services that the chain leads to, or `None` if it is invalid.
    pub fn target_names(self) -> Option<Vec<QualifiedName>> {
        let chain = self.chain()?;
        Some(self.local_targets(&chain).map(target_name).collect())
    }

    /// Returns `true` if the chain sends some calls elsewhere than to all of the service's own
    /// instances, even while those are healthy.
    pub fn is_rerouted(self) -> bool {
        let Some(chain) = self.chain() else { return false };
        primary_target(&chain).is_none_or(|target| {
            !self.is_local(target)
                || !target.service_subset.is_empty()
                || target_name(target) != *self.service
        })
    }

    fn chain(self) -> Option<Chain> {
        export_chain(self.reader, self.partition, self.service, self.datacenter)
    }

    /// All services of a valid chain have this protocol.
    pub(crate) fn protocol(self) -> Protocol {
        let QualifiedName { namespace, name } = self.service;
        let tenancy = Tenancy { partition: self.partition.into(), namespace: namespace.clone() };
        let defaults = self.reader.service_defaults(&tenancy, name);
        discovery_chain::protocol(defaults, self.reader.proxy_defaults(self.partition))
    }

    fn through_gateways(self, mut route: MeshRoute, summarize: Summarize<'_>) -> MeshRoute {
        route.target_health = CheckStatus::Critical;
        let Some(chain) = self.chain() else { return route };
        let mut own_ports = None;
        for target in self.local_targets(&chain) {
            let instances = self.instances(&target_name(target), &target.subset, summarize);
            route.target_health = route.target_health.min(instances.health(&target.subset));
            if target.subset == Subset::default() && target_name(target) == *self.service {
                own_ports = Some(instances.sidecars.ports);
            }
            // Names are case-insensitive in the catalog, but not in a certificate's URI.
            let mut names = instances.sidecars.certificate_names;
            names.insert(target.service.clone());
            route.other_targets.extend(names.iter().map(|name| identity(target, name)));
        }
        // A call to a named port goes to the service itself, whatever the chain's targets are.
        let ports = own_ports.unwrap_or_else(|| {
            summarize(self.service, Members::Sidecars, &Subset::default()).ports
        });
        route.gateway_ports = ports.announce(self.reader, self.partition, self.service).names;
        route
    }

    fn through_terminating_gateways(self, route: MeshRoute, summarize: Summarize<'_>) -> MeshRoute {
        let instances = self.instances(self.service, &Subset::default(), summarize);
        MeshRoute {
            direct_endpoints: instances.terminating_gateways,
            target_health: instances.terminated_health,
            ..route
        }
    }

    /// A mesh gateway forwards only to these targets, so peering is never transitive.
    fn local_targets(self, chain: &Chain) -> impl Iterator<Item = &discovery_chain::ChainTarget> {
        chain.targets.values().filter(move |target| self.is_local(target))
    }

    fn is_local(self, target: &discovery_chain::ChainTarget) -> bool {
        target.peer.is_local()
            && target.datacenter == *self.datacenter
            && *target.partition == *self.partition
    }

    fn instances(
        self,
        name: &QualifiedName,
        subset: &Subset,
        summarize: Summarize<'_>,
    ) -> TargetInstances {
        let terminating_gateways = terminating_gateways(self.reader, self.partition, name);
        let terminated_health = if terminating_gateways.is_empty() {
            CheckStatus::Critical
        } else {
            summarize(name, Members::Typical, subset).health
        };
        let sidecars = summarize(name, Members::Sidecars, subset);
        TargetInstances { sidecars, terminating_gateways, terminated_health }
    }

    fn summarize(self, name: &QualifiedName, members: Members, subset: &Subset) -> Summary {
        let mut instances = match members {
            Members::Sidecars => self.reader.sidecars(self.partition, name),
            Members::Typical => self.reader.exported_instances(self.partition, name),
        };
        instances.retain(subset_filter(subset));
        Summary {
            health: best_status(&instances, subset),
            certificate_names: instances.iter().map(certificate_name).cloned().collect(),
            ports: instances.iter().map(|it| port::local_names(&it.service)).collect(),
        }
    }
}

impl TargetInstances {
    fn health(&self, subset: &Subset) -> CheckStatus {
        let terminated =
            best_status(&self.terminating_gateways, subset).max(self.terminated_health);
        self.sidecars.health.min(terminated)
    }
}

/// Returns the resolvers that get calls. Those behind a split without weight, or behind a route
/// that follows one for all requests, get none.
pub fn used_resolvers(chain: &Chain) -> Vec<&ChainResolver> {
    let (mut pending, mut seen) = (vec![&chain.start_node], BTreeSet::new());
    let mut resolvers = Vec::new();
    while let Some(id) = pending.pop() {
        match chain.nodes.get(id).filter(|_| seen.insert(id)) {
            Some(ChainNode::Router { routes, .. }) => {
                // The last route is the default route, which matches all requests.
                let all = routes.last().map(|route| &route.definition.matching);
                let last = routes.iter().position(|route| {
                    route.definition.matching.is_none() || Some(&route.definition.matching) == all
                });
                let used = routes.iter().take(last.map_or(0, |last| last + 1));
                pending.extend(used.rev().map(|route| &route.next_node));
            }
            Some(ChainNode::Splitter { splits, .. }) => {
                let used = splits.iter().filter(|split| split.weight != Weight::default());
                pending.extend(used.rev().map(|split| &split.next_node));
            }
            Some(ChainNode::Resolver { resolver, .. }) => resolvers.push(resolver),
            None => {}
        }
    }
    resolvers
}

/// Returns the best status among `instances`, counting those that get no traffic as critical.
/// Maintenance is critical too, because Consul's proxies would take it for healthy.
pub fn best_status(instances: &[CheckServiceNode], subset: &Subset) -> CheckStatus {
    let usable_status = |instance: &CheckServiceNode| match instance.status() {
        CheckStatus::Passing => CheckStatus::Passing,
        CheckStatus::Warning if !subset.only_passing && instance.service.weights.warning > 0 => {
            CheckStatus::Warning
        }
        _ => CheckStatus::Critical,
    };
    instances.iter().map(usable_status).min().unwrap_or(CheckStatus::Critical)
}

/// An invalid filter selects nothing, as it does for proxies.
pub(crate) fn subset_filter(subset: &Subset) -> impl Fn(&CheckServiceNode) -> bool {
    let filter = (!subset.filter.is_empty()).then(|| InstanceFilter::new(&subset.filter));
    move |instance| match &filter {
        Some(Ok(filter)) => filter.matches(instance) == Some(true),
        Some(Err(_)) => false,
        None => true,
    }
}

/// Returns `None` if the chain starts with a router or a splitter.
fn primary_target(chain: &Chain) -> Option<&discovery_chain::ChainTarget> {
    match chain.nodes.get(&chain.start_node)? {
        ChainNode::Resolver { resolver, .. } => chain.targets.get(&resolver.target),
        _ => None,
    }
}

pub fn target_name(target: &discovery_chain::ChainTarget) -> QualifiedName {
    QualifiedName { namespace: target.namespace.clone(), name: target.service.clone() }
}

pub(crate) fn certificate_name(instance: &CheckServiceNode) -> &ServiceName {
    match instance.service.kind {
        ServiceKind::ConnectProxy => &instance.service.proxy.destination_service_name,
        _ => &instance.service.service,
    }
}

fn identity(target: &discovery_chain::ChainTarget, name: &ServiceName) -> ChainTarget {
    let (partition, namespace) = (target.partition.clone(), target.namespace.clone());
    ChainTarget {
        subset: target.service_subset.clone(),
        service: WireName { partition, namespace, name: name.clone() },
        datacenter: target.datacenter.clone(),
    }
}
