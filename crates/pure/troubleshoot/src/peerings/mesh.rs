//! Findings about mesh calls across a connected peering: services whose instances are healthy, but
//! which the other cluster's proxies cannot call.

use std::collections::BTreeMap;

use model::{
    CheckServiceNode, CheckStatus, QualifiedName, Str, peering::Finding, tenancy::ALL_NAMESPACES,
};
use peering::Export;
use state::{Reader, exports::is_mesh_service, query};

use super::{
    DiagnosisInput, Findings,
    services::{display_name, is_critical},
};
use crate::{health::Availability, report::Status};

pub(super) fn add_findings(reader: &Reader<'_>, input: &DiagnosisInput<'_>, found: &mut Findings) {
    let peering = &input.row.peering;
    let partition = &*peering.partition;
    let datacenter = &Str::from(input.local_name);
    let gateways = reader.mesh_gateways(partition);
    let mut uncallable: BTreeMap<String, Vec<Str>> = BTreeMap::new();
    let mut bypassed = Vec::new();
    for service in &reader.exports(partition).to_peer(&peering.name) {
        let export = Export { reader, datacenter, partition, service };
        if !is_mesh_service(reader, partition, service) {
            continue;
        }
        let dead_end = || {
            let is_applied = !gateways.is_empty() && export.is_rerouted();
            let target = is_applied.then(|| export.dead_end()).flatten()?;
            Some(format!(
                "its router, splitter or resolver sends calls to {target}, which has no healthy \
                 instance in the mesh"
            ))
        };
        if let Some(reason) = call_problem(export, &gateways).map(str::to_owned).or_else(dead_end) {
            uncallable.entry(reason).or_default().push(display_name(service));
        } else if gateways.is_empty()
            && reader.has_proxy(partition, service)
            && export.is_rerouted()
        {
            bypassed.push(display_name(service));
        }
    }
    let uncallable = uncallable
        .into_iter()
        .map(|(reason, services)| Finding::ExportsUncallable { services, reason });
    let bypassed = (!bypassed.is_empty()).then_some(Finding::ChainsBypassed { services: bypassed });
    found.conclusive.extend(uncallable.chain(bypassed));
    add_imports(reader, input, found);
}

/// Returns the reason why no mesh call to an export can succeed. An export whose own instances are
/// all critical is left to the finding about those instances.
fn call_problem(export: Export<'_>, gateways: &[CheckServiceNode]) -> Option<&'static str> {
    let Export { reader, partition, service, .. } = export;
    let route = export.route(!gateways.is_empty());
    let instances = reader.exported_instances(partition, service);
    let endpoints = if gateways.is_empty() { &route.direct_endpoints } else { gateways };
    if !gateways.is_empty() && is_down(gateways) {
        Some("no mesh gateway is healthy")
    } else if !instances.is_empty() && is_down(&instances) {
        None
    } else if endpoints.is_empty() && instances.is_empty() && export.is_rerouted() {
        Some("only a mesh gateway applies its router, splitter or redirect, and none is registered")
    } else if endpoints.is_empty() || !is_in_mesh(export) {
        None
    } else {
        let is_down = is_down(endpoints) || route.target_health == CheckStatus::Critical;
        is_down.then_some("no sidecar or terminating gateway leads to a healthy instance")
    }
}

/// Returns `true` if the export has mesh endpoints, or config entries reroute its calls. A resolver
/// that only leads to the service itself does not put it in the mesh.
fn is_in_mesh(export: Export<'_>) -> bool {
    export.is_rerouted() || !export.route(false).direct_endpoints.is_empty()
}

/// Reports the imported services of which some or all mesh endpoints get no calls. A service whose
/// instances are all critical is skipped, because it has another finding.
fn add_imports(reader: &Reader<'_>, input: &DiagnosisInput<'_>, found: &mut Findings) {
    let peering = &input.row.peering;
    let query = query::ImportedInstances {
        partition: peering.partition.clone(),
        namespace: ALL_NAMESPACES.into(),
        peer: peering.name.clone(),
    };
    let mut by_service: BTreeMap<QualifiedName, (Vec<_>, Vec<_>)> = BTreeMap::new();
    for row in reader.query(&query).unwrap_or_default() {
        let service = &row.service;
        let is_proxy = !service.kind.is_typical();
        let name =
            if is_proxy { &service.proxy.destination_service_name } else { &service.service };
        let name = QualifiedName { namespace: service.namespace.clone(), name: name.clone() };
        let (instances, proxies) = by_service.entry(name).or_default();
        let rows = if is_proxy { proxies } else { instances };
        rows.push(row);
    }
    by_service.retain(|_, (instances, proxies)| {
        !proxies.is_empty() && (instances.is_empty() || !instances.iter().all(is_critical))
    });
    let with_status = |status: Status| {
        let services: Vec<Str> = by_service
            .iter()
            .filter(|(_, (_, proxies))| Availability::of(proxies).status() == status)
            .map(|(name, _)| display_name(name))
            .collect();
        (!services.is_empty()).then_some(services)
    };
    if let Some(services) = with_status(Status::Broken) {
        found.conclusive.push(Finding::ImportsUncallable { services });
    }
    if let Some(services) = with_status(Status::Warning) {
        let reason = format!("some sidecars or mesh gateways in {} are unhealthy", peering.name);
        found.inconclusive.push(Finding::CallsDegraded { services, reason });
    }
}

fn is_down(instances: &[CheckServiceNode]) -> bool {
    Availability::of(instances).status() == Status::Broken
}
