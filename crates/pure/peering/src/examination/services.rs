//! Service-level findings for a connected peering: exports without a registered service, services
//! without a healthy instance, and services that no intention lets the peer call.

use std::collections::BTreeMap;

use model::{
    CheckServiceNode, CheckStatus, HealthCheck, QualifiedName, Scope, Str, Tenancy,
    catalog::{CONSUL, SIDECAR_SUFFIX},
    intention::{Admitted, Service},
    peering::{FailingCheck, Finding, Misnamed, ServiceHealth, SickInstance, SickService},
    tenancy::{ALL_NAMESPACES, DEFAULT},
};
use state::{Reader, query};
use syntax::spelling::closest;

use super::Facts;

/// Maximum number of critical instances reported per service.
const MAX_INSTANCES: usize = 5;
/// Maximum length of reported check output, in characters.
const MAX_OUTPUT: usize = 200;

type Instances = BTreeMap<QualifiedName, Vec<CheckServiceNode>>;

/// Returns the health and DNS name of each service imported from the peer.
pub(super) fn imported(reader: &Reader<'_>, facts: &Facts<'_>) -> Vec<ServiceHealth> {
    let peer = &facts.row.peering.name;
    let named = |(name, instances): (&QualifiedName, &Vec<CheckServiceNode>)| {
        let namespace = match &*name.namespace {
            DEFAULT => String::new(),
            namespace => format!("{namespace}.ns."),
        };
        let dns = format!("{}.service.{namespace}{peer}.peer.{}", name.name, facts.domain);
        counted(name, instances, dns.into())
    };
    all_imported(reader, facts).iter().map(named).collect()
}

/// Returns the health of each service exported to the peer.
pub(super) fn exported(reader: &Reader<'_>, facts: &Facts<'_>) -> Vec<ServiceHealth> {
    let all = all_exported(reader, facts);
    all.iter().map(|(name, instances)| counted(name, instances, Str::default())).collect()
}

/// Returns the service-level findings for a peering whose connection is healthy.
pub(super) fn findings(reader: &Reader<'_>, facts: &Facts<'_>) -> Vec<Finding> {
    let (imported, exported) = (all_imported(reader, facts), all_exported(reader, facts));
    let trouble = facts.row.live.as_ref().and_then(|live| live.trouble.clone());
    let rejected = trouble.map(|reason| Finding::Rejected { reason });
    let sick = |all: &Instances| -> Vec<SickService> {
        let sick = all.iter().filter(|(_, instances)| instances.iter().all(is_critical));
        let sick = sick.filter(|(_, instances)| !instances.is_empty());
        sick.map(|(name, instances)| described(name, instances)).collect()
    };
    let some = |services: Vec<SickService>, finding: fn(usize, Vec<SickService>) -> Finding, of| {
        (!services.is_empty()).then(|| finding(of, services))
    };
    rejected
        .into_iter()
        .chain(nowhere(reader, facts, &exported))
        .chain(some(
            sick(&exported),
            |of, services| Finding::ExportsCritical { of, services },
            exported.len(),
        ))
        .chain(some(
            sick(&imported),
            |of, services| Finding::ImportsCritical { of, services },
            imported.len(),
        ))
        .chain(nobody_may_call(reader, facts, &exported))
        .collect()
}

fn all_imported(reader: &Reader<'_>, facts: &Facts<'_>) -> Instances {
    let peering = &facts.row.peering;
    let query = query::ImportedInstances {
        partition: peering.partition.clone(),
        namespace: ALL_NAMESPACES.into(),
        peer: peering.name.clone(),
    };
    let Some(instances) = reader.query(&query) else { return Instances::new() };
    let mut all = Instances::new();
    for instance in instances.into_iter().filter(|one| one.service.kind.is_empty()) {
        let service = &instance.service;
        let (namespace, name) = (service.namespace.clone(), service.service.clone());
        all.entry(QualifiedName { namespace, name }).or_default().push(instance);
    }
    all
}

fn all_exported(reader: &Reader<'_>, facts: &Facts<'_>) -> Instances {
    let peering = &facts.row.peering;
    let names = reader.exports_to(&peering.partition, &peering.name).into_iter();
    let with_instances = |name: QualifiedName| {
        let instances = reader.exported_instances(&peering.partition, &name);
        (name, instances)
    };
    names.map(with_instances).collect()
}

