//! The clusters of an API gateway's backends, from their discovery chains.

use std::collections::{BTreeMap, BTreeSet};

use model::{
    NodeService, Protocol,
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
    compiled: BTreeMap<(ServiceId, Usage), Backend>,
}

/// The way in which a route names a backend.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Usage {
    Tcp,
    /// The only backend of an HTTP rule, whose `service-router` applies.
    Only,
    /// One of several backends of an HTTP rule. Envoy matches a request before it chooses among
    /// them, so their routers cannot apply.
    Weighted,
}

pub(super) struct Backend {
    /// The routes of the backend's `service-router`, in order.
    pub(super) routed: Vec<Route>,
    /// The route for all other requests.
    pub(super) default: Route,
    /// The reason that the config entries allow no call to the backend.
    pub(super) problem: Option<String>,
}

impl Backends {
    pub(super) fn new(builder: &Builder<'_>, service: &NodeService) -> Self {
        let mesh_gateway = service.proxy.mesh_gateway.mode.as_str().into();
        let settings = UpstreamOptions { limits: gateway::limits(builder), ..Default::default() };
        let identity = Some(builder.identity());
        Self {
            overrides: Overrides { mesh_gateway, ..Overrides::default() },
            options: ChainOptions { identity, settings, ..ChainOptions::default() },
            compiled: BTreeMap::new(),
        }
    }

    /// Adds a backend's clusters, and returns a route for all connections to them.
    pub(super) fn tcp(&mut self, builder: &mut Builder<'_>, id: &ServiceId) -> Route {
        self.get(builder, id, Usage::Tcp).default.clone()
    }

    /// Adds a backend's clusters, and returns the routes to them. A backend that cannot be called
    /// gets a cluster without endpoints, so that no other takes its share.
    pub(super) fn get(
        &mut self,
        builder: &mut Builder<'_>,
        id: &ServiceId,
        usage: Usage,
    ) -> &Backend {
        let Self { overrides, options, compiled } = self;
        compiled.entry((id.clone(), usage)).or_insert_with(|| {
            let mut problem = None;
            let mut error = UpstreamError::InvalidChain;
            let mut routed = Vec::new();
            if builder.may_read(&id.tenancy, &id.name) {
                match compile(builder, id, overrides, usage) {
                    Ok(chain) => routed = builder.add_routes(&chain, options),
                    Err(reason) => problem = Some(format!("{id} is not served: {reason}")),
                }
            } else {
                error = UpstreamError::FilteredByAcls;
                builder.warn(format!(
                    "{id} is not served: the gateway's token needs service:read on it"
                ));
            }
            if let Some(problem) = &problem {
                builder.warn(problem.clone());
            }
            let default = routed.pop().unwrap_or_else(|| {
                let named =
                    NamedCluster::unavailable(format!("unavailable~{id}"), &id.to_string(), error);
                Route::to_cluster(builder.add_cluster(&named.name, named.cluster))
            });
            for target in routed.iter().chain([&default]).flat_map(|route| &route.clusters) {
                let backend = local_end(&id.tenancy, &id.name);
                builder.count_calls(|it| &mut it.clusters, &target.cluster, backend);
            }
            Backend { routed, default, problem }
        })
    }
}

fn compile(
    builder: &mut Builder<'_>,
    id: &ServiceId,
    overrides: &Overrides,
    usage: Usage,
) -> Result<Chain, String> {
    let mut chain = builder.compile(id, overrides.clone()).map_err(|error| error.to_string())?;
    if usage != Usage::Tcp && chain.protocol != Protocol::Http {
        let protocol = &chain.protocol;
        return Err(format!("its protocol is {protocol}; set http in its service-defaults"));
    }
    let has_router = matches!(chain.nodes.get(&chain.start_node), Some(ChainNode::Router { .. }));
    if has_router && usage == Usage::Weighted {
        builder.warn(format!(
            "a rule with several Services skips the service-router of {id}; give it its own rule"
        ));
        skip_router(&mut chain);
    }
    Ok(chain)
}

/// Starts the chain at its router's default route, which is the last.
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
