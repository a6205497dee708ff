//! Findings about the services that are imported from a connected peer, and about the upstreams
//! that lead there.

use std::collections::{BTreeMap, BTreeSet};

use model::{
    CheckServiceNode, QualifiedName, Scope, Str, Tenancy,
    peering::{Finding, Peering, ServiceHealth},
    tenancy::{ALL_NAMESPACES, DEFAULT},
};
use state::{Reader, query};

use super::{
    DiagnosisInput, Findings,
    instances::{health, if_down, shown},
    report::{Report, pluralize, ratio},
};
use crate::{
    address::ServerMachines,
    destination::service_in,
    health::{availability, gets_calls},
    quota,
    report::Status,
    terms,
    topology::{Link, Links, Origin},
};

#[derive(Default)]
pub(super) struct Import {
    instances: Vec<CheckServiceNode>,
    /// The service's sidecars, or the mesh gateways in their place.
    pub(super) proxies: Vec<CheckServiceNode>,
}

pub(super) type Imports = BTreeMap<QualifiedName, Import>;

pub(super) fn read(reader: &Reader<'_>, peering: &Peering) -> Imports {
    let query = query::ImportedInstances {
        partition: peering.partition.clone(),
        namespace: ALL_NAMESPACES.into(),
        peer: peering.name.clone(),
    };
    let mut imports = Imports::new();
    for row in reader.query(&query).unwrap_or_default() {
        let service = &row.service;
        let is_proxy = !service.kind.is_typical();
        let name =
            if is_proxy { &service.proxy.destination_service_name } else { &service.service };
        let name = QualifiedName { namespace: service.namespace.clone(), name: name.clone() };
        let import = imports.entry(name).or_default();
        let rows = if is_proxy { &mut import.proxies } else { &mut import.instances };
        rows.push(row);
    }
    imports
}

/// Returns the health and the DNS name of each service that has instances.
pub(super) fn list(imports: &Imports, peer: &str, domain: &str) -> Vec<ServiceHealth> {
    let with_dns_name = |(name, import): (&QualifiedName, &Import)| {
        let namespace = match &*name.namespace {
            DEFAULT => String::new(),
            namespace => format!("{namespace}.ns."),
        };
        let dns = format!("{}.service.{namespace}{peer}.peer.{domain}", name.name);
        health(name, &import.instances, dns.into())
    };
    imports.iter().filter(|(_, it)| !it.instances.is_empty()).map(with_dns_name).collect()
}

/// Returns the links to peers on which local proxies depend, because no failover replaces them.
pub(super) fn upstreams(reader: &Reader<'_>, partition: &Str, datacenter: &Str) -> Vec<Link> {
    let tenancy = Tenancy::all_namespaces(partition);
    let mut links = Links::read(reader, &tenancy, datacenter, None).into_ports();
    let failovers = links.iter().filter(|it| matches!(it.origin, Origin::Failover(_)));
    let with_failover: BTreeSet<_> = failovers.flat_map(|it| it.upstreams.clone()).collect();
    links.retain(|Link { destination, origin, upstreams, port, .. }| {
        // An upstream in another partition cannot use this one's peerings.
        let is_here =
            *origin != Origin::Upstream || destination.partition.eq_ignore_ascii_case(partition);
        !destination.peer.is_local()
            && destination.is_in_catalog()
            && is_here
            && (port.is_some() || !upstreams.is_subset(&with_failover))
    });
    links
}

