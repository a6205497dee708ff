//! The hops from the source's registration to the upstream of each of its sidecars.

use std::net::IpAddr;

use mesh::{
    plan::Plan,
    planner::{Implementation, PlanError, PlanQuery, ProxyRef},
};
use model::{
    CheckServiceNode,
    agent::ScopedId,
    catalog::SIDECAR_SUFFIX,
    mesh::{
        discovery_chain::{ChainRequest, Overrides, ServiceId},
        proxy_status::ProxyStatus,
    },
};
use state::query::VirtualAddressGet;
use troubleshoot::{
    call::{
        Stopped, Target,
        route::{self, Branch},
        source::{self, SourceFacts},
        upstream::UpstreamFacts,
    },
    proxies::{ProxyReport, ProxyStatusQuery},
    report::Finding,
};

use super::{
    branch::{self, Origin},
    dns,
    tracer::Tracer,
};

/// The destination's discovery chain and virtual IP, as far as the token may read them.
#[derive(Default)]
struct Routing {
    known: Vec<Target>,
    chain_error: Option<String>,
    virtual_ip: Option<IpAddr>,
}

pub(super) async fn trace(tracer: &mut Tracer<'_>) -> Result<(), Stopped> {
    let request = tracer.request;
    let sidecars = sidecars(tracer).await?;
    if sidecars.is_empty() {
        return trace_without_plan(tracer).await;
    }
    let (tenancy, name) = (request.source.tenancy.clone(), request.source.name.clone());
    let reports = tracer.try_read(&ProxyStatusQuery { tenancy, service: Some(name) }).await;
    let reports = reports.unwrap_or_default();
    let routing = routing(tracer).await;
    let mut traced: Vec<Branch> = Vec::new();
    for sidecar in &sidecars {
        let status = check_status(tracer, sidecar, &reports)?;
        let Some(plan) = plan(tracer, sidecar, status.as_ref()).await? else {
            return trace_without_plan(tracer).await;
        };
        let (destination, known) = (&request.destination, &routing.known[..]);
        let virtual_ip = routing.virtual_ip;
        let facts = UpstreamFacts { sidecar, plan: &plan, destination, known, virtual_ip };
        let Some(found) = facts.find() else {
            // A misspelled peer would otherwise be reported as a missing upstream.
            tracer.check_peering(destination).await?;
            let nearby = tracer.nearby(destination).await?;
            return tracer.conclude(destination, facts.missing(&nearby)).await;
        };
        tracer.trail.extend(status.as_ref().and_then(|status| found.rejection(status)))?;
        tracer.trail.push(found.finding)?;
        tracer.trail.extend(route::describe(destination, &found.branches))?;
        let origin = Origin {
            node: &sidecar.node.node,
            plan: &plan,
            hidden_upstreams: status.as_ref().map_or(&[][..], |it| &it.hidden_upstreams[..]),
            chain_error: routing.chain_error.as_deref(),
        };
        if found.listener.is_none() {
            dns::check_token(tracer, None).await?;
        }
        for branch in found.branches {
            branch::check_token(tracer, &origin, &branch)?;
            if !traced.iter().any(|other| other.members == branch.members) {
                Box::pin(branch::trace(tracer, &origin, &branch)).await?;
                traced.push(branch);
            }
        }
    }
    Ok(())
}

/// Checks the hops that need no plan, as if the destination had no discovery chain.
async fn trace_without_plan(tracer: &mut Tracer<'_>) -> Result<(), Stopped> {
    let destination = &tracer.request.destination;
    tracer.check_peering(destination).await?;
    tracer.check_destination(destination).await
}

async fn sidecars(tracer: &mut Tracer<'_>) -> Result<Vec<CheckServiceNode>, Stopped> {
    let request = tracer.request;
    let source = request.source_target();
    if !tracer.may_read(&source) {
        let (subject, permission) = (format!("source {source}"), "service:read on it");
        let finding = Finding::needs("source.hidden", &subject, permission);
        tracer.trail.push(finding.detail("ACLs may hide it from the token of this command."))?;
        return Ok(Vec::new());
    }
    let instances = tracer.instances(&source, false).await?;
    let proxies = tracer.instances(&source, true).await?;
    let mut sidecar = source.clone();
    sidecar.service.name = format!("{}{SIDECAR_SUFFIX}", source.service.name).into();
    // Results never tell an anonymous caller that they were filtered.
    let may_be_filtered = tracer.was_filtered
        || ((proxies.is_empty() || tracer.caller.token().is_none())
            && !(tracer.may_read(&sidecar) && tracer.may_read_nodes(&source)));
    let local_names = match instances.is_empty() {
        true => tracer.nearby(&source).await?.local_names,
        false => Vec::new(),
    };
    let facts = SourceFacts { instances, proxies, may_be_filtered, local_names };
    let (findings, sidecars) = source::check(request, tracer.own_node(), facts);
    tracer.trail.extend(findings)?;
    Ok(sidecars)
}

