//! Findings about upstreams of local sidecars that lead to the peer, but have no endpoint there.

use std::collections::BTreeSet;

use model::{
    QualifiedName, Scope, ServiceKind, Str, Tenancy,
    config_entry::{EntryKind, ServiceResolver},
    intention::Service,
    peering::{Finding, Peering},
};
use peering::{target_name, used_resolvers};
use state::{Reader, ServiceQuery, exports::export_chain, query};

use super::{DiagnosisInput, Findings, services::display_name};
use crate::{quota, report::Status};

pub(super) fn add_findings(reader: &Reader<'_>, input: &DiagnosisInput<'_>, found: &mut Findings) {
    let peering = &input.row.peering;
    let scope = Scope::peer(&peering.partition, &peering.name);
    let mut outside_mesh = Vec::new();
    let mut not_imported = Vec::new();
    for destination in destinations(reader, input) {
        if may_exceed_quota(input, &destination) {
            continue;
        }
        let shown = display_name(&destination);
        let QualifiedName { namespace, name } = destination;
        if !reader.mesh_registrations(&scope, &namespace, &name).is_empty() {
            continue;
        }
        let scope = scope.clone();
        let tags = Vec::new();
        let query = ServiceQuery { scope, namespace, name, connect: false, tags };
        if reader.query(&query).is_empty() {
            not_imported.push(shown)
        } else {
            outside_mesh.push(shown)
        }
    }
    if !outside_mesh.is_empty() {
        found.conclusive.push(Finding::ImportsOutsideMesh { services: outside_mesh });
    }
    // A missing import must not change the verdict, because scripts wait for a healthy peering
    // before they export the first service.
    if !not_imported.is_empty() {
        found.inconclusive.push(Finding::UpstreamsNotImported { services: not_imported });
    }
}

/// Returns `true` if the import quota would explain why the service has no endpoint. The advice to
/// export it would then be wrong.
fn may_exceed_quota(input: &DiagnosisInput<'_>, service: &QualifiedName) -> bool {
    let Peering { partition, name: peer, .. } = &input.row.peering;
    let tenancy = Tenancy { partition: partition.clone(), namespace: service.namespace.clone() };
    let service = Service { name: service.name.clone(), tenancy };
    let hop = input.row.live.as_ref().and_then(|it| quota::import_hop(it, peer, &service, false));
    hop.is_some_and(|hop| hop.status != Status::Warning)
}

/// Returns the services at the peer to which the explicit upstreams of local sidecars lead.
fn destinations(reader: &Reader<'_>, input: &DiagnosisInput<'_>) -> BTreeSet<QualifiedName> {
    let Peering { partition, name: peer, .. } = &input.row.peering;
    let scope = Scope::local(partition);
    let kind = ServiceKind::ConnectProxy;
    let mut at_peer = BTreeSet::new();
    let mut local = BTreeSet::new();
    for sidecar in reader.query(&query::InstancesOfKind { scope, kind }) {
        // Skip upstreams in other partitions, which cannot use this peering, and prepared queries,
        // which select their own targets.
        let upstreams = sidecar.service.proxy.upstreams.iter().filter(|upstream| {
            let target = &upstream.destination_partition;
            (target.is_empty() || target.eq_ignore_ascii_case(partition))
                && &*upstream.destination_type != "prepared_query"
        });
        for upstream in upstreams {
            let namespace = if upstream.destination_namespace.is_empty() {
                sidecar.service.namespace.clone()
            } else {
                upstream.destination_namespace.clone()
            };
            let service = QualifiedName { namespace, name: upstream.destination_name.clone() };
            if upstream.destination_peer.is_local() {
                local.insert(service);
            } else if upstream.destination_peer.matches(peer) {
                at_peer.insert(service);
            }
        }
    }
    // Fast path: skip compiling each upstream's chain unless a resolver redirects to the peer.
    if has_redirect(reader, partition, peer) {
        at_peer.extend(local.iter().flat_map(|service| redirect_targets(reader, input, service)));
    }
    at_peer
}

fn has_redirect(reader: &Reader<'_>, partition: &Str, peer: &str) -> bool {
    let tenancy = Tenancy::all_namespaces(partition);
    let kind = ServiceResolver::KIND.into();
    let entries = reader.query(&query::ConfigEntryList { tenancy, kind });
    let mut redirects = entries.iter().filter_map(|it| ServiceResolver::of(it)?.redirect.as_ref());
    redirects.any(|redirect| redirect.peer.matches(peer))
}

/// Returns the services at the peer to which the discovery chain of the local `service` sends
/// calls, except those that have a failover.
fn redirect_targets(
    reader: &Reader<'_>,
    input: &DiagnosisInput<'_>,
    service: &QualifiedName,
) -> Vec<QualifiedName> {
    let Peering { partition, name: peer, .. } = &input.row.peering;
    let Some(chain) = export_chain(reader, partition, service, &input.local_name.into()) else {
        return Vec::new();
    };
    let resolvers = used_resolvers(&chain).into_iter().filter(|it| it.failover.is_none());
    let targets = resolvers.filter_map(|resolver| chain.targets.get(&resolver.target));
    targets.filter(|target| target.peer.matches(peer)).map(target_name).collect()
}
