//! The hop from a cluster of the plan to its endpoints: instances, imports or local gateways.

use std::sync::Arc;

use mesh::plan::{Discovery, Endpoint, Endpoints, EndpointsQuery, Health, UpstreamError};
use model::{
    CheckServiceNode, CheckStatus, ConfigEntry, HealthCheck,
    catalog::{NODE_MAINTENANCE, Proximity, SERVICE_MAINTENANCE_PREFIX},
};

use super::{
    dead_end::DeadEnd,
    route::Member,
    sidecar::with_new_token,
    target::{Nearby, Target},
    trail::Verdict,
    upstream::peer_omitted,
};
use crate::{
    cluster::one_line,
    commands::Command,
    health::summarize_check,
    ports::Offered,
    report::{Code, Finding, Status},
};

/// Maximum number of failing checks that a finding lists.
const MAX_CHECKS: usize = 5;

/// Facts that may explain why a cluster has no healthy endpoint.
#[derive(Clone, Debug, Default)]
pub struct Circumstances {
    pub nearby: Nearby,
    /// Set if the service has endpoints outside the cluster's subset.
    pub has_other_subsets: bool,
    /// The instances of a subset with `OnlyPassing`, and of the rest of its service.
    pub instances: Vec<CheckServiceNode>,
    /// The proxies of a service that does not offer the cluster's port.
    pub proxies: Vec<CheckServiceNode>,
    /// The local mesh gateways.
    pub gateways: Vec<CheckServiceNode>,
    /// Findings about the gateways whose proxy status shows the cause of their failure.
    pub gateway_faults: Vec<Finding>,
    /// The destination's resolver, splitter and router, if it has healthy endpoints of its own.
    pub entries: Vec<Arc<ConfigEntry>>,
    /// The error of the destination's discovery chain.
    pub chain_error: Option<String>,
}

pub fn healthy(endpoints: &Endpoints) -> Vec<Endpoint> {
    endpoints.endpoints.iter().filter(|it| it.health == Health::Healthy).cloned().collect()
}

pub const fn uses_local_gateway(member: &Member) -> bool {
    matches!(
        member.cluster.discovery,
        Discovery::Query(
            EndpointsQuery::LocalGateways { .. }
                | EndpointsQuery::NamedPort { through_gateways: true, .. }
        )
    )
}

pub const fn is_only_passing(member: &Member) -> bool {
    matches!(
        member.cluster.discovery,
        Discovery::Query(EndpointsQuery::Connect { only_passing: true, .. })
    )
}

/// Reports a cluster that has a healthy endpoint.
pub fn usable(member: &Member, endpoints: &Endpoints) -> Finding {
    let healthy = healthy(endpoints).len();
    let total = endpoints.endpoints.len();
    let description = &member.cluster.description;
    let count = format!("{healthy} of {total} healthy");
    if uses_local_gateway(member) {
        let summary = format!("{description} is imported, through local mesh gateways ({count})");
        return Finding::new(Code::LocalGateway, summary);
    }
    if member.target.as_ref().is_none_or(Target::is_local) {
        Finding::new(Code::Endpoints, format!("{description} has endpoints ({count})"))
    } else {
        Finding::new(Code::Import, format!("{description} is imported ({count})"))
    }
}

/// Reports how near to the caller the endpoints in use are, if the cluster routes by locality.
pub fn locality(member: &Member, found: &Endpoints) -> Option<Finding> {
    let own = member.cluster.preferred_locality.as_ref()?;
    let used = found.endpoints.nearest(own)?;
    let description = &member.cluster.description;
    let summary = match used {
        Proximity::Zone => format!("calls from {own} to {description} stay in their zone"),
        Proximity::Region => format!("calls from {own} to {description} stay in their region"),
        Proximity::Elsewhere => {
            format!("calls from {own} to {description} go to other or unknown regions")
        }
    };
    Some(if found.endpoints.iter().any(|it| it.proximity(own) < used) {
        Finding::new(Code::RouteLocality, summary + ", but no nearer instance is healthy")
    } else {
        Finding::new(Code::Route, summary)
    })
}

