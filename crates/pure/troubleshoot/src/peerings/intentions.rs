//! Findings about the intentions that govern a peer's calls to the exports.

use model::{QualifiedName, Str, Tenancy, intention::Service, peering::Finding};
use peering::Export;
use state::{Reader, exports::is_mesh_service};

use super::{DiagnosisInput, Findings, services::display_name};
use crate::authorization::{admits_peer, needs_jwt};

/// Adds the exports in the mesh that no service of the peer may call. That may be intended, so it
/// is only informational unless it applies to every export.
pub(super) fn add_findings(reader: &Reader<'_>, input: &DiagnosisInput<'_>, found: &mut Findings) {
    let peering = &input.row.peering;
    let partition = &*peering.partition;
    let datacenter = &Str::from(input.local_name);
    let has_gateways = !reader.mesh_gateways(partition).is_empty();
    let denies = |target: &QualifiedName| {
        !admits_peer(&rules(reader, input, target), &peering.name, input.default_allow)
    };
    let is_denied = |service: &&QualifiedName| {
        let export = Export { reader, datacenter, partition, service };
        if !has_gateways {
            return !export.route(false).direct_endpoints.is_empty() && denies(service);
        }
        // Check the targets of the export's discovery chain, because intentions apply to the
        // services at which a call ends.
        let targets = || export.target_names().filter(|targets| !targets.is_empty());
        is_mesh_service(reader, partition, service)
            && targets().is_some_and(|targets| targets.iter().all(denies))
    };
    let exports = reader.exports(partition).to_peer(&peering.name);
    let services: Vec<Str> = exports.iter().filter(is_denied).map(display_name).collect();
    if !services.is_empty() {
        let is_informational = services.len() < exports.len();
        found.add(Finding::NoAllowingIntention { services }, is_informational);
    }
}

/// Finds those of the exports `outside` the mesh that have an intention of their own. They work
/// through DNS, but the intention suggests that they were meant to be called through the mesh.
pub(super) fn find_unenforced(
    reader: &Reader<'_>,
    input: &DiagnosisInput<'_>,
    outside: &[QualifiedName],
) -> Option<Finding> {
    let has_intention = |service: &&QualifiedName| {
        let mut own = rules(reader, input, service);
        own.retain(|rule| &*rule.destination != "*");
        admits_peer(&own, &input.row.peering.name, false)
    };
    let services: Vec<Str> = outside.iter().filter(has_intention).map(display_name).collect();
    (!services.is_empty()).then_some(Finding::ExportsOutsideMesh { services })
}

/// Returns `true` if some of the peer's requests to the export need a JWT.
pub(super) fn requires_jwt(
    reader: &Reader<'_>,
    input: &DiagnosisInput<'_>,
    service: &QualifiedName,
) -> bool {
    let peering = &input.row.peering;
    let partition = &*peering.partition;
    let datacenter = &Str::from(input.local_name);
    let export = Export { reader, datacenter, partition, service };
    let targets =
        if reader.mesh_gateways(partition).is_empty() { None } else { export.target_names() };
    let targets = targets.unwrap_or_else(|| vec![service.clone()]);
    let mut all = targets.iter().flat_map(|target| rules(reader, input, target));
    all.any(|rule| rule.source.peer.matches(&peering.name) && needs_jwt(&rule))
}

fn rules(
    reader: &Reader<'_>,
    input: &DiagnosisInput<'_>,
    service: &QualifiedName,
) -> Vec<mesh::Rule> {
    let partition = input.row.peering.partition.clone();
    let tenancy = Tenancy { partition, namespace: service.namespace.clone() };
    mesh::rules_for(reader, &Service { name: service.name.clone(), tenancy })
}
