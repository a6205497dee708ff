//! The plan in the format of `/v1/agent/connect/plan`, for a built-in proxy of an earlier release
//! that is still running after its agent was upgraded.
//!
//! That proxy is a TCP sidecar, so the projection fails closed. A closed public listener is left
//! out, the proxy itself denies callers whose intention has permissions, and an HTTP upstream leads
//! to the main cluster of its default route. Field names and permissions must not change.

use std::time::Duration;

use model::{PeerName, Scope, ServiceName, Str, Tenancy, acl::Required};
use serde::{Deserialize, Serialize};
use state::{
    Reader,
    query::{KeyListPolicy, LeaderView, Query},
};

use crate::{
    authorize::DefaultPolicy,
    plan::{
        Cluster, Direction, Discovery, DownstreamTls, Forwarding, Health, Plan, UpstreamError,
        UpstreamTls,
    },
    planner::{self, Implementation, PlanError, PlanQuery, Protections, ProxyRef},
    rule::Rule,
    sidecar::{ApplicationAddress, BindAddress, HostPort, Sidecar, UpstreamSpec, plan_accesses},
    trust::Trust,
};

/// Query for a sidecar's plan with its endpoints. Unlike [`PlanQuery`], it also requires
/// `service:read` on each local upstream.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ReleasedPlanQuery(pub PlanQuery);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ReleasedPlan {
    service: ServiceName,
    tenancy: Tenancy,
    inbound: Option<Inbound>,
    upstreams: Vec<Upstream>,
    trust: Trust,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Inbound {
    listen: HostPort,
    application: ApplicationAddress,
    application_timeout: Duration,
    handshake_timeout: Duration,
    rules: Vec<Rule>,
    default: DefaultPolicy,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Upstream {
    /// Its `peer` selects the roots that verify the endpoints.
    #[serde(rename = "Wanted")]
    spec: UpstreamSpec,
    #[serde(rename = "Callees")]
    endpoint_groups: Vec<EndpointGroup>,
    #[serde(rename = "Obstacle", default, skip_serializing_if = "Option::is_none")]
    error: Option<UpstreamError>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct EndpointGroup {
    sni: Str,
    #[serde(rename = "Ids")]
    spiffe_ids: Vec<Str>,
    /// Only the healthy ones. Never empty.
    endpoints: Vec<Endpoint>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Endpoint {
    address: Str,
    port: u16,
    weight: u16,
}

impl ReleasedPlan {
    /// Closes what needs one of `protections`, for the case that a server of 0.6.0 built the plan.
    pub fn enforce(&mut self, protections: &Protections) {
        let reason = "named ports and caller_header need a newer proxy";
        if (protections.lists_ports || protections.has_caller_header)
            && self.inbound.take().is_some()
        {
            self.trust.callers.clear();
            self.warnings.push(format!("the public listener is closed: {reason}"));
        }
        for Upstream { spec, endpoint_groups, error } in &mut self.upstreams {
            if protections.port_upstreams.contains(&spec.listen) && !endpoint_groups.is_empty() {
                endpoint_groups.clear();
                *error = Some(UpstreamError::NoInstance);
                self.warnings.push(format!("upstream {spec} cannot be called: {reason}"));
            }
        }
    }
}

impl Query for ReleasedPlanQuery {
    type Output = Result<ReleasedPlan, PlanError>;

    fn run(&self, reader: &Reader<'_>, server: &dyn LeaderView) -> Self::Output {
        Self(self.0.with_servers_default(server)).read(reader)
    }

    fn required_permissions(&self, _: KeyListPolicy) -> Required {
        match &self.0.proxy {
            ProxyRef::Inline(sidecar) => sidecar.required_permissions(),
            // The service is not known until the registration is read.
            ProxyRef::Registered { .. } | ProxyRef::Local(_) => Required::Nothing,
        }
    }

    fn is_filtered(&self) -> bool {
        true
    }

    fn is_cacheable(&self) -> bool {
        true
    }

    /// Returns 0, because the underlying rows are watched and already count against the budget.
    fn row_count(_: &Self::Output) -> usize {
        0
    }
}

impl ReleasedPlanQuery {
    /// Builds the plan.
    ///
    /// # Errors
    /// Fails like [`planner::plan`], and for a gateway.
    pub fn read(&self, reader: &Reader<'_>) -> Result<ReleasedPlan, PlanError> {
        let sidecar = self.sidecar(reader)?;
        let missing = plan_accesses(&sidecar.tenancy, &sidecar.service, sidecar.upstreams.iter())
            .find(|access| reader.missing_permission(&access.required_permission()).is_some());
        if let Some(access) = missing {
            return Err(PlanError::Denied(access));
        }
        let query = PlanQuery {
            implementation: Implementation::BuiltIn,
            supports_named_ports: false,
            ..self.0.clone()
        };
        Ok(project(reader, &planner::plan(reader, &query)?, sidecar))
    }

    fn sidecar(&self, reader: &Reader<'_>) -> Result<Sidecar, PlanError> {
        let (found, node, id) = match &self.0.proxy {
            ProxyRef::Inline(sidecar) => return Ok(sidecar.clone()),
            ProxyRef::Local(local) => {
                let found = Sidecar::from_registration(&local.node, &local.service);
                (found, &local.node.node, &local.service.id)
            }
            ProxyRef::Registered { tenancy, node, id } => {
                let scope = Scope::local(&tenancy.partition);
                let rows = reader.node_with_service(&scope, node, &tenancy.namespace, id);
                (rows.and_then(|(node, row)| Sidecar::from_registration(&node, &row)), node, id)
            }
        };
        found.ok_or_else(|| PlanError::ProxyNotRegistered {
            node: node.clone().into(),
            id: id.clone(),
        })
    }
}

fn project(reader: &Reader<'_>, plan: &Plan, sidecar: Sidecar) -> ReleasedPlan {
    let mut trust = plan.trust.clone();
    let mut warnings = plan.warnings.clone();
    trust.callers.clear();

    // The format of earlier releases has a single inbound listener. Fill it from the filter chain
    // that has mutual TLS.
    let inbound = plan.listeners.iter().filter(|one| one.direction == Direction::Inbound);
    let public = inbound.flat_map(|listener| &listener.filter_chains).find_map(|chain| {
        let Some(DownstreamTls::Mutual { peers, .. }) = &chain.tls else { return None };
        // Those proxies cannot check a limited peer's server name, and so must refuse it.
        let mut peers = peers.clone();
        peers.retain(|peer| chain.required_names.iter().all(|it| !it.peers.contains(peer)));
        Some((peers, chain.authorization.as_ref()?, &chain.forwarding))
    });
    let inbound = match public.zip(sidecar.listen) {
        Some(((_, _, Forwarding::Closed { reason }), _)) => {
            warnings.push(format!("the public listener is closed: {reason}"));
            None
        }
        Some(((_, authorization, _), _)) if !authorization.jwt_providers.is_empty() => {
            warnings.push("the public listener is closed: JWTs need a newer proxy".to_owned());
            None
        }
        Some(((peers, authorization, _), listen)) => {
            trust.callers = peers;
            Some(Inbound {
                listen,
                application: sidecar.application,
                application_timeout: sidecar.application_timeout,
                handshake_timeout: sidecar.handshake_timeout,
                rules: authorization.rules.clone(),
                default: authorization.default,
            })
        }
        None => None,
    };
    let (specs, on_sockets): (Vec<_>, Vec<_>) =
        sidecar.upstreams.into_iter().partition(|spec| matches!(spec.listen, BindAddress::Tcp(_)));
    let omitted = |spec| format!("upstream {spec} is omitted: a Unix socket needs a newer proxy");
    warnings.extend(on_sockets.iter().map(omitted));

    // Resolve each upstream's endpoints here, because the format of earlier releases includes them
    // in the plan.
    let upstream = |spec: UpstreamSpec| match resolve(reader, plan, &spec) {
        Ok((peer, group)) => Upstream {
            spec: UpstreamSpec { peer, ..spec },
            endpoint_groups: vec![group],
            error: None,
        },
        Err(error) => {
            if let Some(Forwarding::Closed { reason }) = forwarding(plan, &spec) {
                warnings.push(format!("upstream {spec} cannot be called: {reason}"));
            } else if released_error(error) != error {
                warnings.push(format!("upstream {spec} cannot be called: {error}"));
            }
            Upstream { spec, endpoint_groups: Vec::new(), error: Some(released_error(error)) }
        }
    };
    let upstreams = specs.into_iter().map(upstream).collect();
    let service = sidecar.service;
    let tenancy = sidecar.tenancy;
    ReleasedPlan { service, tenancy, inbound, upstreams, trust, warnings }
}

/// Returns the endpoints that an upstream's connections go to now, and the peer that they are in.
fn resolve(
    reader: &Reader<'_>,
    plan: &Plan,
    spec: &UpstreamSpec,
) -> Result<(PeerName, EndpointGroup), UpstreamError> {
    let cluster = main_cluster(plan, spec).ok_or(UpstreamError::NoInstance)?;
    let Discovery::Failover(members) = &cluster.discovery else {
        return healthy_endpoints(reader, cluster);
    };
    let mut first_error = None;
    for member in members.iter().filter_map(|name| plan.clusters.get(name)) {
        match healthy_endpoints(reader, member) {
            Ok(found) => return Ok(found),
            Err(error) => first_error = first_error.or(Some(error)),
        }
    }
    Err(first_error.unwrap_or(UpstreamError::NoInstance))
}

fn forwarding<'p>(plan: &'p Plan, spec: &UpstreamSpec) -> Option<&'p Forwarding> {
    let mut outbound = plan.listeners.iter().filter(|one| one.direction == Direction::Outbound);
    let listener = outbound.find(|listener| listener.address == spec.listen)?;
    Some(&listener.filter_chains.first()?.forwarding)
}

fn main_cluster<'p>(plan: &'p Plan, spec: &UpstreamSpec) -> Option<&'p Cluster> {
    let name = match forwarding(plan, spec)? {
        Forwarding::Tcp { cluster, .. } => cluster,
        Forwarding::Http(http) => {
            let default_route = http.virtual_hosts.first()?.routes.last()?;
            &default_route.clusters.iter().max_by_key(|split| split.weight)?.cluster
        }
        Forwarding::Closed { .. } => return None,
    };
    plan.clusters.get(name)
}

