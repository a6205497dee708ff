//! The hops from the source's registration to the upstream of each of its sidecars.

use std::{collections::BTreeSet, net::IpAddr, sync::Arc};

use futures_util::future::join_all;
use mesh::{
    HostPort,
    plan::{Plan, ProxyKind},
    planner::{Implementation, PlanError, PlanQuery, ProxyRef},
};
use model::{
    CheckServiceNode, ServiceKind, Str, Tenancy,
    acl::{Access, Names, Permission, Required, Resource},
    agent::ScopedId,
    catalog::SIDECAR_SUFFIX,
    mesh::{
        discovery_chain::{ChainRequest, Overrides, ServiceId},
        proxy_status::{ConfigState, ProxyStatus},
    },
};
use proxy_config::ProxyRegistry;
use state::query::VirtualAddressGet;
use troubleshoot::{
    call::{
        Stopped, Target,
        gateway::{self, GatewayFacts},
        route::{self, Branch},
        sidecar::{self, Liveness, SidecarFacts},
        source::{self, Next, SourceFacts},
        upstream::{UpstreamFacts, declared_ports},
    },
    proxies::{ProxyReport, ProxyStatusQuery, local_findings},
    report::{Code, Finding},
};

use super::{
    FOREIGN_TOKEN,
    branch::{self, Origin},
    dns, evidence, listener, probe,
    tracer::Tracer,
};

/// The destination's discovery chain and virtual IP, as far as the token may read them.
#[derive(Default)]
struct Routing {
    /// Empty for an imported destination.
    targets: Vec<Target>,
    chain_error: Option<String>,
    virtual_ip: Option<IpAddr>,
}

/// One of the source's sidecars.
struct Running<'r> {
    row: &'r CheckServiceNode,
    proxy: ProxyRef,
    /// `None` if it is unknown.
    status: Option<ProxyStatus>,
    findings: Vec<Finding>,
}

pub(super) async fn trace(tracer: &mut Tracer<'_>) -> Result<(), Stopped> {
    let request = tracer.request;
    let vantage = tracer.vantage();
    let next = check_source(tracer).await?;
    let tenancy = request.source.tenancy.clone();
    let name = request.source.name.clone();
    let query = ProxyStatusQuery { tenancy, service: Some(name) };
    let routing = routing(tracer).await;
    let rows = match next {
        Next::Sidecars(rows) => rows,
        Next::Destination { follows_chain } => {
            check_other_proxies(tracer, &query).await?;
            let targets = if follows_chain { &routing.targets[..] } else { &[] };
            return trace_without_plan(tracer, targets).await;
        }
        Next::Stop => return Ok(()),
    };
    tracer.path.proxies.clone_from(&rows);
    let mut probes = Vec::new();
    if tracer.may_dial {
        for row in &rows {
            let address = probe_address(tracer, row).await;
            probes.push(Box::pin(probe::liveness(address, gateway::is_caller(row))));
        }
    }
    let mut responses = join_all(probes).await;
    responses.resize_with(rows.len(), || Liveness::Unproven(FOREIGN_TOKEN.to_owned()));
    let reports = tracer.try_read(&query).await.unwrap_or_default();
    let mut traced = Vec::new();
    let mut agentless = Vec::new();
    for (row, liveness) in rows.iter().zip(responses) {
        let sidecar = running(tracer, row, &reports, &liveness);
        if reports.iter().any(|it| it.agentless && it.node == row.node.node) {
            agentless.push(&*row.node);
        }
        Box::pin(trace_sidecar(tracer, &sidecar, &routing, &mut traced)).await?;
    }
    tracer.trail.extend(vantage.untested(request, rows.iter().map(|row| &*row.node), &agentless))
}

/// Returns the address at which the agent can test whether a proxy responds.
async fn probe_address(tracer: &mut Tracer<'_>, row: &CheckServiceNode) -> Option<HostPort> {
    if !tracer.probes_source && !tracer.vantage().shares_machine(&row.node) {
        return None;
    }
    if !gateway::is_caller(row) {
        return sidecar::public_address(row, tracer.vantage());
    }
    let query = tracer.agent.proxy_configs().plan_query(ProxyRef::Registered {
        tenancy: tracer.request.source.tenancy.clone(),
        node: row.node.node.clone(),
        id: row.service.effective_id().clone(),
    });
    let plan = tracer.try_read(&query).await.ok()?.ok()?;
    gateway::probe_address(row, &plan, tracer.vantage())
}