async fn routing(tracer: &mut Tracer<'_>) -> Routing {
    let destination = &tracer.request.destination;
    let (tenancy, name) = (&destination.service.tenancy, &destination.service.name);
    let mut routing = Routing { known: vec![destination.clone()], ..Routing::default() };
    let (scope, namespace) = (destination.scope(), tenancy.namespace.clone());
    let address = VirtualAddressGet { scope, namespace, service: name.clone() };
    let address = tracer.try_read(&address).await.ok().flatten();
    routing.virtual_ip = address.map(|row| IpAddr::from(row.address()));
    if !destination.is_local() {
        return routing;
    }
    let chain = ChainRequest {
        service: ServiceId { tenancy: tenancy.clone(), name: name.clone() },
        datacenter: tracer.agent.startup_config().node.datacenter.as_str().into(),
        overrides: Overrides::default(),
    };
    // The plan reports a chain that the token may not read.
    match tracer.try_read(&chain).await {
        Ok(Ok(chain)) => routing.known.extend(chain.targets.values().map(Target::of_chain)),
        Ok(Err(error)) => routing.chain_error = Some(error.to_string()),
        Err(_) => {}
    }
    routing
}

/// Adds the findings of a sidecar's status, and returns the status if it is known.
fn check_status(
    tracer: &mut Tracer<'_>,
    sidecar: &CheckServiceNode,
    reports: &[ProxyReport],
) -> Result<Option<ProxyStatus>, Stopped> {
    let (agent, node, id) = (tracer.agent, &sidecar.node.node, sidecar.service.effective_id());
    let Some(report) = reports.iter().find(|it| it.node == *node && it.id == *id) else {
        let summary = format!("the status of sidecar {id} on node {node} could not be read");
        tracer.trail.push(Finding::unknown("proxy.unreported", summary))?;
        return Ok(None);
    };
    let (own, now) = (agent.local().node(), agent.cluster().now());
    let is_local = own.node == *node
        && own.partition == sidecar.node.partition
        && agent.local().service(&report.namespace, id).is_some();
    let mut report = report.clone();
    if is_local {
        let status = agent.proxy_configs().status(&ScopedId::new(&report.namespace, id));
        report = report.with_local_status(status, now);
    }
    tracer.trail.extend(source::outbound(report.findings(now), agent.cluster().acls_enabled()))?;
    Ok(report.current().cloned())
}

/// Returns the sidecar's plan, or `None` after a finding that gives the reason.
async fn plan(
    tracer: &mut Tracer<'_>,
    sidecar: &CheckServiceNode,
    status: Option<&ProxyStatus>,
) -> Result<Option<Plan>, Stopped> {
    let source = tracer.request.source_target();
    let proxy = ProxyRef::Registered {
        tenancy: source.service.tenancy.clone(),
        node: sidecar.node.node.clone(),
        id: sidecar.service.effective_id().clone(),
    };
    let implementation = match status.is_some_and(ProxyStatus::is_built_in) {
        true => Implementation::BuiltIn,
        false => Implementation::Envoy,
    };
    let query = PlanQuery { implementation, ..tracer.agent.proxy_configs().plan_query(proxy) };
    let finding = match tracer.read(&query).await? {
        Ok(plan) => return Ok(Some(plan)),
        Err(PlanError::Denied(_)) => Finding::needs(
            "upstream.hidden",
            &format!("the path from {source}"),
            &format!("service:write on {}", source.service.name),
        )
        .detail("Its upstream, routing, reachability and certificates are not checked."),
        Err(error @ PlanError::CaNotInitialized) => {
            Finding::broken("certificate.no-ca", error.to_string())
                .detail("Set connect.enabled on the servers.")
        }
        Err(error) => Finding::unknown("upstream.unplanned", error.to_string()),
    };
    tracer.trail.push(finding).map(|()| None)
}
