//! The clusters of an API gateway's backends, from their discovery chains.

use std::collections::{BTreeMap, BTreeSet};

use model::{
    NodeService,
    mesh::discovery_chain::{Chain, ChainNode, Overrides, ServiceId},
};

use crate::{
    plan::{Route, UpstreamError, local_end},
    planner::{
        builder::Builder,
        chain::ChainOptions,
        clusters::{NamedCluster, UpstreamOptions},
        gateway,
    },
};

/// Compiles each backend's chain once, however many rules name it.
pub(super) struct Backends {
    overrides: Overrides,
    options: ChainOptions,
    routes: BTreeMap<ServiceId, Route>,
}

impl Backends {
    pub(super) fn new(builder: &Builder<'_>, service: &NodeService) -> Self {
        let mesh_gateway = service.proxy.mesh_gateway.mode.as_str().into();
        let settings = UpstreamOptions { limits: gateway::limits(builder), ..Default::default() };
        let identity = Some(builder.identity());
        Self {
            overrides: Overrides { mesh_gateway, ..Overrides::default() },
            options: ChainOptions { identity, settings, ..ChainOptions::default() },
            routes: BTreeMap::new(),
        }
    }

    /// Adds a backend's clusters, and returns a route for all requests to them. A backend that
    /// cannot be called gets a cluster without endpoints, so that no other takes its share.
    pub(super) fn route_to(&mut self, builder: &mut Builder<'_>, id: &ServiceId) -> Route {
        if let Some(route) = self.routes.get(id) {
            return route.clone();
        }
        let route = self.compile(builder, id).unwrap_or_else(|error| {
            let named =
                NamedCluster::unavailable(format!("unavailable~{id}"), &id.to_string(), error);
            Route::to_cluster(builder.add_cluster(&named.name, named.cluster))
        });
        for target in &route.clusters {
            let backend = local_end(&id.tenancy, &id.name);
            builder.count_calls(|it| &mut it.clusters, &target.cluster, backend);
        }
        self.routes.insert(id.clone(), route.clone());
        route
    }

    fn compile(&self, builder: &mut Builder<'_>, id: &ServiceId) -> Result<Route, UpstreamError> {
        if !builder.may_read(&id.tenancy, &id.name) {
            builder
                .warn(format!("{id} is not served: the gateway's token needs service:read on it"));
            return Err(UpstreamError::FilteredByAcls);
        }
        let mut chain = builder.compile(id, self.overrides.clone()).map_err(|error| {
            builder.warn(format!("{id} is not served: {error}"));
            UpstreamError::InvalidChain
        })?;
        skip_router(&mut chain);
        builder.add_routes(&chain, &self.options).pop().ok_or(UpstreamError::InvalidChain)
    }
}

/// Starts the chain at its router's default route, which is the last. As in Consul, the gateway's
/// rules take the place of the backend's `service-router`.
fn skip_router(chain: &mut Chain) {
    let Some(ChainNode::Router { routes, .. }) = chain.nodes.get(&chain.start_node) else { return };
    let Some(start) = routes.last().map(|route| route.next_node.clone()) else { return };
    let mut reachable = BTreeSet::from([start.clone()]);
    if let Some(ChainNode::Splitter { splits, .. }) = chain.nodes.get(&start) {
        reachable.extend(splits.iter().map(|split| split.next_node.clone()));
    }
    chain.nodes.retain(|key, _| reachable.contains(key));
    chain.start_node = start;
}