fn counted(name: &QualifiedName, instances: &[CheckServiceNode], dns: Str) -> ServiceHealth {
    ServiceHealth {
        name: shown(name),
        healthy: instances.iter().filter(|instance| !is_critical(instance)).count(),
        instances: instances.len(),
        dns,
    }
}

fn shown(name: &QualifiedName) -> Str {
    match &*name.namespace {
        DEFAULT => name.name.clone(),
        namespace => format!("{namespace}/{}", name.name).into(),
    }
}

/// Returns `true` if the instance is excluded from DNS answers.
fn is_critical(instance: &CheckServiceNode) -> bool {
    instance.status() >= CheckStatus::Critical
}

fn described(name: &QualifiedName, instances: &[CheckServiceNode]) -> SickService {
    let instance = |instance: &CheckServiceNode| {
        let (node, service) = (&instance.node, &instance.service);
        let host = if service.address.is_empty() { &node.address } else { &service.address };
        let critical = |check: &&std::sync::Arc<HealthCheck>| {
            CheckStatus::parse(&check.status).is_none_or(|status| status >= CheckStatus::Critical)
        };
        let failing = instance.checks.iter().filter(critical);
        SickInstance {
            node: node.node.clone(),
            address: match host.contains(':') {
                true => format!("[{host}]:{}", service.port),
                false => format!("{host}:{}", service.port),
            }
            .into(),
            checks: failing.map(|check| failing_check(check)).collect(),
        }
    };
    SickService {
        name: shown(name),
        instances: instances.iter().take(MAX_INSTANCES).map(instance).collect(),
    }
}

fn failing_check(check: &HealthCheck) -> FailingCheck {
    let first = check.output.lines().map(str::trim).find(|line| !line.is_empty());
    let visible = |c: &char| !c.is_control();
    let output = first.unwrap_or_default().chars().filter(visible).take(MAX_OUTPUT).collect();
    let name = if check.name.is_empty() { &check.check_id } else { &check.name };
    FailingCheck { name: name.clone(), output }
}

/// Finds exported services that have no registered instance.
fn nowhere(reader: &Reader<'_>, facts: &Facts<'_>, exported: &Instances) -> Option<Finding> {
    let nothing = exported.iter().filter(|(_, instances)| instances.is_empty());
    let misnamed = |(name, _): (&QualifiedName, &Vec<CheckServiceNode>)| {
        let (scope, namespace) =
            (Scope::local(&facts.row.peering.partition), name.namespace.clone());
        let there = reader.query(&query::ServiceList { scope, namespace });
        let candidates = there.keys().map(|name| &**name);
        let candidates =
            candidates.filter(|name| *name != CONSUL && !name.ends_with(SIDECAR_SUFFIX));
        Misnamed { name: shown(name), meant: closest(&name.name, candidates).map(Str::from) }
    };
    let services: Vec<Misnamed> = nothing.map(misnamed).collect();
    (!services.is_empty()).then_some(Finding::ExportsNothing { of: exported.len(), services })
}

/// Finds exported mesh services that no intention allows any of this peer's services to call.
fn nobody_may_call(
    reader: &Reader<'_>,
    facts: &Facts<'_>,
    exported: &Instances,
) -> Option<Finding> {
    let peering = &facts.row.peering;
    let names = exported.keys().filter(|name| reader.has_proxy(&peering.partition, name));
    let names: Vec<QualifiedName> = names.cloned().collect();
    if facts.calls_are_open || names.is_empty() {
        return None;
    }
    let tenancy =
        Tenancy { partition: peering.partition.clone(), namespace: ALL_NAMESPACES.into() };
    let query =
        query::ConfigEntryList { tenancy: tenancy.clone(), kind: "service-intentions".into() };
    let entries = reader.query(&query);
    let admitted = Admitted::of(entries.iter().map(|entry| &**entry), &peering.name);
    let is_closed = |name: &&QualifiedName| {
        let tenancy = Tenancy { namespace: name.namespace.clone(), ..tenancy.clone() };
        admitted.to(&Service { name: name.name.clone(), tenancy }).is_empty()
    };
    let services: Vec<Str> = names.iter().filter(is_closed).map(shown).collect();
    (!services.is_empty()).then_some(Finding::NobodyMayCall { services })
}
