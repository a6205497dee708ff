//! Builds plans from the state store.
//!
//! ```text
//! ProxyRef ─► registration ─► central configuration ─► Builder ─► Plan
//!                                                         ▲
//!                            sidecar or gateway planner ──┘
//! ```
//!
//! Each kind of proxy has a planner that adds listeners to a `Builder`. The builder compiles
//! discovery chains into clusters, and collects the trust bundles that they need.
//!
//! All reads go through the reader, so a plan can be watched like any other result. No planner
//! reads a health check: instances are named by an [`EndpointsQuery`](crate::plan::EndpointsQuery).

mod names;
mod opaque;
mod proxy_ref;

mod endpoints;
mod keepalive;

mod builder;
mod chain;
mod clusters;
mod locality;
mod named_ports;
mod peer_limits;

mod exposed;
mod public_listener;
mod upstreams;

mod protections;
mod transparent;

mod api_gateway;
mod export_ports;
mod gateway;
mod ingress_gateway;
mod mesh_gateway;
mod terminating_gateway;
mod tunnels;

mod caller_header;
mod extensions;
mod ipv6;
mod jwt;

use model::{
    ServiceKind, Str, acl::Required, catalog::Locality, intention::Service,
    mesh::central_config::merge_central_config,
};
use serde::{Deserialize, Serialize};
use state::{
    GatewayId, Reader, Store,
    query::{KeyListPolicy, LeaderView, Query},
};

pub use api_gateway::invalid_matches;
use builder::Builder;
pub use protections::Protections;
pub use proxy_ref::{LocalProxy, ProxyRef};

use crate::{
    authorize::DefaultPolicy,
    plan::{Plan, ProxyKind},
    sidecar::ServiceAccess,
};

/// Query for a proxy's plan.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PlanQuery {
    pub proxy: ProxyRef,
    /// The agent's datacenter, which the store does not record.
    pub datacenter: Str,
    /// Policy for connections that match no intention, from the agent's configuration.
    pub default: DefaultPolicy,
    /// The agent's `enable_central_service_config`. If `false`, the registration is used as it is.
    pub merges_central_config: bool,
    pub implementation: Implementation,
    /// `true` if the querying agent applies [`Plan::extensions`]. An older agent, which would
    /// ignore them, omits this field.
    #[serde(default)]
    pub applies_extensions: bool,
    /// `true` if the querying agent and its proxy both apply named ports and `caller_header`.
    /// Otherwise the listeners that need them are closed, and 0.6.0 can decode the plan.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub supports_named_ports: bool,
    /// Version of the proxy's Envoy, such as `1.36.2`, if it is known.
    #[serde(default)]
    pub envoy_version: Option<Str>,
}

/// The program that runs a plan.
///
/// The built-in proxy has its own default timeouts. It also calls an upstream's local instances if
/// the upstream's discovery chain is invalid or leads only to other datacenters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Implementation {
    Envoy,
    BuiltIn,
}

impl PlanQuery {
    /// Creates a query for Envoy that merges central configuration into the registration.
    pub const fn new(proxy: ProxyRef, datacenter: Str, default: DefaultPolicy) -> Self {
        Self {
            proxy,
            datacenter,
            default,
            merges_central_config: true,
            implementation: Implementation::Envoy,
            applies_extensions: true,
            supports_named_ports: true,
            envoy_version: None,
        }
    }

    /// Applies the default intention of the server that runs the query, so that it also holds for
    /// an agent that has yet to learn it.
    pub(crate) fn with_servers_default(&self, server: &dyn LeaderView) -> Self {
        let default = self.default.with_servers_default(server.denies_calls_by_default());
        Self { default, ..self.clone() }
    }
}

/// Reason that a proxy's plan cannot be built yet. The relevant rows are still watched, so a
/// blocking query wakes up when they change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum PlanError {
    /// No service has this ID, or it is not a proxy.
    #[error("proxy {id:?} is not registered on node {node:?}")]
    ProxyNotRegistered { node: Str, id: Str },
    #[error("the servers do not support proxies of kind {0:?}; upgrade them")]
    UnsupportedKind(Str),
    #[error("the cluster has no certificate authority yet")]
    CaNotInitialized,
    /// The token lacks this permission. The error crosses the network, so it must not hold the
    /// proxy's configuration.
    #[error("Permission denied")]
    Denied(ServiceAccess),
}

impl Query for PlanQuery {
    type Output = Result<Plan, PlanError>;

    const SHARES_FILTERED_RESULTS: bool = true;

    fn run(&self, reader: &Reader<'_>, server: &dyn LeaderView) -> Self::Output {
        // The server marks a mesh gateway as verified when it serves this query. Read the mark only
        // to watch it, so that the query runs again if the gateway is registered as unverified.
        if let Some(gateway) = self.proxy.mesh_gateway(reader.store()) {
            gateway.is_unverified(reader);
        }
        plan(reader, &self.with_servers_default(server))
    }

