//! Findings about the sidecars and gateways that carry a peer's calls to the exports.

use std::collections::BTreeMap;

use model::{
    CheckServiceNode, CheckStatus, QualifiedName, Scope, ServiceKind, Str,
    peering::{FailingCheck, Finding, UnhealthyInstance, UnhealthyService},
};
use peering::Export;
use state::{
    Reader,
    exports::{is_mesh_service, terminating_gateways},
    query::{InstancesOfKind, LeaderView},
};

use super::{
    DiagnosisInput, Findings, intentions,
    services::{MAX_INSTANCES, display_name, instance_address, summarize_check},
};
use crate::{
    destination::ProxyCondition,
    proxies::{ALIAS_CHECK, ProxyReport, cause::Cause},
};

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
        // Also list the gateways whose token lacks the mesh permission, which `gateways` omits.
        let scope = Scope::local(partition);
        let mut denied = reader.query(&InstancesOfKind { scope, kind: ServiceKind::MeshGateway });
        denied.retain(|it| {
            let status = input.leader.proxy_status(it);
            status.and_then(|it| Cause::of(&it.status)) == Some(Cause::MeshPermission)
        });
        let was_problem = unhealthy.is_problem;
        unhealthy.add(&denied, input.leader);
        unhealthy.is_problem = was_problem;
    }
    let service = |(name, instances): (Str, BTreeMap<_, _>)| UnhealthyService {
        name,
        instances: instances.into_values().take(MAX_INSTANCES).collect(),
    };
    let proxies: Vec<_> = unhealthy.proxies.into_iter().take(MAX_PROXIES).map(service).collect();
    if !proxies.is_empty() {
        found.add(Finding::ProxiesCritical { proxies }, unhealthy.is_problem);
    }
    found.inconclusive.extend(intentions::find_unenforced(reader, input, &outside));
}

impl Unhealthy {
    /// Adds those of one service's `proxies` that have a fault of their own, as opposed to a fault
    /// of their application or node.
    fn add(&mut self, proxies: &[CheckServiceNode], leader: &dyn LeaderView) {
        let mut has_working = false;
        let mut has_silent_fault = false;
        for proxy in proxies {
            let condition = ProxyCondition::of(proxy, leader);
            let fault = condition.reported_fault;
            let mut checks = if condition.fails_own_check { own_checks(proxy) } else { Vec::new() };
            has_working |= fault.is_none() && condition.is_in_service;
            has_silent_fault |= fault.is_some();
            checks.extend(fault.map(status_check));
            if condition.fails_own_check {
                checks.extend(explain(proxy, leader));
            }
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

/// Lists the checks that do not pass, apart from those of the proxy's application and node.
fn own_checks(proxy: &CheckServiceNode) -> Vec<FailingCheck> {
    let own =
        proxy.checks.iter().filter(|it| !it.service_id.is_empty() && &*it.kind != ALIAS_CHECK);
    own.filter(|it| it.status != CheckStatus::Passing).map(|it| summarize_check(it)).collect()
}

/// Returns the cause and the remedy that the proxy's status shows.
fn explain(proxy: &CheckServiceNode, leader: &dyn LeaderView) -> Option<FailingCheck> {
    let report = ProxyReport::of(proxy, leader);
    let cause = Cause::of(report.current()?)?;
    let mut text = cause.advice().to_owned();
    if let Some(defect) = cause.token_defect(&report.service) {
        text = format!("its token {defect}. {text}");
        let commands = report.token_commands();
        if !commands.is_empty() {
            text = format!("{text} Run: {}", commands.join(" && "));
        }
    }
    Some(status_check(&text))
}

fn status_check(output: &str) -> FailingCheck {
    FailingCheck { name: "proxy status".into(), output: output.to_owned() }
}
