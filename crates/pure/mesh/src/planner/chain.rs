//! Turns a compiled discovery chain into routes and clusters.

use std::{collections::BTreeMap, time::Duration};

use model::{
    Str, Tenancy,
    config_entry::{Entries, LoadBalancer, RouteDestination, ServiceResolver},
    mesh::discovery_chain::{
        Chain, ChainError, ChainNode, ChainRequest, ChainResolver, ChainSplit, ChainTarget,
        Overrides, ServiceId,
    },
};

use super::{
    builder::Builder,
    clusters::{Import, NamedCluster, UpstreamOptions},
};
use crate::{
    plan::{Cluster, Forwarding, Http, Identity, Protocol, Route, UpstreamError, WeightedCluster},
    request::route_problem,
};

/// Envoy's timeout for a route that sets none.
const DEFAULT_REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

/// The way in which a proxy uses a discovery chain.
#[derive(Clone, Debug, Default)]
pub(super) struct ChainOptions {
    /// The client certificate. With `None`, the proxy passes the caller's TLS through, and can
    /// reach only local services.
    pub(super) identity: Option<Identity>,
    /// Prefix of the cluster names, such as `exported~`.
    pub(super) prefix: &'static str,
    /// Name of the route configuration and of its virtual host.
    pub(super) route_name: Str,
    /// `true` for a mesh gateway, which must not present its certificate outside its partition. A
    /// failover target outside the partition is skipped, and such a primary target has no
    /// endpoints.
    pub(super) is_local_only: bool,
    pub(super) settings: UpstreamOptions,
}

/// The cluster of a resolver node.
struct Resolved {
    cluster: Str,
    /// The request timeout, with the same meaning as [`Route::timeout`].
    timeout: Option<Duration>,
}

