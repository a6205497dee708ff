//! The hop from a cluster of the plan to its endpoints: instances, imports or local gateways.

use mesh::plan::{Discovery, Endpoint, Endpoints, EndpointsQuery, Health, UpstreamError};
use model::{CheckServiceNode, CheckStatus, HealthCheck, catalog::SERVICE_MAINTENANCE_PREFIX};
use syntax::shell::quoted;

use super::{
    route::Member,
    target::{Nearby, Target},
    trail::Verdict,
};
use crate::report::Finding;

/// Maximum number of failing checks that a finding lists.
const MAX_CHECKS: usize = 5;
/// Maximum length of a check's output in a finding, in characters.
const MAX_OUTPUT_CHARS: usize = 200;

/// The circumstances of a cluster without a healthy endpoint.
#[derive(Clone, Debug, Default)]
pub struct Circumstances {
    pub nearby: Nearby,
    /// Set if the service has endpoints outside the cluster's subset.
    pub has_other_subsets: bool,
    /// The local mesh gateways.
    pub gateways: Vec<CheckServiceNode>,
    /// The error of the destination's discovery chain.
    pub chain_error: Option<String>,
}

pub fn healthy(endpoints: &Endpoints) -> Vec<Endpoint> {
    endpoints.endpoints.iter().filter(|it| it.health == Health::Healthy).cloned().collect()
}

pub const fn uses_local_gateway(member: &Member) -> bool {
    matches!(member.cluster.discovery, Discovery::Query(EndpointsQuery::LocalGateways { .. }))
}

/// Reports a cluster that has a healthy endpoint.
pub fn usable(member: &Member, endpoints: &Endpoints) -> Finding {
    let (healthy, total) = (healthy(endpoints).len(), endpoints.endpoints.len());
    let description = &member.cluster.description;
    let count = format!("{healthy} of {total} healthy");
    if uses_local_gateway(member) {
        let summary = format!("{description} is imported, through local mesh gateways ({count})");
        return Finding::ok("local-gateway", summary);
    }
    match member.target.as_ref().is_none_or(Target::is_local) {
        true => Finding::ok("endpoints", format!("{description} has endpoints ({count})")),
        false => Finding::ok("import", format!("{description} is imported ({count})")),
    }
}

/// Reports a cluster that the sidecar's own token may not read.
pub fn hidden_from_proxy(source: &Target, member: &Member) -> Finding {
    let description = &member.cluster.description;
    let summary = format!("the token of the sidecar of {source} may not read {description}");
    Finding::broken("token.upstream-hidden", summary)
        .detail("It needs service:read on the service and its sidecar, and node:read on the nodes.")
        .detail(format!(
            "Restart the sidecar with a token from `consul acl token create -service-identity={}`.",
            quoted(&source.service.name)
        ))
}

/// Judges a cluster that has no healthy endpoint.
pub fn unusable(
    destination: &Target,
    member: &Member,
    error: UpstreamError,
    facts: &Circumstances,
) -> Verdict {
    let description = &member.cluster.description;
    let peer = member.target.as_ref().map_or("", |target| &*target.peer);
    let plain = |code| Finding::broken(code, format!("{description} cannot be called: {error}"));
    Verdict::Final(match error {
        UpstreamError::FilteredByAcls => Finding::needs(
            "endpoints.hidden",
            &format!("the health of {description}"),
            "service:read on the service and its sidecar, and node:read on their nodes",
        )
        .detail("ACLs hide instances from the token of this command."),
        UpstreamError::NoInstance => return without_instance(destination, member, facts),
        UpstreamError::Unhealthy | UpstreamError::EmptyQueryResult => {
            let summary = format!("{description} has no healthy instance");
            return Verdict::symptom(Finding::broken("endpoints.unhealthy", summary).actor(peer));
        }
        UpstreamError::NoLocalGateway => without_gateway(description, &facts.gateways),
        UpstreamError::InvalidChain => match &facts.chain_error {
            Some(error) => plain("route.invalid").detail(error.as_str()),
            None => plain("route.invalid"),
        },
        UpstreamError::InvalidFilter => plain("route.invalid-filter"),
        UpstreamError::OtherDatacenter => plain("route.other-datacenter"),
        UpstreamError::NotLocal => plain("route.not-local"),
        UpstreamError::UnknownQuery => plain("upstream.unknown-query"),
        UpstreamError::UnknownPeer => plain("peering.missing"),
        UpstreamError::MissingTrustBundle => plain("certificate.no-roots").actor(peer),
        UpstreamError::TrustDomainConflict => plain("certificate.trust-domain").actor(peer),
    })
}

