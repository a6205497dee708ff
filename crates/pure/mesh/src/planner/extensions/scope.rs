//! Selects the listeners, filter chains and clusters of a plan that an action of an Envoy extension
//! applies to.

use std::collections::BTreeSet;

use model::{
    Str,
    envoy_extension::{Action, Change, PatchedResource, Traffic},
};

use crate::{
    plan::{ChainMatch, Direction, Discovery, FilterChain, Forwarding, Listener, Plan, ProxyKind},
    planner::{builder::Builder, gateway, names},
};

pub(super) struct Scope {
    pub(super) traffic: Traffic,
    /// The statistics prefixes that identify the chains of the selected upstreams. If empty, all
    /// chains are selected.
    upstreams: Vec<Str>,
}

impl Scope {
    pub(super) const fn all(traffic: Traffic) -> Self {
        Self { traffic, upstreams: Vec::new() }
    }

    pub(super) fn of(builder: &Builder<'_>, action: &Action) -> Self {
        let mut upstreams = Vec::new();
        for (at, name) in &action.upstreams {
            // An extension for a service also covers the upstreams that name one of its ports.
            let ports = builder.plan.clusters.values().filter_map(|it| it.port.as_ref());
            let all = ports.map(|port| names::with_port(name, port)).chain([name.to_string()]);
            upstreams.extend(all.map(|it| gateway::stat_prefix(builder, "upstream.", at, &it)));
        }
        Self { traffic: action.traffic, upstreams }
    }

    /// Returns `true` if the listener is in scope. A gateway's listeners count as both inbound and
    /// outbound. Exposed paths count as neither, because they bypass authorization by design.
    pub(super) fn has_listener(&self, kind: ProxyKind, listener: &Listener) -> bool {
        match self.traffic {
            _ if kind != ProxyKind::Sidecar => true,
            Traffic::Inbound => listener.filter_chains.iter().any(|it| it.authorization.is_some()),
            Traffic::Outbound => listener.direction == Direction::Outbound,
        }
    }

    /// Returns `true` if the filter chain is in scope. A chain that is already closed never is.
    pub(super) fn has_chain(&self, chain: &FilterChain) -> bool {
        !chain.is_closed()
            && (self.upstreams.is_empty() || self.upstreams.contains(&chain.stat_prefix))
    }

    /// Returns the names of the resources that `change` applies to.
    pub(super) fn resources(&self, plan: &Plan, change: &Change) -> BTreeSet<Str> {
        let resource = match change {
            Change::Patch { resource, .. } => *resource,
            Change::Filter(_) | Change::AccessLog(_) => PatchedResource::Listener,
        };
        let mut names = BTreeSet::new();
        for listener in plan.listeners.iter().filter(|it| self.has_listener(plan.kind, it)) {
            for chain in listener.filter_chains.iter().filter(|it| self.has_chain(it)) {
                match (resource, &chain.forwarding) {
                    // A patch for selected upstreams skips the listener of a transparent proxy,
                    // because all upstreams share that listener.
                    (PatchedResource::Listener, _)
                        if self.upstreams.is_empty() || chain.matching == ChainMatch::Any =>
                    {
                        names.insert(listener.name.clone());
                    }
                    (PatchedResource::Route, Forwarding::Http(http)) => {
                        names.insert(http.route_name.clone());
                    }
                    (PatchedResource::Cluster | PatchedResource::Endpoints, forwarding) => {
                        names.extend(clusters(plan, forwarding));
                    }
                    _ => {}
                }
            }
        }
        names
    }
}

/// Returns the clusters that a chain's calls can reach. A failover cluster has no settings of its
/// own, so its members are returned instead.
fn clusters(plan: &Plan, forwarding: &Forwarding) -> Vec<Str> {
    let members = |name: &Str| match plan.clusters.get(name).map(|cluster| &cluster.discovery) {
        Some(Discovery::Failover(members)) => members.clone(),
        _ => vec![name.clone()],
    };
    match forwarding {
        Forwarding::Tcp { cluster, .. } => members(cluster),
        Forwarding::Http(http) => {
            let routes = http.virtual_hosts.iter().flat_map(|host| &host.routes);
            routes.flat_map(|route| &route.clusters).flat_map(|it| members(&it.cluster)).collect()
        }
        Forwarding::Closed { .. } => Vec::new(),
    }
}
