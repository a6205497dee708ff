//! Summarizes the instances of imported and exported services.

use mesh::HostPort;
use model::{
    CheckServiceNode, CheckStatus, HealthCheck, QualifiedName, Str,
    peering::{FailingCheck, ServiceHealth, UnhealthyInstance, UnhealthyService},
};

use crate::health::{is_critical, summarize_check};

/// Maximum number of critical instances reported per service.
pub(super) const MAX_INSTANCES: usize = 5;

pub(super) fn shown(name: &QualifiedName) -> Str {
    name.to_string().into()
}

pub(super) fn health(name: &QualifiedName, all: &[CheckServiceNode], dns: Str) -> ServiceHealth {
    let healthy = all.iter().filter(|it| !is_critical(it)).count();
    ServiceHealth { name: shown(name), healthy, instances: all.len(), dns }
}

/// Describes a service that has instances, all of which are critical.
pub(super) fn if_down(name: &QualifiedName, all: &[CheckServiceNode]) -> Option<UnhealthyService> {
    (!all.is_empty() && all.iter().all(is_critical)).then(|| UnhealthyService {
        name: shown(name),
        instances: all.iter().take(MAX_INSTANCES).map(|it| unhealthy(it, |_| true)).collect(),
    })
}

/// Describes an instance by those of its critical checks that `is_wanted` selects.
pub(super) fn unhealthy(
    CheckServiceNode { node, service, checks, .. }: &CheckServiceNode,
    is_wanted: fn(&HealthCheck) -> bool,
) -> UnhealthyInstance {
    let host = if service.address.is_empty() { &node.address } else { &service.address };
    let fails = |it: &HealthCheck| it.status.known().is_none_or(|it| it >= CheckStatus::Critical);
    let failing = checks.iter().filter(|it| fails(it) && is_wanted(it));
    UnhealthyInstance {
        node: node.node.clone().into(),
        address: HostPort { address: host.clone(), port: service.port }.to_string().into(),
        checks: failing.map(|it| summarize_check(it)).collect(),
    }
}

/// Returns one line for each instance of `services`, with its failing checks.
pub(super) fn describe(services: &[UnhealthyService]) -> impl Iterator<Item = String> {
    let check = |FailingCheck { name, output }: &FailingCheck| match output.as_str() {
        "" => format!("check \"{name}\" fails"),
        output => format!("check \"{name}\" fails: {output}"),
    };
    services.iter().flat_map(move |service| {
        service.instances.iter().map(move |instance| {
            let checks: Vec<String> = instance.checks.iter().map(check).collect();
            format!("{} on {}: {}", service.name, instance.node, checks.join("; "))
        })
    })
}