/// Reports a cluster that the sidecar's own token may not read.
pub fn hidden_from_proxy(source: &Target, member: &Member) -> Finding {
    let description = &member.cluster.description;
    let summary = format!("the token of the sidecar of {source} may not read {description}");
    let needs = "It needs service:read on the service and its sidecar, and node:read on the nodes.";
    let finding = Finding::new(Code::TokenUpstreamHidden, summary).evidence(needs);
    let own = &source.service.tenancy.partition;
    let local = member.target.as_ref().filter(|target| target.peer.is_local());
    let Some(target) = local.filter(|target| target.service.tenancy.partition != *own) else {
        return with_new_token(finding, source);
    };
    // No token of the caller's partition can have a rule for another one.
    finding.fix("Export it to the caller's partition; the sidecar needs no restart.").command(
        Command::ExportToPartition {
            scope: target.command_scope(),
            service: &target.service.name,
            consumer: own,
        },
    )
}

/// Evaluates a cluster that has no healthy endpoint.
pub fn unusable(
    destination: &Target,
    member: &Member,
    error: UpstreamError,
    facts: &Circumstances,
) -> Verdict {
    let description = &member.cluster.description;
    let peer = member.target.as_ref().map_or("", |target| &*target.peer);
    let plain = |code| Finding::new(code, format!("{description} cannot be called: {error}"));
    Verdict::Final(match error {
        UpstreamError::FilteredByAcls => Finding::needs(
            Code::EndpointsHidden,
            &format!("the health of {description}"),
            "service:read on the service and its sidecar, and node:read on their nodes",
        )
        .evidence("ACLs hide instances from the token of this command."),
        UpstreamError::NoInstance => return without_instance(destination, member, facts),
        UpstreamError::EmptyQueryResult => {
            return Verdict::symptom(plain(Code::UpstreamEmptyQuery));
        }
        UpstreamError::Unhealthy => {
            let summary = format!("{description} has no healthy instance");
            let mut finding = Finding::new(Code::EndpointsUnhealthy, summary).in_peer(peer);
            if is_only_passing(member) {
                finding = finding.evidence("The subset sets OnlyPassing, so a warning counts too.");
                finding.evidence.extend(failing_checks(&facts.instances, CheckStatus::Warning));
            }
            return Verdict::symptom(finding);
        }
        UpstreamError::UnknownPort => match &member.cluster.discovery {
            Discovery::Query(EndpointsQuery::NamedPort { port, .. }) => {
                let target = member.target.as_ref().unwrap_or(destination);
                Offered::by_proxies(&facts.proxies, port).finding(target, port, !target.is_local())
            }
            _ => plain(Code::EndpointsUnknownPort),
        },
        UpstreamError::NoLocalGateway => without_gateway(description, facts),
        UpstreamError::InvalidChain => {
            plain(Code::RouteInvalid).evidence_lines(facts.chain_error.clone())
        }
        UpstreamError::InvalidFilter => plain(Code::RouteInvalidFilter),
        UpstreamError::OtherDatacenter => plain(Code::RouteOtherDatacenter),
        UpstreamError::NotLocal => plain(Code::RouteNotLocal),
        UpstreamError::UnknownQuery => plain(Code::UpstreamUnknownQuery),
        UpstreamError::UnknownPeer => plain(Code::PeeringMissing),
        UpstreamError::MissingTrustBundle => plain(Code::CertificateNoRoots).in_peer(peer),
        UpstreamError::TrustDomainConflict => plain(Code::CertificateTrustDomain).in_peer(peer),
    })
}

fn without_gateway(description: &str, facts: &Circumstances) -> Finding {
    let summary = format!("no local mesh gateway is healthy to reach {description}");
    let code = Code::LocalGatewayUnhealthy;
    let Some(fault) = facts.gateway_faults.first() else {
        return with_failing_checks(Finding::new(code, summary), &facts.gateways);
    };
    let mut finding = fault.clone().restated(code, summary).with_status(Status::Broken);
    finding.evidence.insert(0, fault.summary.clone());
    finding
}