pub(super) fn add_findings(
    input: &DiagnosisInput<'_>,
    imports: &Imports,
    found: &mut Findings<'_>,
) {
    let peer = found.context.peer;
    let machines = ServerMachines::read(input.store);
    let mut critical = Vec::new();
    let mut uncallable = Vec::new();
    let mut degraded = Vec::new();
    let mut loopback = Vec::new();
    for (name, Import { instances, proxies }) in imports {
        // If a service has proxies, only their addresses count, because the application behind a
        // sidecar may listen on loopback.
        let dialed = if proxies.is_empty() { instances } else { proxies };
        if dialed.iter().any(|it| machines.is_misdirected(it, input.row)) {
            loopback.push(shown(name));
        }
        let in_service = proxies.iter().filter(|it| gets_calls(it, false)).count();
        match (if_down(name, instances), availability(in_service, proxies.len())) {
            (Some(service), _) => critical.push(service),
            (None, Status::Broken) if !proxies.is_empty() => uncallable.push(shown(name)),
            (None, Status::Warning) => degraded.push(shown(name)),
            (None, _) => {}
        }
    }
    let purpose = format!("To see the cause, run this on {peer}:");
    let command = found.context.remote_health_command();
    if !critical.is_empty() {
        let total = found.context.imported.len();
        let lines = critical.iter().map(|service| {
            let places = service.instances.iter().map(|it| format!("{} ({})", it.node, it.address));
            format!(
                "{}   {}, critical: {}. DNS answers NXDOMAIN until one is healthy.",
                service.name,
                pluralize(service.instances.len(), "instance"),
                places.collect::<Vec<_>>().join(", ")
            )
        });
        let summary = ratio(critical.len(), total, "service", "healthy instance");
        let report =
            Report::new(summary).with_lines(lines).with_step(&purpose, command, "").in_peer(peer);
        found.add(Finding::ImportsCritical { total, services: critical }, true, report);
    }
    if !uncallable.is_empty() {
        let count = pluralize(uncallable.len(), "service");
        let report = Report::new(format!("{count} cannot be called through the mesh"))
            .with_cause(&uncallable, "the mesh gateways or sidecars are critical")
            .with_step(&purpose, command, "")
            .in_peer(peer);
        found.add(Finding::ImportsUncallable { services: uncallable }, true, report);
    }
    if !degraded.is_empty() {
        let count = pluralize(degraded.len(), "service");
        let reason = format!("some sidecars or mesh gateways in {peer} are unhealthy");
        let report = Report::new(format!("some endpoints of {count} get no calls"))
            .with_cause(&degraded, &reason)
            .with_step(&purpose, command, "")
            .in_peer(peer);
        found.add(Finding::CallsDegraded { services: degraded, reason }, false, report);
    }
    if !loopback.is_empty() {
        let report = Report::new(format!("{peer} exports a loopback address"))
            .with_cause(&loopback, &format!("{peer} exports it with a loopback address"));
        found.add_with_remedy(Finding::LoopbackImported { services: loopback }, true, report);
    }
}

/// Adds the destinations of `links` that have no mesh endpoint.
pub(super) fn add_upstreams(input: &DiagnosisInput<'_>, links: &[Link], found: &mut Findings<'_>) {
    let reader = Reader::new(input.store);
    let Peering { partition, name: peer, .. } = &input.row.peering;
    let scope = Scope::peer(partition, peer);
    let names = links.iter().map(|it| (&it.destination.namespace, &it.destination.name));
    let mut outside_mesh = Vec::new();
    let mut not_imported = Vec::new();
    for (namespace, name) in names.collect::<BTreeSet<_>>() {
        let name = QualifiedName { namespace: namespace.clone(), name: name.clone() };
        let service = service_in(partition, &name);
        if let Some(hop) = terms::not_allowed(input.row, &name) {
            found.add_coded(&hop.with_status(Status::Warning), false);
            continue;
        }
        // The advice to export the service would be wrong if the import quota may reject it.
        let hop =
            input.row.live.as_ref().and_then(|it| quota::import_hop(it, peer, &service, false));
        if hop.is_some_and(|hop| hop.status != Status::Warning)
            || !reader.mesh_registrations(&scope, namespace, &name.name).is_empty()
        {
            continue;
        }
        let is_imported = input.store.has_imported(partition, peer, &name);
        let list = if is_imported { &mut outside_mesh } else { &mut not_imported };
        list.push(shown(&name));
    }
    if !outside_mesh.is_empty() {
        let count = pluralize(outside_mesh.len(), "upstream");
        let report = Report::new(format!("{peer} exports no sidecar for {count}"))
            .with_cause(&outside_mesh, "imported without a sidecar, so calls to it fail");
        found.add_with_remedy(Finding::ImportsOutsideMesh { services: outside_mesh }, true, report);
    }
    // A missing import must not change the verdict, because scripts wait for a healthy peering
    // before they export the first service.
    if !not_imported.is_empty() {
        let count = pluralize(not_imported.len(), "upstream");
        let report = Report::new(format!("nothing is imported for {count}"))
            .with_cause(&not_imported, "not imported, so calls to it fail");
        let finding = Finding::UpstreamsNotImported { services: not_imported };
        found.add_with_remedy(finding, false, report);
    }
}
