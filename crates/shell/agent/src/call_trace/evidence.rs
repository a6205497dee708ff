//! Gathers the calls that the proxies of a traced path have observed, and the path's settings.

use std::{collections::BTreeSet, time::Duration};

use model::{
    Scope, ServiceKind, Tenancy,
    agent::ScopedId,
    mesh::traffic::{Direction, Flow, FlowEnd},
};
use state::query::{ConfigEntryGet, ConfigEntryList, InstancesOfKind};
use tokio::time::{Instant, sleep, sleep_until};
use troubleshoot::{
    call::{
        Target,
        evidence::{Evidence, is_not_forwarded, is_unexplained},
        request,
        settings::Settings,
        source::MAX_SIDECARS,
    },
    proxies::ProxyStatusQuery,
};

use super::tracer::Tracer;

/// Time in which a proxy normally reports a call to its agent.
const REPORT_DELAY: Duration = Duration::from_millis(1_300);
/// Maximum number of times that the destination is asked again for the reason of a failure.
const MAX_RETRIES: usize = 2;

/// Completes the trace that began at `started` with the calls that the proxies have observed.
pub(super) async fn conclude(tracer: &mut Tracer<'_>, started: Instant) {
    if tracer.request.path.is_some() && tracer.path.exchange.is_none() {
        let reason = "it needs service:write on the source, and a TCP listener of the source's \
                      proxy in this agent's network namespace";
        // Ignore the error: the trail omits this note if the trace has already stopped.
        let _ = tracer.trail.push(request::not_sent(reason));
    }
    if tracer.path.proxies.is_empty() && tracer.destinations.is_empty() {
        return;
    }
    let mut evidence = gather(tracer).await;
    let was_closed = tracer.trail.findings().iter().any(is_unexplained);
    if (was_closed || !tracer.trail.is_broken()) && !tracer.path.proxies.is_empty() {
        // Without a recent call, wait for the proxies' next report, because the operator may have
        // made the first call just before the trace.
        if evidence.assess().last_call_age.is_none_or(|age| age > REPORT_DELAY) {
            sleep_until(started + REPORT_DELAY).await;
            evidence = gather(tracer).await;
        }
        for _ in 0..MAX_RETRIES {
            let is_open = was_closed
                && evidence.assess().cause.is_none()
                && evidence.explain_probe().is_none();
            if !is_open && !evidence.awaits_reason() {
                break;
            }
            sleep(REPORT_DELAY).await;
            for target in std::mem::take(&mut tracer.destinations).into_keys() {
                tracer.destination_hops(&target).await;
            }
            evidence = gather(tracer).await;
        }
    }
    evidence.settings = settings(tracer).await;
    let request = tracer.request;
    tracer.trail.revise(|findings| evidence.conclude(request, findings));
}

async fn gather(tracer: &mut Tracer<'_>) -> Evidence {
    let request = tracer.request;
    let tenancy = request.source.tenancy.clone();
    let query = ProxyStatusQuery { tenancy, service: Some(request.source.name.clone()) };
    let reports = tracer.try_read(&query).await.unwrap_or_default();
    let local_gateways = local_gateway_flows(tracer).await;
    let path = &tracer.path;
    let mut evidence = Evidence {
        listener: path.listener.clone(),
        exchange: path.exchange.clone(),
        local_gateways,
        may_be_filtered: !tracer.may_read(&request.source_target())
            || !tracer.may_read(&request.destination),
        ..Evidence::default()
    };
    let names = path.upstreams.iter().chain([&request.destination]);
    let ends: Vec<FlowEnd> = names.filter(|it| tracer.may_read(it)).map(Target::flow_end).collect();
    let own = tracer.agent.local().node();
    for row in &path.proxies {
        let id = row.service.effective_id();
        let name = format!("{id} on node {}", row.node.node);
        if !tracer.vantage().shares_machine(&row.node) {
            evidence.remote.push(name.clone());
        }
        let is_own = own.node == row.node.node && own.partition == row.node.partition;
        let scoped = ScopedId::new(&request.source.tenancy.namespace, id);
        // This agent's own figures are newer than those of the servers.
        let local = is_own.then(|| tracer.agent.proxy_configs().traffic(&scoped)).flatten();
        let report = reports.iter().find(|it| it.node == row.node.node && it.id == *id);
        let Some(traffic) = local.or_else(|| report?.traffic.clone()) else {
            evidence.unreported.push(name);
            continue;
        };
        let earlier = evidence.outbound.len();
        for flow in traffic.flows.into_iter().filter(|it| it.key.direction == Direction::Outbound) {
            match &flow.key.destination {
                Some(end) if ends.iter().any(|it| it.matches(end)) => {
                    evidence.outbound.push((flow, name.clone()));
                }
                None if row.service.kind != ServiceKind::ConnectProxy => {
                    evidence.unrouted.push(flow)
                }
                _ => {}
            }
        }
        if traffic.is_truncated && evidence.outbound.len() == earlier {
            evidence.unreported.push(name);
        }
    }
    // The trace follows at most `MAX_SIDECARS` sidecars, so add the calls of the remaining ones.
    for report in reports.iter().filter(|_| request.node.is_empty()) {
        if path.proxies.len() < MAX_SIDECARS
            || path
                .proxies
                .iter()
                .any(|it| it.node.node == report.node && *it.service.effective_id() == report.id)
        {
            continue;
        }
        let name = format!("{} on node {}", report.id, report.node);
        let flows = report.traffic.iter().flat_map(|it| &it.flows);
        let flows =
            flows.filter(|it| it.key.direction == Direction::Outbound && leads_to(it, &ends));
        evidence.outbound.extend(flows.map(|flow| (flow.clone(), name.clone())));
    }
    for observed in tracer.destinations.values() {
        evidence
            .destinations
            .extend(observed.facts.clone().map(|it| (observed.subject.clone(), it)));
    }
    evidence
}