fn healthy_endpoints(
    reader: &Reader<'_>,
    cluster: &Cluster,
) -> Result<(PeerName, EndpointGroup), UpstreamError> {
    let found = match &cluster.discovery {
        Discovery::Query(query) => query.read(reader),
        Discovery::Static(endpoints) => endpoints.clone(),
        _ => return Err(UpstreamError::NoInstance),
    };
    let healthy = found.endpoints.iter().filter(|one| one.health == Health::Healthy);
    let endpoints: Vec<Endpoint> = healthy
        .map(|one| Endpoint { address: one.address.clone(), port: one.port, weight: one.weight })
        .collect();
    match &cluster.tls {
        Some(UpstreamTls::Mutual { peer, sni, spiffe_ids, .. }) if !endpoints.is_empty() => {
            let sni = sni.clone();
            let spiffe_ids = spiffe_ids.clone();
            Ok((peer.clone(), EndpointGroup { sni, spiffe_ids, endpoints }))
        }
        _ => Err(found.error.unwrap_or(UpstreamError::NoInstance)),
    }
}

/// Replaces an error that the earlier proxy cannot decode, which would make it keep its old plan.
const fn released_error(error: UpstreamError) -> UpstreamError {
    match error {
        UpstreamError::UnknownPeer
        | UpstreamError::MissingTrustBundle
        | UpstreamError::TrustDomainConflict
        | UpstreamError::Unhealthy => error,
        _ => UpstreamError::NoInstance,
    }
}