impl Builder<'_> {
    /// Compiles the chain of a local service, whether or not the token may read the service.
    pub(super) fn compile(
        &self,
        service: &ServiceId,
        overrides: Overrides,
    ) -> Result<Chain, ChainError> {
        let datacenter = self.plan.datacenter.clone();
        self.reader.query_unfiltered(&ChainRequest {
            service: service.clone(),
            datacenter,
            overrides,
        })
    }

    /// Adds the clusters of a chain, and returns the forwarding to them.
    pub(super) fn add_chain(&mut self, chain: &Chain, options: &ChainOptions) -> Forwarding {
        let routes = self.add_routes(chain, options);
        self.forwarding(Protocol::from(&chain.protocol), &options.route_name, routes)
    }

    /// Returns the forwarding along `routes`. TCP has one route to one cluster.
    pub(super) fn forwarding(
        &self,
        protocol: Protocol,
        route_name: &Str,
        routes: Vec<Route>,
    ) -> Forwarding {
        if protocol.is_http() {
            let http = Http::new(protocol, route_name.clone(), route_name.clone(), routes);
            let tracing_json = self.tracing_json.clone();
            return Forwarding::Http(Box::new(Http { tracing_json, ..http }));
        }
        match routes.into_iter().flat_map(|route| route.clusters).next() {
            Some(only) => Forwarding::Tcp { cluster: only.cluster, idle_timeout: None },
            None => Forwarding::Closed { reason: UpstreamError::InvalidChain.to_string() },
        }
    }

    /// Adds the clusters of a chain, and returns the routes to them.
    pub(super) fn add_routes(&mut self, chain: &Chain, options: &ChainOptions) -> Vec<Route> {
        // Add one cluster for each resolver node first, because several routes may share it.
        let mut resolved = BTreeMap::new();
        for (key, node) in &chain.nodes {
            if let ChainNode::Resolver { resolver, load_balancer, .. } = node
                && let Some(cluster) = self.add_resolver(chain, resolver, load_balancer, options)
            {
                resolved.insert(key, cluster);
            }
        }

        // Without a router, a single route matches every request.
        let Some(ChainNode::Router { routes, .. }) = chain.nodes.get(&chain.start_node) else {
            return route_to(chain, &chain.start_node, &resolved).into_iter().collect();
        };
        let routes = routes.iter().filter_map(|entry| {
            let mut route = route_to(chain, &entry.next_node, &resolved)?;
            let matching = entry.definition.matching.as_ref().and_then(|it| it.http.clone());
            route.matching = matching.unwrap_or_default();
            if let Some(destination) = &entry.definition.destination {
                apply_destination(&mut route, destination);
            }
            Some(route)
        });
        let routes: Vec<Route> = routes.collect();
        for (index, route) in routes.iter().enumerate() {
            if let Some(problem) = route_problem(&route.matching) {
                let name = &chain.service_name;
                self.warn(format!(
                    "Routes[{index}] of service-router {name:?} gives 503: {problem}"
                ));
            }
        }
        routes
    }

    fn add_resolver(
        &mut self,
        chain: &Chain,
        resolver: &ChainResolver,
        load_balancer: &Option<LoadBalancer>,
        options: &ChainOptions,
    ) -> Option<Resolved> {
        let protocol = Protocol::from(&chain.protocol);
        let target = chain.targets.get(&resolver.target)?;
        let fallbacks = resolver.failover.iter().flat_map(|failover| &failover.targets);
        let mut fallbacks: Vec<&ChainTarget> = fallbacks
            .filter_map(|id| chain.targets.get(id))
            .filter(|target| !options.is_local_only || self.is_in_partition(target))
            .collect();
        if let Some(policy) = resolver.failover.as_ref().and_then(|it| it.policy.as_ref()) {
            self.sort_fallbacks(policy, &mut fallbacks);
        }
        let targets: Vec<&ChainTarget> = std::iter::once(target).chain(fallbacks).collect();

        // Build a cluster for each target, in failover order, with the resolver's settings.
        let mut clusters: Vec<NamedCluster> =
            targets.iter().map(|target| self.target_cluster(target, options)).collect();
        clusters.extend(self.replace_other_datacenters(chain, &targets, options));
        let connect_timeout = self.configured_connect_timeout(resolver, target);
        let mut clusters = clusters.into_iter().map(|mut named| {
            named.cluster.configure_timeout(connect_timeout);
            named.cluster.load_balancer = load_balancer.clone();
            named.configured(protocol, &options.settings)
        });
        let mut primary = clusters.next()?;
        let fallbacks = clusters.map(|named| named.cluster).collect();

        // As in Consul, the hash of an upstream's overrides is part of the cluster's name.
        let prefix = options.prefix;
        let hash = &chain.customization_hash;
        let separator = if hash.is_empty() { "" } else { "~" };
        primary.name = format!("{prefix}{hash}{separator}{}", primary.name);
        // If a target is at a peer, disable the default timeout so that the exporter's applies. A
        // route has one timeout for all targets, so local targets then rely on their sidecars'
        // timeouts.
        let default_timeout =
            targets.iter().any(|target| !target.peer.is_local()).then_some(Duration::ZERO);
        let timeout = route_timeout(resolver.request_timeout.0).or(default_timeout);
        Some(Resolved { cluster: self.add_failover(primary, fallbacks), timeout })
    }

    /// Returns a resolver node's connect timeout, unless it is the default of every chain.
    fn configured_connect_timeout(
        &self,
        resolver: &ChainResolver,
        target: &ChainTarget,
    ) -> Option<Duration> {
        let timeout = resolver.connect_timeout.to_std().filter(|it| !it.is_zero())?;
        let is_explicit = || {
            let entry = self.reader.entry_as::<ServiceResolver>(&tenancy(target), &target.service);
            entry.is_some_and(|entry| entry.connect_timeout == resolver.connect_timeout)
        };
        (timeout != Cluster::DEFAULT_CONNECT_TIMEOUT || is_explicit()).then_some(timeout)
    }

    /// Warns of targets in other datacenters, which cannot be called. If there is no other target,
    /// returns the cluster that the built-in proxy calls instead: the chain's own service.
    fn replace_other_datacenters(
        &mut self,
        chain: &Chain,
        targets: &[&ChainTarget],
        options: &ChainOptions,
    ) -> Option<NamedCluster> {
        let first = targets.iter().find(|target| self.is_in_other_datacenter(target))?;
        let is_replaced = self.is_built_in_sidecar
            && targets.iter().all(|target| self.is_in_other_datacenter(target));
        let name = &chain.service_name;
        let datacenter = &first.datacenter;
        let effect =
            if is_replaced { "go to its local instances instead of" } else { "cannot reach" };
        self.warn(format!(
            "calls to {name:?} {effect} datacenter {datacenter:?}: peer the clusters and use Peer \
             in the service-resolver"
        ));
        let own =
            Tenancy { partition: chain.partition.clone(), namespace: chain.namespace.clone() };
        is_replaced.then(|| self.local_cluster(options.identity.as_ref(), (&own, name), None, None))
    }

    fn is_in_other_datacenter(&self, target: &ChainTarget) -> bool {
        target.peer.is_local() && target.datacenter != self.plan.datacenter
    }

    fn is_in_partition(&self, target: &ChainTarget) -> bool {
        target.peer.is_local()
            && target.datacenter == self.plan.datacenter
            && target.partition == self.plan.tenancy.partition
    }

    fn target_cluster(&mut self, target: &ChainTarget, options: &ChainOptions) -> NamedCluster {
        let ChainTarget { service, service_subset, peer, .. } = target;
        let tenancy = tenancy(target);
        let unavailable = |error| {
            let name = if target.name.is_empty() { &target.id } else { &target.name };
            NamedCluster::unavailable(name.to_string(), &target.id, error)
        };
        if self.is_in_other_datacenter(target) {
            return unavailable(UpstreamError::OtherDatacenter);
        }
        if options.is_local_only && !self.is_in_partition(target) {
            return unavailable(UpstreamError::NotLocal);
        }
        let identity = options.identity.as_ref();
        if peer.is_local() {
            let subset =
                (!service_subset.is_empty()).then_some((&**service_subset, &target.subset));
            let mut named =
                self.local_cluster(identity, (&tenancy, service), subset, Some(&target.sni));
            named.cluster.preferred_locality = self.preferred_locality(target);
            return named;
        }
        let Some(identity) = identity else { return unavailable(UpstreamError::NotLocal) };
        let gateway_mode = &target.mesh_gateway.mode;
        self.peer_cluster(
            identity,
            &Import { tenancy: &tenancy, name: service, peer, gateway_mode },
        )
    }
}