/// Returns `true` if the token may read every certificate and backend of an API gateway.
fn sees_all_routes(tracer: &Tracer<'_>) -> bool {
    let partition = &tracer.request.source.tenancy.partition;
    let mesh = Permission::unnamed(Resource::Mesh, Access::Read, &Tenancy::of_partition(partition));
    let services = Required::Permission(Permission {
        resource: Resource::Service,
        access: Access::Read,
        names: Names::Every,
        tenancy: tracer.request.destination.service.tenancy.clone(),
    });
    tracer.agent.cluster().require(tracer.caller, &Required::All(vec![mesh, services])).is_ok()
}

/// Follows the branches of one sidecar, apart from those that another has `traced`.
async fn trace_sidecar(
    tracer: &mut Tracer<'_>,
    sidecar: &Running<'_>,
    routing: &Routing,
    traced: &mut Vec<Branch>,
) -> Result<(), Stopped> {
    let destination = &tracer.request.destination;
    let status = sidecar.status.as_ref();
    let mut findings = sidecar.findings.clone();
    // A proxy that runs and has never connected does not follow its registration.
    let plan = if status.is_some_and(|status| status.state == ConfigState::NeverConnected) {
        None
    } else {
        plan(tracer, sidecar, &mut findings).await?
    };
    let Some(plan) = plan else {
        tracer.trail.extend(findings)?;
        return trace_without_plan(tracer, &routing.targets).await;
    };
    let known = [std::slice::from_ref(destination), &routing.targets].concat();
    let row = sidecar.row;
    let virtual_ip = routing.virtual_ip;
    let port = tracer.request.port.as_deref();
    let facts =
        UpstreamFacts { sidecar: row, plan: &plan, destination, port, known: &known, virtual_ip };
    let is_gateway = plan.kind != ProxyKind::Sidecar;
    let routes = GatewayFacts { plan: &plan, destination, known: &known };
    // The routes of a gateway name no port.
    let found = if is_gateway { routes.find().filter(|_| port.is_none()) } else { facts.find() };
    let rejection = found.as_ref().zip(status).and_then(|(found, status)| found.rejection(status));
    findings.retain(|finding| rejection.is_none() || finding.code != Code::ProxyRejected);
    tracer.trail.extend(findings.into_iter().chain(rejection))?;
    let Some(found) = found else {
        // A misspelled peer would otherwise be reported as a missing upstream.
        tracer.check_peering(destination).await?;
        if let Some(port) = port {
            let proxies = tracer.instances(destination, true).await?;
            return tracer.trail.push(facts.missing_port(port, &proxies));
        }
        if is_gateway {
            let finding = routes.missing(sees_all_routes(tracer));
            return tracer.trail.push(finding);
        }
        let nearby = tracer.nearby(destination).await?;
        return tracer.conclude(destination, facts.missing(&nearby)).await;
    };
    tracer.trail.push(found.finding.clone())?;
    tracer.trail.extend(found.conditions.iter().cloned())?;
    // Describe a gateway's route only if it has one branch, because the shares of several branches
    // depend on the gateway's routes.
    if !is_gateway || found.branches.len() == 1 {
        tracer.trail.extend(route::describe(destination, &found.branches))?;
    }
    let origin = Origin {
        is_elsewhere: !tracer.vantage().shares_machine(&row.node),
        plan: &plan,
        hidden_upstreams: status.map_or(&[][..], |it| &it.hidden_upstreams[..]),
        chain_error: routing.chain_error.as_deref(),
    };
    if found.listener.is_none() && !is_gateway && !origin.is_elsewhere {
        dns::check_virtual(tracer).await?;
    }
    tracer.path.upstreams.extend(found.upstream);
    if let Some(entrance) = &found.entrance {
        tracer.path.listener.get_or_insert_with(|| entrance.address.to_string());
        if !origin.is_elsewhere && tracer.may_dial {
            Box::pin(listener::check(tracer, entrance, row.service.port)).await?;
        }
    }
    for branch in found.branches {
        branch::check_token(tracer, &origin, &branch)?;
        if !traced.iter().any(|other| other.members == branch.members) {
            Box::pin(branch::trace(tracer, &origin, &branch)).await?;
            traced.push(branch);
        }
    }
    Ok(())
}

