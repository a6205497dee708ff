//! Service-level findings for a connected peering: exports without a registered service, and
//! services without an instance that DNS would return.

use std::collections::BTreeMap;

use model::{
    CheckServiceNode, CheckStatus, HealthCheck, QualifiedName, Scope, Str,
    catalog::{CONSUL_SERVICE_NAME, SIDECAR_SUFFIX},
    peering::{
        FailingCheck, Finding, ServiceHealth, UnhealthyInstance, UnhealthyService,
        UnregisteredService,
    },
    tenancy::{ALL_NAMESPACES, DEFAULT},
};
use peering::Export;
use state::{Reader, query};
use syntax::spelling::closest;

use super::DiagnosisInput;
use crate::maintenance::is_maintenance;

/// Maximum number of critical instances reported per service.
pub(super) const MAX_INSTANCES: usize = 5;
/// Maximum length of reported check output, in characters.
const MAX_OUTPUT_CHARS: usize = 200;

type InstancesByService = BTreeMap<QualifiedName, Vec<CheckServiceNode>>;

/// Returns the health and DNS name of each service imported from the peer.
pub(super) fn imported_service_health(
    reader: &Reader<'_>,
    input: &DiagnosisInput<'_>,
) -> Vec<ServiceHealth> {
    let peer = &input.row.peering.name;
    let with_dns_name = |(name, instances): (&QualifiedName, &Vec<CheckServiceNode>)| {
        let namespace = match &*name.namespace {
            DEFAULT => String::new(),
            namespace => format!("{namespace}.ns."),
        };
        let dns = format!("{}.service.{namespace}{peer}.peer.{}", name.name, input.domain);
        service_health(name, instances, dns.into())
    };
    imported_instances(reader, input).iter().map(with_dns_name).collect()
}

/// Returns the health of each service exported to the peer.
pub(super) fn exported_service_health(
    reader: &Reader<'_>,
    input: &DiagnosisInput<'_>,
) -> Vec<ServiceHealth> {
    let by_service = exported_instances(reader, input);
    by_service
        .iter()
        .map(|(name, instances)| service_health(name, instances, Str::default()))
        .collect()
}

/// Returns the service-level findings for a peering whose connection is healthy.
pub(super) fn service_findings(reader: &Reader<'_>, input: &DiagnosisInput<'_>) -> Vec<Finding> {
    let imported = imported_instances(reader, input);
    let exported = exported_instances(reader, input);
    // Ignore trouble that a quota causes, because the quota has its own finding.
    let live = input.row.live.as_ref().filter(|live| live.trouble != live.quota_trouble());
    let trouble = live.and_then(|live| live.trouble.clone());
    // Also ignore trouble while the peer cannot write, because that cause has its own finding.
    let trouble = trouble.filter(|_| !input.observed.peer_cannot_write);
    let rejected = trouble.map(|reason| Finding::ResourceRejected { reason });
    let critical = |by_service: &InstancesByService| -> Vec<UnhealthyService> {
        let critical = by_service.iter().filter(|(_, instances)| instances.iter().all(is_critical));
        let critical = critical.filter(|(_, instances)| !instances.is_empty());
        critical.map(|(name, instances)| summarize_unhealthy_service(name, instances)).collect()
    };
    let non_empty =
        |services: Vec<UnhealthyService>,
         finding: fn(usize, Vec<UnhealthyService>) -> Finding,
         total| { (!services.is_empty()).then(|| finding(total, services)) };
    rejected
        .into_iter()
        .chain(find_unregistered_exports(reader, input, &exported))
        .chain(non_empty(
            critical(&exported),
            |total, services| Finding::ExportsCritical { total, services },
            exported.len(),
        ))
        .chain(non_empty(
            critical(&imported),
            |total, services| Finding::ImportsCritical { total, services },
            imported.len(),
        ))
        .collect()
}

fn imported_instances(reader: &Reader<'_>, input: &DiagnosisInput<'_>) -> InstancesByService {
    let peering = &input.row.peering;
    let query = query::ImportedInstances {
        partition: peering.partition.clone(),
        namespace: ALL_NAMESPACES.into(),
        peer: peering.name.clone(),
    };
    let Some(instances) = reader.query(&query) else { return InstancesByService::new() };
    let mut by_service = InstancesByService::new();
    for instance in instances.into_iter().filter(|one| one.service.kind.is_typical()) {
        let service = &instance.service;
        let namespace = service.namespace.clone();
        let name = service.service.clone();
        by_service.entry(QualifiedName { namespace, name }).or_default().push(instance);
    }
    by_service
}