fn without_gateway(description: &str, gateways: &[CheckServiceNode]) -> Finding {
    let summary = format!("no local mesh gateway is healthy to reach {description}");
    let finding = Finding::broken("local-gateway.unhealthy", summary);
    let finding = Finding { details: failing_checks(gateways), ..finding };
    let is_in_maintenance = |gateway: &&CheckServiceNode| {
        gateway.checks.iter().any(|check| check.check_id.starts_with(SERVICE_MAINTENANCE_PREFIX))
    };
    match gateways.iter().find(is_in_maintenance) {
        Some(CheckServiceNode { node, service, .. }) => finding
            .detail(format!("End the maintenance at the agent of node {}.", node.node))
            .command(format!("consul maint -disable -service={}", quoted(&service.id))),
        None => finding.detail(
            "Start one with `consul connect envoy -gateway=mesh` or `consul connect proxy \
             -gateway=mesh`, or set the mesh gateway mode to \"remote\".",
        ),
    }
}

fn without_instance(destination: &Target, member: &Member, facts: &Circumstances) -> Verdict {
    let (description, nearby) = (&member.cluster.description, &facts.nearby);
    let target = member.target.as_ref().unwrap_or(destination);
    if !target.is_local() {
        let summary = format!("no sidecar of {description} is imported");
        let finding = Finding::broken("import.missing", summary)
            .detail("The peer must export the service to this cluster, and run a sidecar for it.");
        return Verdict::symptom(finding.actor(&*target.peer));
    }
    if let Discovery::Query(EndpointsQuery::Connect { filter, .. }) = &member.cluster.discovery
        && facts.has_other_subsets
    {
        let finding = Finding::broken("route.empty-subset", format!("{description} is empty"));
        return Verdict::Final(finding.detail(format!(
            "No sidecar of {target} matches the filter `{filter}`. Correct its service-resolver, \
             or the tags and metadata of its sidecars."
        )));
    }
    if !nearby.lacks(&target.service.name) {
        let summary = format!("{description} has no instance with a sidecar");
        return Verdict::symptom(Finding::broken("endpoints.missing", summary));
    }
    Verdict::Final(match nearby.exporters.first() {
        _ if !target.is_same(destination) => nearby
            .unregistered("route.missing-target", target)
            .detail("Otherwise correct the service-resolver, -splitter or -router that names it."),
        Some(peer) => {
            let imported = Target { peer: peer.clone(), service: target.service.clone() };
            let finding = nearby.peer_omitted(&imported);
            match nearby.exporters.len() {
                1 => finding,
                _ => finding.detail(format!("Its exporters are {}.", nearby.exporters.join(", "))),
            }
        }
        None => nearby.unregistered("destination.missing", target),
    })
}

/// Describes the checks that keep `instances` from getting calls, one line each.
pub(super) fn failing_checks(instances: &[CheckServiceNode]) -> Vec<String> {
    let is_failing = |check: &HealthCheck| {
        !matches!(
            CheckStatus::parse(&check.status),
            Some(CheckStatus::Passing | CheckStatus::Warning)
        )
    };
    let checks = instances.iter().flat_map(|it| it.checks.iter().map(move |check| (it, check)));
    let checks = checks.filter(|(_, check)| is_failing(check)).take(MAX_CHECKS);
    checks
        .map(|(instance, check)| {
            // Maintenance keeps its reason in the notes.
            let text = if check.output.is_empty() { &check.notes } else { &check.output };
            let text: String = text.trim().chars().take(MAX_OUTPUT_CHARS).collect();
            let (id, node) = (&instance.service.id, &instance.node.node);
            format!("{id} on node {node}: check {:?} is {}: {text}", check.name, check.status)
        })
        .collect()
}