fn leads_to(flow: &Flow, ends: &[FlowEnd]) -> bool {
    flow.key.destination.as_ref().is_some_and(|to| ends.iter().any(|it| it.matches(to)))
}

async fn local_gateway_flows(tracer: &mut Tracer<'_>) -> Vec<(Flow, String)> {
    let ends: Vec<FlowEnd> = tracer.path.behind_gateways.iter().map(Target::flow_end).collect();
    let Some(partition) = ends.first().map(|end| &end.partition) else { return Vec::new() };
    let query = InstancesOfKind { scope: Scope::local(partition), kind: ServiceKind::MeshGateway };
    let gateways = tracer.try_read(&query).await.unwrap_or_default();
    let names: BTreeSet<_> = gateways.iter().map(|it| it.service.service.clone()).collect();
    let is_relevant = |flow: &Flow| is_not_forwarded(flow) && leads_to(flow, &ends);
    let mut found = Vec::new();
    for name in names {
        let query =
            ProxyStatusQuery { tenancy: Tenancy::of_partition(partition), service: Some(name) };
        for report in tracer.try_read(&query).await.unwrap_or_default() {
            let gateway = format!("{} on node {}", report.id, report.node);
            let flows = report.traffic.into_iter().flat_map(|it| it.flows).filter(is_relevant);
            found.extend(flows.map(|flow| (flow, gateway.clone())));
        }
    }
    found
}

async fn settings(tracer: &mut Tracer<'_>) -> Settings {
    let request = tracer.request;
    let source = &request.source;
    let mut targets = tracer.path.upstreams.clone();
    targets.extend(tracer.destinations.keys().chain([&request.destination]).cloned());
    let partition = Tenancy::of_partition(&source.tenancy.partition);
    let mut keys = Vec::new();
    for Target { service, .. } in targets.iter().filter(|it| it.is_local()) {
        let kinds = ["service-router", "service-resolver", "service-defaults"];
        keys.extend(kinds.map(|kind| (&service.tenancy, kind, &*service.name)));
    }
    let kinds = ["service-defaults", "ingress-gateway", "api-gateway"];
    keys.extend(kinds.map(|kind| (&source.tenancy, kind, &*source.name)));
    keys.extend([(&partition, "proxy-defaults", "global"), (&partition, "mesh", "mesh")]);
    let mut entries = Vec::new();
    for (tenancy, kind, name) in keys {
        let query =
            ConfigEntryGet { tenancy: tenancy.clone(), kind: kind.into(), name: name.into() };
        entries.extend(tracer.try_read(&query).await.ok().flatten());
    }
    let proxies: Vec<_> = tracer.path.proxies.iter().map(|row| row.service.clone()).collect();
    if proxies.iter().any(|proxy| proxy.kind == ServiceKind::ApiGateway) {
        let query = ConfigEntryList { tenancy: source.tenancy.clone(), kind: "http-route".into() };
        entries.extend(tracer.try_read(&query).await.unwrap_or_default());
    }
    let names: Vec<_> = targets.iter().map(|target| &target.service.name).collect();
    Settings::new(&entries, &proxies, &names)
}