fn exported_instances(reader: &Reader<'_>, input: &DiagnosisInput<'_>) -> InstancesByService {
    let peering = &input.row.peering;
    let names = reader.exports(&peering.partition).to_peer(&peering.name).into_iter();
    let with_instances = |name: QualifiedName| {
        let instances = reader.exported_instances(&peering.partition, &name);
        (name, instances)
    };
    names.map(with_instances).collect()
}

fn service_health(name: &QualifiedName, instances: &[CheckServiceNode], dns: Str) -> ServiceHealth {
    ServiceHealth {
        name: display_name(name),
        healthy: instances.iter().filter(|instance| !is_critical(instance)).count(),
        instances: instances.len(),
        dns,
    }
}

pub(super) fn display_name(name: &QualifiedName) -> Str {
    match &*name.namespace {
        DEFAULT => name.name.clone().into(),
        namespace => format!("{namespace}/{}", name.name).into(),
    }
}

/// Returns `true` if the instance is critical or in maintenance. DNS responses exclude such
/// instances.
pub(super) fn is_critical(instance: &CheckServiceNode) -> bool {
    instance.status() >= CheckStatus::Critical
}

fn summarize_unhealthy_service(
    name: &QualifiedName,
    instances: &[CheckServiceNode],
) -> UnhealthyService {
    let instance = |instance: &CheckServiceNode| {
        let critical = |check: &&std::sync::Arc<HealthCheck>| {
            check.status.known().is_none_or(|status| status >= CheckStatus::Critical)
        };
        let failing = instance.checks.iter().filter(critical);
        UnhealthyInstance {
            node: instance.node.node.clone().into(),
            address: instance_address(instance),
            checks: failing.map(|check| summarize_check(check)).collect(),
        }
    };
    UnhealthyService {
        name: display_name(name),
        instances: instances.iter().take(MAX_INSTANCES).map(instance).collect(),
    }
}

pub(super) fn instance_address(CheckServiceNode { node, service, .. }: &CheckServiceNode) -> Str {
    let host = if service.address.is_empty() { &node.address } else { &service.address };
    if host.contains(':') {
        format!("[{host}]:{}", service.port).into()
    } else {
        format!("{host}:{}", service.port).into()
    }
}

pub(super) fn summarize_check(check: &HealthCheck) -> FailingCheck {
    // A maintenance check has the operator's reason in its notes.
    let text = if is_maintenance(check) { &check.notes } else { &check.output };
    let first = text.lines().map(str::trim).find(|line| !line.is_empty());
    let visible = |c: &char| !c.is_control();
    let output = first.unwrap_or_default().chars().filter(visible).take(MAX_OUTPUT_CHARS).collect();
    let name = if check.name.is_empty() { &check.check_id } else { &check.name };
    FailingCheck { name: name.clone(), output }
}

/// Returns a finding that lists the exported services without a registered instance, if there are
/// any.
fn find_unregistered_exports(
    reader: &Reader<'_>,
    input: &DiagnosisInput<'_>,
    exported: &InstancesByService,
) -> Option<Finding> {
    let partition = &*input.row.peering.partition;
    let datacenter = &Str::from(input.local_name);
    let is_virtual = |service| Export { reader, datacenter, partition, service }.is_rerouted();
    let unregistered =
        exported.iter().filter(|(name, instances)| instances.is_empty() && !is_virtual(*name));
    let with_suggestion = |(name, _): (&QualifiedName, &Vec<CheckServiceNode>)| {
        let scope = Scope::local(&input.row.peering.partition);
        let namespace = name.namespace.clone();
        let registered = reader.query(&query::ServiceList { scope, namespace });
        let candidates = registered.keys().map(|name| &**name);
        let candidates = candidates
            .filter(|name| *name != CONSUL_SERVICE_NAME && !name.ends_with(SIDECAR_SUFFIX));
        UnregisteredService {
            name: display_name(name),
            suggestion: closest(&name.name, candidates).map(Str::from),
        }
    };
    let services: Vec<UnregisteredService> = unregistered.map(with_suggestion).collect();
    (!services.is_empty())
        .then_some(Finding::ExportsUnregistered { total: exported.len(), services })
}
