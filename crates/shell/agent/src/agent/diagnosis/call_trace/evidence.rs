//! Gathers the calls that the proxies of a traced path have observed, and the path's settings.

use std::{collections::BTreeSet, time::Duration};

use model::{
    Scope, ServiceKind, Tenancy,
    agent::ScopedId,
    mesh::traffic::{Direction, Flow, FlowEnd, Reason},
};
use state::query::{ConfigEntryList, InstancesOfKind};
use tokio::time::{Instant, sleep, sleep_until};
use troubleshoot::{
    call::{
        Target,
        evidence::{Evidence, is_not_forwarded, is_unexplained},
        request,
        source::MAX_SIDECARS,
    },
    pairs::{PairTraffic, Settings, TrafficQuery},
    proxies::ProxyStatusQuery,
    report::Status,
    topology::ROUTING_KINDS,
    traffic::is_prediction,
};

use super::tracer::Tracer;

/// Time in which a proxy normally reports a call to its agent.
const REPORT_DELAY: Duration = Duration::from_millis(1_300);
/// Maximum number of times that the destination is asked again for the reason of a failure.
const MAX_RETRIES: usize = 2;
/// Number of retries after which the latest calls no longer include any from before the trace.
const DENIAL_RETRIES: usize = 3;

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
        // For the same reason, only that report may overrule a prediction.
        let has_prediction = tracer.trail.findings().iter().any(is_prediction);
        if has_prediction || evidence.assess().last_call_age.is_none_or(|age| age > REPORT_DELAY) {
            sleep_until(started + REPORT_DELAY).await;
            evidence = gather(tracer).await;
        }
        for retry in 0..DENIAL_RETRIES {
            let seen = evidence.assess();
            let is_open = was_closed && seen.cause.is_none() && evidence.explain_probe().is_none();
            let lacks_reason = retry < MAX_RETRIES && (is_open || evidence.awaits_reason());
            // Denials among successes may be the first of a rule that now denies every call.
            let is_mixed = has_prediction && seen.denial.is_some() && seen.is_now();
            if !lacks_reason && !is_mixed {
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
    if evidence.assess().has_mostly_client_errors() {
        evidence.should_succeed = is_broken_by_history(tracer).await;
    }
    tracer.trail.revise(|findings| evidence.conclude(findings));
}

/// Returns `true` if the pair is broken for the servers, which also know its last hour.
async fn is_broken_by_history(tracer: &mut Tracer<'_>) -> bool {
    let pairs = recent_pairs(tracer).await;
    pairs.iter().any(|pair| pair.port == tracer.request.port && pair.status == Status::Broken)
}

/// Returns the servers' verdict on each port of the traced pair that has recent calls.
pub(super) async fn recent_pairs(tracer: &mut Tracer<'_>) -> Vec<PairTraffic> {
    let request = tracer.request;
    let query = TrafficQuery {
        partition: request.destination.service.tenancy.partition.clone(),
        datacenter: tracer.agent.startup_config().node.datacenter.as_str().into(),
        source: request.source_target().flow_end().to_string().into(),
        destination: request.destination.flow_end().to_string().into(),
        ..TrafficQuery::default()
    };
    tracer.try_read(&query).await.unwrap_or_default().pairs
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
        now: tracer.agent.cluster().now(),
        may_be_filtered: !tracer.may_read(&request.source_target())
            || !tracer.may_read(&request.destination),
        ..Evidence::default()
    };
    let names = path.upstreams.iter().chain([&request.destination]);
    let ends: Vec<FlowEnd> = names.filter(|it| tracer.may_read(it)).map(Target::flow_end).collect();
    let is_traced = |flow: &Flow| flow.key.port == request.port && leads_to(flow, &ends);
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
            if evidence.unreported.is_empty() {
                let gap = report.and_then(|it| it.current()?.report_gap);
                evidence.report_gap = gap.map(|gap| gap.to_string());
            }
            evidence.unreported.push(name);
            continue;
        };
        let earlier = evidence.outbound.len();
        for flow in traffic.flows.into_iter().filter(|it| it.key.direction == Direction::Outbound) {
            if row.service.kind != ServiceKind::ConnectProxy {
                evidence.at_gateway.push(flow.clone());
            }
            if is_traced(&flow) {
                evidence.outbound.push((flow, name.clone()));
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
        let flows = flows.filter(|it| it.key.direction == Direction::Outbound && is_traced(it));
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

async fn local_gateway_flows(tracer: &mut Tracer<'_>) -> Vec<Flow> {
    let ends: Vec<FlowEnd> = tracer.path.behind_gateways.iter().map(Target::flow_end).collect();
    let Some(partition) = ends.first().map(|end| &end.partition) else { return Vec::new() };
    let query = InstancesOfKind { scope: Scope::local(partition), kind: ServiceKind::MeshGateway };
    let gateways = tracer.try_read(&query).await.unwrap_or_default();
    let names: BTreeSet<_> = gateways.iter().map(|it| it.service.service.clone()).collect();
    let is_relevant = |flow: &Flow| {
        let affects_all = flow.latest.failed_for(Reason::FileLimit) > 0;
        (is_not_forwarded(flow) || !flow.failed_dials.is_empty())
            && (affects_all || leads_to(flow, &ends))
    };
    let mut found = Vec::new();
    for name in names {
        let query =
            ProxyStatusQuery { tenancy: Tenancy::of_partition(partition), service: Some(name) };
        for report in tracer.try_read(&query).await.unwrap_or_default() {
            found.extend(report.traffic.into_iter().flat_map(|it| it.flows).filter(is_relevant));
        }
    }
    found
}

async fn settings(tracer: &mut Tracer<'_>) -> Settings {
    let request = tracer.request;
    let source = &request.source;
    let mut targets = tracer.path.upstreams.clone();
    targets.extend(tracer.destinations.keys().chain([&request.destination]).cloned());
    let local = targets.iter().filter(|it| it.is_local()).map(|it| &it.service);
    let mut queries = Settings::queries(source, local);
    queries.retain(|it| request.port.is_none() || !ROUTING_KINDS.contains(&&*it.kind));
    let mut entries = Vec::new();
    for query in queries {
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
