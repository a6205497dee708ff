//! Compiles config entries into a discovery chain. The steps run in the same order as in Consul, so
//! that an invalid chain produces the same error.

use std::{cell::Cell, collections::BTreeMap};

use serde::Serialize;

use super::{
    Chain, ChainRequest, Overrides, ServiceId,
    graph::{ChainNode, ChainRoute, ChainSplit, ChainTarget},
    reach::{Resolvers, reachable_resolvers},
    splitters::{flatten, retain_reachable, reverse_topological_order},
    step::Step,
};
use crate::{
    Protocol, Str,
    config_entry::{
        ChainBudget, Entries, HttpRouteMatch, InvalidEntry, RouteDestination, RouteMatch,
        ServiceResolver, ServiceRoute, ServiceRouter, ServiceSplitter, reject,
    },
    json_size::json_size_up_to,
};

/// The use of a compiled chain.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose<'a> {
    Routing,
    /// Accepts and rejects the same entries as Consul. Servers validate when they apply a write, so
    /// the outcome must not change between releases. The chain lacks the settings that only
    /// proxies need, and long IDs are abbreviated, because each target would repeat them.
    Validation,
    /// Like `Routing`, but adds the size of each target and resolver to `size`, and fails once it
    /// exceeds `limit`.
    Sizing {
        size: &'a Cell<usize>,
        limit: usize,
    },
}

/// Compiles the discovery chain of a service. `trust_domain` is the trust domain of the local
/// cluster.
///
/// # Errors
/// Fails on circular redirects or splits, a missing subset, inconsistent protocols, routing or
/// splitting without an HTTP-like protocol, or resolver features on an external service. Also fails
/// if a size limit is exceeded.
pub(super) fn compile(
    entries: &impl Entries,
    request: &ChainRequest,
    trust_domain: &Str,
    purpose: Purpose<'_>,
) -> Result<Chain, InvalidEntry> {
    let budget = entries.chain_budget();
    budget.map_or(Ok(()), ChainBudget::check)?;
    let override_protocol = &request.overrides.protocol;
    let default_resolver = ServiceResolver::default();
    let mut compiler = Compiler {
        entries,
        request,
        trust_domain,
        purpose,
        resolvers: reachable_resolvers(entries, &request.service),
        default_resolver: &default_resolver,
        is_routing_enabled: override_protocol.is_empty() || override_protocol.is_http_like(),
        protocol: None,
        effective_overrides: Overrides::default(),
        failover_and_redirect_count: 0,
        splitters: Vec::new(),
        step_nodes: BTreeMap::new(),
        nodes: BTreeMap::new(),
        targets: BTreeMap::new(),
    };
    let start = compiler.build_nodes();
    let size = compiler.resolvers.len() + compiler.failover_and_redirect_count;
    let mut splits = 0;
    let chain = start.and_then(|start| compiler.finish(start, &mut splits));
    if let Some(budget) = budget {
        budget.charge(size + splits);
    }
    chain
}

pub(super) struct Compiler<'e, E> {
    pub(super) entries: &'e E,
    pub(super) request: &'e ChainRequest,
    pub(super) trust_domain: &'e Str,
    pub(super) purpose: Purpose<'e>,
    /// Resolvers of the services reachable from the chain. The compiler consults no others, so it
    /// ignores a local resolver that merely shares its name with a failover target in a peer.
    pub(super) resolvers: Resolvers<'e>,
    /// Empty resolver that stands in for services without a `service-resolver` entry.
    pub(super) default_resolver: &'e ServiceResolver,
    /// `false` if a non-HTTP protocol override disables routers and splitters.
    is_routing_enabled: bool,
    /// Protocol of the services visited so far.
    pub(super) protocol: Option<Protocol>,
    /// The overrides that affected the result.
    pub(super) effective_overrides: Overrides,
    /// Number of failover targets and redirects followed so far.
    pub(super) failover_and_redirect_count: usize,
    splitters: Vec<&'e ServiceSplitter>,
    /// Key of the node that each step leads to.
    step_nodes: BTreeMap<Step, Str>,
    pub(super) nodes: BTreeMap<Str, ChainNode>,
    pub(super) targets: BTreeMap<Str, ChainTarget>,
}

