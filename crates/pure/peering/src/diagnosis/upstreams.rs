//! Findings about upstreams of local sidecars that name the peer, but have no endpoint there.

use std::collections::BTreeSet;

use model::{QualifiedName, Scope, Str, catalog::CONNECT_PROXY, peering::Finding};
use state::{Reader, ServiceQuery, query};

use super::{DiagnosisInput, Findings, services::display_name};

pub(super) fn add_findings(reader: &Reader<'_>, input: &DiagnosisInput<'_>, found: &mut Findings) {
    let peering = &input.row.peering;
    let scope = Scope::peer(&peering.partition, &peering.name);
    let (mut outside_mesh, mut not_imported) = (Vec::new(), Vec::new());
    for destination in destinations(reader, &peering.partition, &peering.name) {
        let shown = display_name(&destination);
        let QualifiedName { namespace, name } = destination;
        if !reader.mesh_registrations(&scope, &namespace, &name).is_empty() {
            continue;
        }
        let (scope, tags) = (scope.clone(), Vec::new());
        let query = ServiceQuery { scope, namespace, name, connect: false, tags };
        match reader.query(&query).is_empty() {
            true => not_imported.push(shown),
            false => outside_mesh.push(shown),
        }
    }
    if !outside_mesh.is_empty() {
        found.firm.push(Finding::ImportsOutsideMesh { services: outside_mesh });
    }
    // Scripts wait for a healthy peering before the first export, so this keeps the verdict.
    if !not_imported.is_empty() {
        found.doubts.push(Finding::UpstreamsNotImported { services: not_imported });
    }
}

/// Returns the services at `peer` for which a sidecar in `partition` has an explicit upstream.
fn destinations(reader: &Reader<'_>, partition: &Str, peer: &str) -> BTreeSet<QualifiedName> {
    let query =
        query::InstancesOfKind { scope: Scope::local(partition), kind: CONNECT_PROXY.into() };
    let mut destinations = BTreeSet::new();
    for sidecar in reader.query(&query) {
        let upstreams = sidecar.service.proxy.upstreams.iter().filter(|upstream| {
            // A peering belongs to one partition, and a prepared query selects its own targets.
            let target = &upstream.destination_partition;
            upstream.destination_peer.eq_ignore_ascii_case(peer)
                && (target.is_empty() || target.eq_ignore_ascii_case(partition))
                && &*upstream.destination_type != "prepared_query"
        });
        destinations.extend(upstreams.map(|upstream| QualifiedName {
            namespace: match upstream.destination_namespace.is_empty() {
                true => sidecar.service.namespace.clone(),
                false => upstream.destination_namespace.clone(),
            },
            name: upstream.destination_name.clone(),
        }));
    }
    destinations
}