fn tenancy(target: &ChainTarget) -> Tenancy {
    Tenancy { partition: target.partition.clone(), namespace: target.namespace.clone() }
}

/// Returns a route for all requests to the splitter or resolver node `key`.
fn route_to(chain: &Chain, key: &Str, resolved: &BTreeMap<&Str, Resolved>) -> Option<Route> {
    let (route, load_balancer) = match chain.nodes.get(key)? {
        ChainNode::Resolver { load_balancer, .. } => {
            let Resolved { cluster, timeout } = resolved.get(key)?;
            (Route { timeout: *timeout, ..Route::to_cluster(cluster.clone()) }, load_balancer)
        }
        ChainNode::Splitter { splits, load_balancer, .. } => {
            (split_route(splits, resolved)?, load_balancer)
        }
        ChainNode::Router { .. } => return None,
    };
    let hash_policies = load_balancer.iter().flat_map(|it| it.hash_policies.clone()).collect();
    Some(Route { hash_policies, ..route })
}

fn split_route(splits: &[ChainSplit], resolved: &BTreeMap<&Str, Resolved>) -> Option<Route> {
    // A split without weight keeps its cluster, which is then ready when its weight is raised.
    let used = splits.iter().filter(|split| split.weight.hundredths() > 0);
    let used: Vec<(&ChainSplit, &Resolved)> =
        used.filter_map(|split| Some((split, resolved.get(&split.next_node)?))).collect();
    if used.is_empty() {
        return None;
    }
    let timeout = longest_timeout(used.iter().map(|(_, to)| to.timeout));
    let clusters = used.into_iter().map(|(split, to)| WeightedCluster {
        cluster: to.cluster.clone(),
        weight: split.weight.hundredths(),
        request_headers: split.definition.request_headers.clone().unwrap_or_default(),
        response_headers: split.definition.response_headers.clone().unwrap_or_default(),
    });
    Some(Route { clusters: clusters.collect(), timeout, ..Route::default() })
}

/// Returns the longest of the destinations' timeouts, where zero means no timeout. A route has a
/// single timeout, which must not cut short a request that any of its destinations allows.
pub(super) fn longest_timeout(all: impl Iterator<Item = Option<Duration>>) -> Option<Duration> {
    all.max_by_key(|timeout| match *timeout {
        Some(Duration::ZERO) => Duration::MAX,
        timeout => timeout.unwrap_or(DEFAULT_REQUEST_TIMEOUT),
    })?
}

pub(super) fn apply_destination(route: &mut Route, destination: &RouteDestination) {
    route.prefix_rewrite = destination.prefix_rewrite.clone();
    route.timeout = route_timeout(destination.request_timeout.0).or(route.timeout);
    route.idle_timeout = route_timeout(destination.idle_timeout.0);
    route.request_headers = destination.request_headers.clone().unwrap_or_default();
    route.response_headers = destination.response_headers.clone().unwrap_or_default();
    route.num_retries = destination.num_retries;
    route.retry_status_codes = destination.retry_on_status_codes.clone();
    route.retry_on = destination.retry_on.clone();
    for (is_set, condition) in [
        (destination.retry_on_connect_failure, "connect-failure"),
        (!destination.retry_on_status_codes.is_empty(), "retriable-status-codes"),
    ] {
        if is_set && !route.retry_on.iter().any(|listed| &**listed == condition) {
            route.retry_on.push(condition.into());
        }
    }
}

/// Converts a timeout of a config entry, in which zero is unset and a negative value disables it.
pub(super) fn route_timeout(nanoseconds: i64) -> Option<Duration> {
    (nanoseconds != 0).then(|| Duration::from_nanos(u64::try_from(nanoseconds).unwrap_or(0)))
}