impl<E: Entries> Compiler<'_, E> {
    /// Accounts for a part of the chain that owns copies of its entries' data.
    pub(super) fn charge(&self, part: &impl Serialize) -> Result<(), InvalidEntry> {
        let Purpose::Sizing { size, limit } = self.purpose else { return Ok(()) };
        size.set(size.get().saturating_add(json_size_up_to(part, limit)));
        if size.get() > limit { reject("the discovery chain is too large") } else { Ok(()) }
    }

    /// Builds all nodes and returns the key of the start node.
    fn build_nodes(&mut self) -> Result<Str, InvalidEntry> {
        let service = &self.request.service;
        let catch_all = Step::for_service(service.clone());
        let router = self.entries.entry_as::<ServiceRouter>(&service.tenancy, &service.name);
        let Some(router) = self.filter_if_routing_enabled(router) else {
            self.build_reachable_nodes(vec![catch_all.clone()])?;
            return Ok(self.node_key(&catch_all));
        };
        self.record_protocol(service)?;
        let routes = router.routes.iter().map(|route| Step::from_route(router, route));
        self.build_reachable_nodes(routes.chain([catch_all.clone()]).collect())?;
        let route = |route: &ServiceRoute| ChainRoute {
            next_node: self.node_key(&Step::from_route(router, route)),
            definition: route.clone(),
        };
        let mut routes: Vec<ChainRoute> = router.routes.iter().map(route).collect();
        routes.push(ChainRoute {
            definition: catch_all_route(service),
            next_node: self.node_key(&catch_all),
        });
        let name = dotted_name(service);
        let key = Str::from(format!("router:{name}"));
        self.nodes.insert(key.clone(), ChainNode::Router { name, routes });
        Ok(key)
    }

    /// Returns `entry` (a router or splitter) if routing is enabled, and `None` otherwise. Dropping
    /// an entry marks the protocol override as effective.
    fn filter_if_routing_enabled<T>(&mut self, entry: Option<T>) -> Option<T> {
        if entry.is_some() && !self.is_routing_enabled {
            self.effective_overrides.protocol = self.request.overrides.protocol.clone();
        }
        entry.filter(|_| self.is_routing_enabled)
    }

    /// Follows `pending` and all steps reachable from it, building their nodes.
    fn build_reachable_nodes(&mut self, mut pending: Vec<Step>) -> Result<(), InvalidEntry> {
        pending.reverse();
        while let Some(step) = pending.pop() {
            if self.step_nodes.contains_key(&step) {
                continue;
            }
            let ServiceId { tenancy, name } = &step.service;
            let splitter = if step.applies_splitter {
                self.entries.entry_as::<ServiceSplitter>(tenancy, name)
            } else {
                None
            };
            let key = match self.filter_if_routing_enabled(splitter) {
                None => self.resolver_node(&step)?,
                Some(splitter) => {
                    let splits = splitter.splits.iter().rev();
                    pending.extend(splits.map(|split| Step::from_split(splitter, split)));
                    self.splitters.push(splitter);
                    splitter_key(splitter)
                }
            };
            self.step_nodes.insert(step, key);
        }
        for splitter in std::mem::take(&mut self.splitters) {
            let node = self.splitter_node(splitter);
            if let ChainNode::Splitter { load_balancer, .. } = &node {
                self.charge(load_balancer)?;
            }
            self.nodes.insert(splitter_key(splitter), node);
        }
        Ok(())
    }

    fn node_key(&self, step: &Step) -> Str {
        self.step_nodes.get(step).cloned().unwrap_or_default()
    }

    fn splitter_node(&self, splitter: &ServiceSplitter) -> ChainNode {
        let splits = splitter.splits.iter().map(|split| ChainSplit {
            weight: split.weight,
            next_node: self.node_key(&Step::from_split(splitter, split)),
            definition: split.clone(),
        });
        let splits: Vec<ChainSplit> = splits.collect();
        // A proxy hashes a request only once, before it chooses a split. The splitter therefore
        // uses the first hash-based load balancer among its destinations.
        let load_balancer =
            splits.iter().find_map(|split| match self.nodes.get(&split.next_node) {
                Some(ChainNode::Resolver { load_balancer: Some(balancer), .. }) => {
                    balancer.is_hash_based().then(|| balancer.clone())
                }
                _ => None,
            });
        let name = dotted_name(&ServiceId::in_tenancy(&splitter.tenancy, &splitter.name));
        ChainNode::Splitter { name, splits, load_balancer }
    }

    /// Finalizes and returns the chain. Sets `splits` to the number of nested splits created, even
    /// on error.
    fn finish(mut self, start_node: Str, splits: &mut usize) -> Result<Chain, InvalidEntry> {
        let ServiceId { tenancy, name } = &self.request.service;
        let is_l7 = |node: &ChainNode| !matches!(node, ChainNode::Resolver { .. });
        let has_l7_nodes = self.nodes.values().any(is_l7);
        if has_l7_nodes {
            let order = reverse_topological_order(&self.nodes, &start_node)?;
            flatten(&mut self.nodes, &order, splits)?;
            retain_reachable(&mut self.nodes, &start_node);
        }
        let mut protocol = self.protocol.unwrap_or_default();
        if has_l7_nodes && !protocol.is_http_like() {
            return reject(format!(
                "discovery chain {:?} uses a protocol {protocol:?} that does not permit advanced routing or splitting behavior",
                &**name,
            ));
        }
        let override_protocol = &self.request.overrides.protocol;
        if !override_protocol.is_empty() && *override_protocol != protocol {
            protocol = override_protocol.clone();
            self.effective_overrides.protocol = override_protocol.clone();
        }
        let defaults = self.entries.service_defaults(tenancy, name);
        let global = self.entries.proxy_defaults(&tenancy.partition);
        let extensions = global.into_iter().flat_map(|global| &global.envoy_extensions);
        let service_extensions =
            defaults.into_iter().flat_map(|defaults| &defaults.envoy_extensions);
        let mut chain = Chain {
            service_name: name.clone(),
            namespace: tenancy.namespace.clone(),
            partition: tenancy.partition.clone(),
            datacenter: self.request.datacenter.clone(),
            customization_hash: self.effective_overrides.hash(),
            protocol,
            service_meta: defaults.map(|defaults| defaults.meta.clone()).unwrap_or_default(),
            envoy_extensions: extensions.chain(service_extensions).cloned().collect(),
            start_node,
            nodes: self.nodes,
            targets: self.targets,
            ..Chain::default()
        };
        // A chain that redirects to another service is not a default chain, even if the target
        // service has no resolver.
        let is_requested = |target: &ChainTarget| {
            (&target.service, &target.namespace, &target.partition)
                == (name, &tenancy.namespace, &tenancy.partition)
        };
        chain.is_default = chain.resolver().is_some_and(|resolver| {
            resolver.is_default && chain.targets.get(&resolver.target).is_some_and(is_requested)
        });
        Ok(chain)
    }
}

/// Formats a service as `name.namespace.partition`, for node keys and messages.
fn dotted_name(ServiceId { tenancy, name }: &ServiceId) -> Str {
    format!("{name}.{}.{}", tenancy.namespace, tenancy.partition).into()
}

fn splitter_key(splitter: &ServiceSplitter) -> Str {
    let name = dotted_name(&ServiceId::in_tenancy(&splitter.tenancy, &splitter.name));
    format!("splitter:{name}").into()
}

/// Builds the catch-all route to the service itself.
fn catch_all_route(ServiceId { tenancy, name }: &ServiceId) -> ServiceRoute {
    let http = HttpRouteMatch { path_prefix: "/".into(), ..HttpRouteMatch::default() };
    ServiceRoute {
        matching: Some(RouteMatch { http: Some(http) }),
        destination: Some(RouteDestination {
            service: name.clone(),
            namespace: tenancy.namespace.clone(),
            partition: tenancy.partition.clone(),
            ..RouteDestination::default()
        }),
    }
}
