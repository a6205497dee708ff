//! Findings about mesh calls across a connected peering: services whose instances are healthy, but
//! which the other cluster's proxies cannot call.

use std::collections::BTreeMap;

use model::{
    CheckServiceNode, CheckStatus, QualifiedName, Str, Tenancy, config_entry::Subset,
    intention::Service, peering::Finding, tenancy::ALL_NAMESPACES,
};
use peering::{Export, best_status};
use state::{Reader, exports::is_mesh_service, query};

use super::{DiagnosisInput, services::display_name};
use crate::destination::delivery_fault;

/// Maximum number of causes that one finding lists.
const MAX_CAUSES: usize = 5;

pub(super) fn mesh_findings(reader: &Reader<'_>, input: &DiagnosisInput<'_>) -> Vec<Finding> {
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
    uncallable.chain(bypassed).chain(find_uncallable_imports(reader, input)).collect()
}

/// Applies the rules of the trace to each export in the mesh.
pub(super) fn delivery_finding(reader: &Reader<'_>, input: &DiagnosisInput<'_>) -> Option<Finding> {
    let peering = &input.row.peering;
    let datacenter = Str::from(input.local_name);
    let with_cause = |export: QualifiedName| {
        let name = display_name(&export);
        let tenancy = Tenancy { partition: peering.partition.clone(), namespace: export.namespace };
        let service = Service { name: export.name, tenancy };
        let fault = delivery_fault(reader, input.leader, &peering.name, service, &datacenter)?;
        Some((name, fault.summary))
    };
    let exports = reader.exports(&peering.partition).to_peer(&peering.name).into_iter();
    let in_mesh = exports.filter(|export| is_mesh_service(reader, &peering.partition, export));
    let (services, mut causes): (Vec<_>, Vec<_>) = in_mesh.filter_map(with_cause).unzip();
    causes.dedup();
    causes.truncate(MAX_CAUSES);
    (!services.is_empty())
        .then(|| Finding::ExportsUncallable { services, reason: causes.join("; ") })
}

/// Returns the reason why no call to an export can succeed. An export whose own instances are all
/// critical has another finding.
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

/// Returns `false` for a service outside the mesh that merely has a resolver for itself.
fn is_in_mesh(export: Export<'_>) -> bool {
    export.is_rerouted() || !export.route(false).direct_endpoints.is_empty()
}

/// Finds the imported services whose mesh endpoints are all critical while DNS still returns them,
/// or which have only mesh endpoints.
fn find_uncallable_imports(reader: &Reader<'_>, input: &DiagnosisInput<'_>) -> Option<Finding> {
    let peering = &input.row.peering;
    let query = query::ImportedInstances {
        partition: peering.partition.clone(),
        namespace: ALL_NAMESPACES.into(),
        peer: peering.name.clone(),
    };
    let mut by_service: BTreeMap<QualifiedName, (Vec<_>, Vec<_>)> = BTreeMap::new();
    for row in reader.query(&query)? {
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
        !proxies.is_empty() && is_down(proxies) && (instances.is_empty() || !is_down(instances))
    });
    let services: Vec<Str> = by_service.keys().map(display_name).collect();
    (!services.is_empty()).then_some(Finding::ImportsUncallable { services })
}

fn is_down(instances: &[CheckServiceNode]) -> bool {
    best_status(instances, &Subset::default()) == CheckStatus::Critical
}
