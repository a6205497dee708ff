//! Findings about the sidecars and gateways that carry a peer's calls to the exports.

use std::collections::BTreeMap;

use model::{
    CheckServiceNode, CheckStatus, HealthCheck, QualifiedName, Str, Tenancy,
    intention::{PeerIntentions, Service},
    mesh::proxy_status::ConfigState,
    peering::{FailingCheck, Finding, StoredPeering, UnhealthyInstance, UnhealthyService},
};
use peering::Export;
use state::{
    Reader,
    exports::{is_mesh_service, terminating_gateways},
    query::{self, LeaderView},
};

use super::{
    DiagnosisInput, Findings,
    services::{MAX_INSTANCES, display_name, instance_address, is_critical, summarize_check},
};
use crate::proxies::{ALIAS_CHECK, PROXY_CHECK_PREFIX, reported_config_state};

/// Maximum number of proxy services that a finding lists.
const MAX_PROXIES: usize = 20;

/// The unhealthy proxies, by their service's name and then by node and ID.
#[derive(Default)]
struct Unhealthy {
    proxies: BTreeMap<Str, BTreeMap<(Str, Str), UnhealthyInstance>>,
    /// `true` if an export has no working proxy, although no failing health check says so.
    is_problem: bool,
}

pub(super) fn add_findings(reader: &Reader<'_>, input: &DiagnosisInput<'_>, found: &mut Findings) {
    let row = input.row;
    let datacenter = &Str::from(input.local_name);
    let partition = &*row.peering.partition;
    let gateways = reader.mesh_gateways(partition);
    let withdrawn = input.leader.withdrawn_proxies(partition);
    let mut unhealthy = Unhealthy::default();
    let mut outside = Vec::new();
    let mut uses_gateways = false;
    for service in &reader.exports(partition).to_peer(&row.peering.name) {
        let mut has_withdrawn = false;
        for (node, id, report) in &withdrawn {
            let names = report.status.withdrawn.as_deref();
            let names = names.filter(|names| service.name.matches_ascii(&names.service));
            if let Some(names) = names.filter(|_| id.namespace == service.namespace) {
                let namespace = id.namespace.clone();
                let name = names.name.as_str().into();
                unhealthy.add_withdrawn(&QualifiedName { namespace, name }, node, &id.id);
                has_withdrawn = true;
            }
        }
        unhealthy.is_problem |= has_withdrawn && !reader.has_proxy(partition, service);
        if !is_mesh_service(reader, partition, service) {
            if !has_withdrawn && !reader.exported_instances(partition, service).is_empty() {
                outside.push(service.clone());
            }
            continue;
        }
        uses_gateways = true;
        let export = Export { reader, datacenter, partition, service };
        let targets = if gateways.is_empty() { None } else { export.target_names() };
        for target in targets.unwrap_or_else(|| vec![service.clone()]) {
            let mut proxies = reader.sidecars(partition, &target);
            proxies.extend(terminating_gateways(reader, partition, &target));
            unhealthy.add(&proxies, input.leader);
        }
    }
    if uses_gateways {
        unhealthy.add(&gateways, input.leader);
    }
    let service = |(name, instances): (Str, BTreeMap<_, _>)| UnhealthyService {
        name,
        instances: instances.into_values().take(MAX_INSTANCES).collect(),
    };
    let proxies: Vec<_> = unhealthy.proxies.into_iter().take(MAX_PROXIES).map(service).collect();
    if !proxies.is_empty() {
        found.add(Finding::ProxiesCritical { proxies }, unhealthy.is_problem);
    }
    found.inconclusive.extend(find_unenforced_intentions(reader, row, outside));
}

impl Unhealthy {
    /// Adds those of one service's `proxies` that are at fault themselves.
    fn add(&mut self, proxies: &[CheckServiceNode], leader: &dyn LeaderView) {
        let mut has_working = false;
        let mut has_silent_fault = false;
        for proxy in proxies {
            let own = proxy.checks.iter().filter(|check| is_own_failure(check));
            let mut checks: Vec<_> = own.map(|check| summarize_check(check)).collect();
            let fault = match reported_config_state(leader, proxy) {
                _ if is_critical(proxy) => None,
                Some(ConfigState::Disconnected) => Some("it is disconnected from its agent"),
                Some(ConfigState::Unresponsive) => Some("it does not respond to its agent"),
                _ => None,
            };
            has_working |= fault.is_none() && !is_critical(proxy);
            has_silent_fault |= fault.is_some();
            checks.extend(fault.map(status_check));
            let service = &proxy.service;
            if !checks.is_empty() && !service.kind.is_typical() {
                let node = proxy.node.node.clone();
                let address = instance_address(proxy);
                let namespace = service.namespace.clone();
                let name = service.service.clone();
                let instance = UnhealthyInstance { node: node.into(), address, checks };
                self.insert(&QualifiedName { namespace, name }, &service.id, instance);
            }
        }
        self.is_problem |= has_silent_fault && !has_working;
    }

    fn add_withdrawn(&mut self, name: &QualifiedName, node: &Str, id: &Str) {
        let cause = "its token is rejected; register it again with a valid token";
        let node = node.clone();
        let checks = vec![status_check(cause)];
        self.insert(name, id, UnhealthyInstance { node, address: Str::default(), checks });
    }

    fn insert(&mut self, name: &QualifiedName, id: &Str, instance: UnhealthyInstance) {
        let instances = self.proxies.entry(display_name(name)).or_default();
        instances.insert((instance.node.clone(), id.clone()), instance);
    }
}

/// Returns `true` if the check shows a fault of the proxy itself, not of its application or node. A
/// configuration check warns if the proxy serves only a part of its configuration.
fn is_own_failure(check: &HealthCheck) -> bool {
    let is_failing = match check.status.known() {
        Some(CheckStatus::Passing) => false,
        Some(CheckStatus::Warning) => check.check_id.starts_with(PROXY_CHECK_PREFIX),
        _ => true,
    };
    is_failing && !check.service_id.is_empty() && &*check.kind != ALIAS_CHECK
}

fn status_check(output: &str) -> FailingCheck {
    FailingCheck { name: "proxy status".into(), output: output.to_owned() }
}

/// Finds the exports that have an intention but no sidecar. They work through DNS, but the
/// intention suggests that they were meant to be called through the mesh.
fn find_unenforced_intentions(
    reader: &Reader<'_>,
    row: &StoredPeering,
    mut outside: Vec<QualifiedName>,
) -> Option<Finding> {
    let all = Tenancy::all_namespaces(&row.peering.partition);
    let entries = reader.query(&query::IntentionList { tenancy: all.clone(), keep_groups: false });
    let intentions = PeerIntentions::new(entries.iter().map(|entry| &**entry), &row.peering.name);
    outside.retain(|QualifiedName { namespace, name }| {
        let tenancy = Tenancy { namespace: namespace.clone(), ..all.clone() };
        let matching = intentions.for_destination(&Service { name: name.clone(), tenancy });
        matching.iter().any(|intention| &*intention.entry.name != "*")
    });
    let services: Vec<Str> = outside.iter().map(display_name).collect();
    (!services.is_empty()).then_some(Finding::ExportsOutsideMesh { services })
}