/// Checks the hops that need no plan. `targets` are those of the destination's discovery chain.
async fn trace_without_plan(tracer: &mut Tracer<'_>, targets: &[Target]) -> Result<(), Stopped> {
    match route::only_target(&tracer.request.destination, targets) {
        Ok(target) => {
            tracer.check_peering(target).await?;
            tracer.check_destination(target).await
        }
        Err(finding) => tracer.trail.push(*finding),
    }
}

/// Adds the status of a source's gateway instances, and of sidecars that have left the catalog.
async fn check_other_proxies(
    tracer: &mut Tracer<'_>,
    query: &ProxyStatusQuery,
) -> Result<(), Stopped> {
    let node = &tracer.request.node;
    let now = tracer.agent.cluster().now();
    let mut reports = tracer.try_read(query).await.unwrap_or_default();
    reports.retain(|it| node.is_empty() || it.node.matches_ascii(node));
    let reports = reports.iter().take(source::MAX_SIDECARS);
    tracer.trail.extend(reports.flat_map(|report| report.findings(now)))
}

async fn check_source(tracer: &mut Tracer<'_>) -> Result<Next, Stopped> {
    let request = tracer.request;
    let source = request.source_target();
    if !tracer.may_read(&source) {
        let subject = format!("source {source}");
        let permission = "service:read on it";
        tracer.trail.push(Finding::needs(Code::SourceHidden, &subject, permission))?;
        return Ok(Next::Destination { follows_chain: true });
    }
    let instances = tracer.instances(&source, false).await?;
    let proxies = source_proxies(tracer, &source).await?;
    let mut sidecar = source.clone();
    sidecar.service.name = format!("{}{SIDECAR_SUFFIX}", source.service.name).into();
    // Results never tell an anonymous caller that they were filtered.
    let may_be_filtered = tracer.was_filtered
        || ((proxies.is_empty() || tracer.caller.token().is_none())
            && !(tracer.may_read(&sidecar) && tracer.may_read_nodes(&source)));
    let local_names =
        if instances.is_empty() { tracer.nearby(&source).await?.local_names } else { Vec::new() };
    let local_names = local_names.into_iter().map(Into::into).collect();
    let has_deregistered_proxy =
        tracer.agent.proxy_configs().has_deregistered_proxy(&request.source);
    let has_unregistered_proxy =
        tracer.agent.proxy_configs().has_unregistered_proxy(&request.source);
    let facts = SourceFacts {
        instances,
        proxies,
        may_be_filtered,
        has_unregistered_proxy,
        has_deregistered_proxy,
        local_names,
    };
    let (findings, next) = source::check(request, tracer.vantage(), facts);
    tracer.trail.extend(findings)?;
    Ok(next)
}

/// Returns the ports that the source calls at the destination: those of its upstreams or, for a
/// source at a peer, the default one and those with recent calls.
pub(super) async fn called_ports(tracer: &mut Tracer<'_>) -> BTreeSet<Option<Str>> {
    let request = tracer.request;
    if !request.source_peer.is_empty() {
        let pairs = evidence::recent_pairs(tracer).await;
        return pairs.into_iter().map(|pair| pair.port).chain([None]).collect();
    }
    let source = request.source_target();
    let mut sidecars = source_proxies(tracer, &source).await.unwrap_or_default();
    sidecars.retain(|it| request.node.is_empty() || it.node.node.matches_ascii(&request.node));
    declared_ports(&sidecars, &request.destination)
}

async fn source_proxies(
    tracer: &mut Tracer<'_>,
    source: &Target,
) -> Result<Vec<CheckServiceNode>, Stopped> {
    let mut proxies = tracer.instances(source, true).await?;
    // The catalog may lack a registration of this agent, or have an outdated one.
    for own in own_sidecars(tracer, source) {
        proxies.retain(|it| it.node.node != own.node.node || it.service.id != own.service.id);
        proxies.push(own);
    }
    Ok(proxies)
}

/// Returns the source's sidecars that are registered with this agent and that the token may read.
fn own_sidecars(tracer: &Tracer<'_>, source: &Target) -> Vec<CheckServiceNode> {
    let local = tracer.agent.local();
    let service = &source.service;
    let node = local.node();
    if node.partition != service.tenancy.partition || !tracer.may_read_node(&node.node) {
        return Vec::new();
    }
    let ids =
        local.proxies().ids().into_iter().filter(|id| id.namespace == service.tenancy.namespace);
    let proxies = ids.filter_map(|id| Some(local.proxies().watch_proxy(&id)?.service));
    let sidecars = proxies.filter(|proxy| {
        proxy.kind == ServiceKind::ConnectProxy
            && proxy.proxy.destination_service_name.matches_ascii(&service.name)
            && tracer.may_read(&Target::new("", service.tenancy.clone(), &proxy.service))
    });
    let row = |service| CheckServiceNode { node: Arc::clone(node), service, checks: Vec::new() };
    sidecars.map(row).collect()
}

