//! Findings about the sidecars and mesh gateways at which calls across a peering arrive.

use std::{collections::BTreeMap, net::IpAddr};

use model::{
    CheckServiceNode, CheckStatus, QualifiedName, Str, Tenancy,
    intention::{PeerIntentions, Service},
    peering::{Finding, StoredPeering},
    tenancy::ALL_NAMESPACES,
};
use state::{
    Reader, Store,
    exports::{is_mesh_service, terminating_gateways},
    query,
};

use super::{
    DiagnosisInput,
    services::{display_name, summarize_unhealthy_service},
};
use crate::store_route::Export;

/// Maximum number of critical proxy services that a finding lists.
const MAX_PROXIES: usize = 20;

/// Returns `true` for a host that means the machine of the client that dials it.
pub fn is_loopback(host: &str) -> bool {
    let ip = host.trim_matches(['[', ']']).parse::<IpAddr>().map(|ip| ip.to_canonical());
    host.eq_ignore_ascii_case("localhost")
        || ip.is_ok_and(|ip| ip.is_loopback() || ip.is_unspecified())
}

/// Returns `true` if peers dial the instance at a loopback address although its node has another
/// one. A cluster whose nodes are on the loopback interface shares a machine with its peers.
pub fn has_stray_loopback(instance: &CheckServiceNode) -> bool {
    is_loopback(instance.dial_address(true).0) && !is_loopback(&instance.node.address)
}

/// Returns the host and port of each healthy imported sidecar or mesh gateway, with the services
/// behind it. Those that are reported for their loopback address are omitted.
pub fn imported_endpoints(store: &Store, row: &StoredPeering) -> BTreeMap<(Str, u16), Vec<Str>> {
    let mut endpoints: BTreeMap<_, Vec<Str>> = BTreeMap::new();
    for proxy in imported_rows(&Reader::new(store), row) {
        if proxy.service.kind.is_empty() || is_critical(&proxy) || is_misdirected(&proxy, row) {
            continue;
        }
        let (host, port) = proxy.dial_address(true);
        let services = endpoints.entry((host.clone(), port)).or_default();
        let name = display_name(&imported_name(&proxy));
        if services.last() != Some(&name) {
            services.push(name);
        }
    }
    endpoints
}

pub(super) fn endpoint_findings(reader: &Reader<'_>, input: &DiagnosisInput<'_>) -> Vec<Finding> {
    let (row, datacenter) = (input.row, &Str::from(input.local_name));
    let partition = &*row.peering.partition;
    let gateways = reader.mesh_gateways(partition);
    let has_gateways = !gateways.is_empty();
    let (mut proxies, mut loopback, mut outside) = (Vec::new(), Vec::new(), Vec::new());
    let mut uses_gateways = false;
    for service in &reader.exports_to(partition, &row.peering.name) {
        let export = Export { reader, datacenter, partition, service };
        let is_in_mesh = is_mesh_service(reader, partition, service);
        let own = match (is_in_mesh, has_gateways) {
            (false, _) => reader.exported_instances(partition, service),
            (true, false) => export.route(false).direct_endpoints,
            (true, true) => Vec::new(),
        };
        let dialed = if is_in_mesh && has_gateways { &gateways } else { &own };
        if dialed.iter().any(|instance| is_misdirected(instance, row)) {
            loopback.push(display_name(service));
        }
        if !is_in_mesh {
            outside.extend((!own.is_empty()).then(|| service.clone()));
            continue;
        }
        uses_gateways |= has_gateways;
        let targets = has_gateways.then(|| export.target_names()).flatten();
        for target in targets.unwrap_or_else(|| vec![service.clone()]) {
            proxies.extend(reader.sidecars(partition, &target));
            proxies.extend(terminating_gateways(reader, partition, &target));
        }
    }
    proxies.extend(gateways.into_iter().filter(|_| uses_gateways));
    let loopback =
        (!loopback.is_empty()).then_some(Finding::LoopbackExported { services: loopback });
    [
        find_critical_proxies(proxies),
        loopback,
        find_loopback_imports(reader, row),
        find_unenforced_intentions(reader, row, outside),
    ]
    .into_iter()
    .flatten()
    .collect()
}

fn find_critical_proxies(proxies: Vec<CheckServiceNode>) -> Option<Finding> {
    let mut by_service: BTreeMap<QualifiedName, Vec<CheckServiceNode>> = BTreeMap::new();
    for proxy in proxies.into_iter().filter(|it| !it.service.kind.is_empty() && is_critical(it)) {
        let (namespace, name) = (proxy.service.namespace.clone(), proxy.service.service.clone());
        let rows = by_service.entry(QualifiedName { namespace, name }).or_default();
        if !rows
            .iter()
            .any(|it| it.node.node == proxy.node.node && it.service.id == proxy.service.id)
        {
            rows.push(proxy);
        }
    }
    let proxies = by_service.iter().map(|(name, rows)| summarize_unhealthy_service(name, rows));
    let proxies: Vec<_> = proxies.take(MAX_PROXIES).collect();
    (!proxies.is_empty()).then_some(Finding::ProxiesCritical { proxies })
}

/// An application behind a sidecar may well listen on loopback, so only its proxies count.
fn find_loopback_imports(reader: &Reader<'_>, row: &StoredPeering) -> Option<Finding> {
    let mut by_service: BTreeMap<QualifiedName, (bool, Option<bool>)> = BTreeMap::new();
    for instance in imported_rows(reader, row) {
        let (instances, proxies) = by_service.entry(imported_name(&instance)).or_default();
        let flag =
            if instance.service.kind.is_empty() { instances } else { proxies.get_or_insert(false) };
        *flag |= is_misdirected(&instance, row);
    }
    by_service.retain(|_, (instances, proxies)| proxies.unwrap_or(*instances));
    let services: Vec<Str> = by_service.keys().map(display_name).collect();
    (!services.is_empty()).then_some(Finding::LoopbackImported { services })
}

/// An export outside the mesh is fine for DNS. An intention of its own shows that it was meant to
/// be called through the mesh.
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

fn imported_rows(reader: &Reader<'_>, row: &StoredPeering) -> Vec<CheckServiceNode> {
    let (partition, peer) = (row.peering.partition.clone(), row.peering.name.clone());
    let query = query::ImportedInstances { partition, namespace: ALL_NAMESPACES.into(), peer };
    reader.query(&query).unwrap_or_default()
}

fn imported_name(CheckServiceNode { service, .. }: &CheckServiceNode) -> QualifiedName {
    let is_proxy = !service.kind.is_empty();
    let name = if is_proxy { &service.proxy.destination_service_name } else { &service.service };
    QualifiedName { namespace: service.namespace.clone(), name: name.clone() }
}

fn is_critical(instance: &CheckServiceNode) -> bool {
    instance.status() >= CheckStatus::Critical
}

/// A dialer also knows from the peer's server addresses that the peer is on another machine.
fn is_misdirected(instance: &CheckServiceNode, row: &StoredPeering) -> bool {
    let is_remote = |address: &Str| address.rsplit_once(':').is_some_and(|it| !is_loopback(it.0));
    let servers = row.dial_addresses();
    let is_peer_remote = !servers.is_empty() && servers.iter().all(is_remote);
    has_stray_loopback(instance) || (is_peer_remote && is_loopback(instance.dial_address(true).0))
}