fn without_instance(destination: &Target, member: &Member, facts: &Circumstances) -> Verdict {
    let description = &member.cluster.description;
    let nearby = &facts.nearby;
    let target = member.target.as_ref().unwrap_or(destination);
    if !target.is_local() {
        let summary = format!("no sidecar of {description} is imported");
        return Verdict::symptom(Finding::new(Code::ImportMissing, summary).in_peer(&*target.peer));
    }
    if let Discovery::Query(EndpointsQuery::Connect { filter, .. }) = &member.cluster.discovery
        && facts.has_other_subsets
    {
        let finding = Finding::new(Code::RouteEmptySubset, format!("{description} is empty"));
        let finding = finding
            .evidence(format!("No sidecar of {target} matches the filter `{filter}`."))
            .fix("Correct its service-resolver, or the tags and metadata of its sidecars.");
        let dead_end = DeadEnd { destination, target, filter };
        return Verdict::Final(dead_end.with_command(finding, &facts.entries));
    }
    if !nearby.lacks(&target.service.name) {
        let summary = format!("{description} has no instance with a sidecar");
        return Verdict::symptom(Finding::new(Code::EndpointsMissing, summary));
    }
    Verdict::Final(match &nearby.exporters[..] {
        _ if !target.is_same(destination) => {
            let finding = nearby.unregistered(Code::RouteMissingTarget, target).fix(
                "Register it, or correct the service-resolver, -splitter or -router that names it.",
            );
            DeadEnd { destination, target, filter: "" }.with_command(finding, &facts.entries)
        }
        [] => nearby.unregistered(Code::DestinationMissing, target),
        [peer] => peer_omitted(nearby, &Target { peer: peer.clone(), ..target.clone() }),
        peers => {
            let summary =
                format!("{target} is imported from {}: set destination_peer", peers.join(", "));
            Finding::new(Code::UpstreamPeerOmitted, summary)
                .evidence("The upstream names a local service.")
        }
    })
}

/// Adds the checks that keep `instances` from getting calls, and the command that ends the first
/// maintenance among the local ones.
pub(super) fn with_failing_checks(mut finding: Finding, instances: &[CheckServiceNode]) -> Finding {
    finding.evidence.extend(failing_checks(instances, CheckStatus::Critical));
    let mut checks = instances.iter().flat_map(|it| it.checks.iter());
    if checks.any(|it| &*it.kind == "ttl" && it.status.or_critical() == CheckStatus::Critical) {
        finding = finding.fix("Restart or repair the program that must update the TTL check.");
    }
    let mut local = instances.iter().filter(|instance| instance.service.peer_name.is_empty());
    match local.find_map(|it| Some((&it.node.node, maintenance_command(it)?))) {
        Some((node, command)) => finding
            .fix("When the work is done, end the maintenance.")
            .on_host(node.as_str())
            .command(command),
        None => finding,
    }
}

fn maintenance_command(instance: &CheckServiceNode) -> Option<Command<'_>> {
    let has_check = |prefix: &str| instance.checks.iter().any(|it| it.check_id.starts_with(prefix));
    if has_check(NODE_MAINTENANCE) {
        return Some(Command::EndNodeMaintenance);
    }
    let service = &instance.service;
    let command = Command::EndServiceMaintenance { namespace: &service.namespace, id: &service.id };
    has_check(SERVICE_MAINTENANCE_PREFIX).then_some(command)
}

/// Describes the checks whose status is `failing` or worse.
pub(super) fn failing_checks(instances: &[CheckServiceNode], failing: CheckStatus) -> Vec<String> {
    let is_failing = |check: &HealthCheck| check.status.known().is_none_or(|it| it >= failing);
    let checks = instances.iter().flat_map(|it| it.checks.iter().map(move |check| (it, check)));
    let checks = checks.filter(|(_, check)| is_failing(check)).take(MAX_CHECKS);
    checks
        .map(|(instance, check)| {
            let output = summarize_check(check).output;
            let text = if output.is_empty() { one_line(&check.notes) } else { output };
            let id = &instance.service.id;
            let node = &instance.node.node;
            format!("{id} on node {node}: check {:?} is {}: {text}", check.name, check.status)
        })
        .collect()
}