    fn configured_gateway(&self, store: &Store) -> Option<GatewayId> {
        self.proxy.mesh_gateway(store)
    }

    /// Requires nothing, because a registered proxy's service is not known until its registration
    /// is read. [`plan`] checks the permission.
    fn required_permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn is_filtered(&self) -> bool {
        true
    }

    fn is_cacheable(&self) -> bool {
        true
    }

    fn row_count(output: &Self::Output) -> usize {
        output.as_ref().map_or(1, |plan| plan.all_listeners().count() + plan.clusters.len())
    }
}

impl Plan {
    /// Returns the permission that the proxy's token needs to read the plan.
    pub fn required_permission(&self) -> Required {
        ServiceAccess::write(&self.tenancy, &self.service).required_permission()
    }
}

/// Builds the plan of a proxy. An upstream that the reader may not read gets a cluster without
/// endpoints. Intentions and CA roots are not filtered, because `service:write` on the proxy's
/// service grants access to them.
///
/// # Errors
///
/// Fails if the proxy is not registered, the cluster has no CA, or the token lacks permission.
pub fn plan(reader: &Reader<'_>, query: &PlanQuery) -> Result<Plan, PlanError> {
    let not_registered = |(node, id)| PlanError::ProxyNotRegistered { node: Str::from(node), id };
    let registered = query.proxy.read(reader).map_err(not_registered)?;
    let LocalProxy { node, service, .. } = &registered;
    let merged = merge_central_config(reader, service)
        .ok_or_else(|| not_registered((node.node.clone(), service.id.clone())))?;
    let merged = if query.merges_central_config { merged } else { service.clone() };
    let mut proxy = LocalProxy { service: merged, ..registered.clone() };
    if matches!(query.proxy, ProxyRef::Inline(_)) {
        // An unregistered sidecar gets all its listeners from command-line flags, so config entries
        // must not add a listener or change its address.
        let merged = &mut proxy.service.proxy;
        merged.expose = Default::default();
        merged.config.retain(|key, _| key != "bind_address" && key != "bind_port");
    }

    // Check the token's permission here instead of before the query runs, because the proxy's
    // service is known only from its registration.
    let own = Service { name: proxy.service_name().clone(), tenancy: proxy.tenancy() };
    let access = ServiceAccess::write(&own.tenancy, &own.name);
    if reader.missing_permission(&access.required_permission()).is_some() {
        return Err(PlanError::Denied(access));
    }
    let is_built_in = query.implementation == Implementation::BuiltIn;
    let (kind, add_listeners): (_, fn(&mut Builder<'_>, &LocalProxy)) = match service.kind {
        ServiceKind::ConnectProxy => (ProxyKind::Sidecar, plan_sidecar),
        ServiceKind::MeshGateway => (ProxyKind::MeshGateway, mesh_gateway::plan),
        ServiceKind::TerminatingGateway => {
            (ProxyKind::TerminatingGateway, terminating_gateway::plan)
        }
        ServiceKind::IngressGateway => (ProxyKind::IngressGateway, ingress_gateway::plan),
        ServiceKind::ApiGateway if is_built_in => {
            (ProxyKind::ApiGateway, api_gateway::plan_for_built_in)
        }
        ServiceKind::ApiGateway => (ProxyKind::ApiGateway, api_gateway::plan),
        _ => return Err(PlanError::UnsupportedKind(service.kind.as_str().into())),
    };
    let mut builder =
        Builder::new(reader, kind, own, &query.datacenter, query.default, is_built_in)
            .ok_or(PlanError::CaNotInitialized)?;
    builder.supports_named_ports = query.supports_named_ports;
    builder.configure(&proxy.service.proxy);
    builder.locality =
        Locality::inherited(service.locality.as_ref(), node.locality.as_ref()).cloned();
    add_listeners(&mut builder, &proxy);
    caller_header::apply(&mut builder, &service.proxy, &proxy.service.proxy);
    jwt::apply(&mut builder);
    peer_limits::require_names(&mut builder);
    ipv6::extend_listeners(&mut builder.plan, &proxy, is_built_in);
    let runtime = extensions::Runtime {
        is_built_in,
        applies_extensions: query.applies_extensions,
        envoy_version: query.envoy_version.as_deref(),
    };
    extensions::add(&mut builder, &service.proxy, &proxy.service.proxy, &runtime);
    Ok(builder.plan)
}

fn plan_sidecar(builder: &mut Builder<'_>, proxy: &LocalProxy) {
    public_listener::add(builder, proxy);
    upstreams::add(builder, &proxy.service.proxy);
    transparent::add(builder, &proxy.service.proxy);
    exposed::add(builder, proxy);
}