async fn routing(tracer: &mut Tracer<'_>) -> Routing {
    let destination = &tracer.request.destination;
    let tenancy = &destination.service.tenancy;
    let name = &destination.service.name;
    let mut routing = Routing::default();
    if tracer.request.port.is_some() {
        return routing;
    }
    let scope = destination.scope();
    let namespace = tenancy.namespace.clone();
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
        Ok(Ok(chain)) => routing.targets.extend(chain.targets.values().map(Target::of_chain)),
        Ok(Err(error)) => routing.chain_error = Some(error.to_string()),
        Err(_) => {}
    }
    routing
}

fn running<'r>(
    tracer: &Tracer<'_>,
    row: &'r CheckServiceNode,
    reports: &[ProxyReport],
    liveness: &Liveness,
) -> Running<'r> {
    let agent = tracer.agent;
    let node = &row.node;
    let id = row.service.effective_id();
    let source = tracer.request.source_target();
    let now = agent.cluster().now();
    let own = agent.local().node();
    let scoped = ScopedId::new(&source.service.tenancy.namespace, id);
    let is_own = own.node == node.node
        && own.partition == node.partition
        && agent.local().proxies().has_proxy(&scoped);
    let own_status = is_own.then(|| agent.proxy_configs().status(&scoped));
    let report = reports.iter().find(|it| it.node == node.node && it.id == *id).cloned();
    let (status, findings) = match (report, own_status) {
        (Some(report), Some(mut status)) => {
            status.withdrawn = report.last_report.as_ref().and_then(|last| last.withdrawn.clone());
            (Some(status.clone()), report.with_local_status(status, now).findings(now))
        }
        (Some(report), None) => (report.current().cloned(), report.findings(now)),
        (None, Some(status)) => (Some(status.clone()), local_findings(id, &status, now)),
        (None, None) => {
            let summary = format!("the status of sidecar {id} on node {} is unknown", node.node);
            (None, vec![Finding::new(Code::ProxyUnreported, summary)])
        }
    };
    let listeners = &agent.startup_config().listeners;
    let facts = SidecarFacts {
        source: &source,
        sidecar: row,
        status: status.as_ref(),
        liveness,
        vantage: tracer.vantage(),
        acls_enabled: agent.cluster().acls_enabled(),
        lacks_grpc: is_own && listeners.grpc.is_empty() && listeners.grpc_tls.is_empty(),
    };
    let findings = facts.evaluate(findings);
    let tenancy = source.service.tenancy;
    let id = id.clone();
    let proxy = if is_own {
        ProxyRef::local(node, &row.service, Vec::new())
    } else {
        ProxyRef::Registered { tenancy, node: node.node.clone(), id }
    };
    Running { row, proxy, status, findings }
}

/// Returns the sidecar's plan, or `None` after adding the reason to `findings`.
async fn plan(
    tracer: &mut Tracer<'_>,
    sidecar: &Running<'_>,
    findings: &mut Vec<Finding>,
) -> Result<Option<Plan>, Stopped> {
    let source = tracer.request.source_target();
    let implementation = if sidecar.status.as_ref().is_some_and(ProxyStatus::is_built_in) {
        Implementation::BuiltIn
    } else {
        Implementation::Envoy
    };
    let query = tracer.agent.proxy_configs().plan_query(sidecar.proxy.clone());
    let version = sidecar.status.as_ref().and_then(|it| it.software.strip_prefix("envoy "));
    let envoy_version = version.map(Into::into);
    let finding = match tracer.read(&PlanQuery { implementation, envoy_version, ..query }).await? {
        Ok(plan) => return Ok(Some(plan)),
        Err(PlanError::Denied(_)) => Finding::needs(
            Code::UpstreamHidden,
            &format!("the path from {source}"),
            &format!("service:write on {}", source.service.name),
        )
        .effect("Its upstream, routing, reachability and certificates are not checked."),
        Err(error @ PlanError::CaNotInitialized) => {
            Finding::new(Code::CertificateNoCa, error.to_string())
        }
        Err(error) => Finding::new(Code::UpstreamUnplanned, error.to_string()),
    };
    findings.push(finding);
    Ok(None)
}
