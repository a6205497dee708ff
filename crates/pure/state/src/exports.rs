//! Resolves the `exported-services` entry into the services and instances visible to each peer.
//!
//! Only a mesh gateway applies discovery chains to a peer's calls. While a partition has none, a
//! resolver, router or splitter therefore adds no name to `*` and gives no access to its targets.

mod affected;
mod consumers;
mod control_plane;
mod links;
mod mesh;
mod ports;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use model::{
    CheckServiceNode, ConfigEntry, PeerName, QualifiedName, Scope, ServiceKind, ServiceName, Str,
    Tenancy,
    catalog::SIDECAR_SUFFIX,
    config_entry::{EntryKind, ExportedService, GroupMember, TerminatingGateway},
    tenancy::{ALL_NAMESPACES, DEFAULT, default_name},
};
use serde::{Deserialize, Serialize};

pub use affected::Affected;
pub use links::{
    gateway_registrations, has_mesh_gateway, is_outbound_only, retain_verified_gateways,
};
pub use mesh::{MeshExport, export_chain, is_mesh_service, terminating_gateways};
pub use ports::{
    AnnouncedPorts, ListedPorts, WithheldPorts, WithheldReason, announced_ports, older_gateway,
};

use self::{
    consumers::ConsumerResolver,
    links::{chain_name, chain_names, watch_kinds},
};
use crate::{
    Reader, Store,
    feed::InstanceGroup,
    keys::{name_prefix, namespace_prefix, scope_prefix},
    service_query::ServiceQuery,
};

/// One row of `/v1/exported-services`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ResolvedExport {
    pub service: ServiceName,
    /// The exporting partition.
    #[serde(default = "default_name", skip_serializing_if = "is_default")]
    pub partition: Str,
    #[serde(default = "default_name", skip_serializing_if = "is_default")]
    pub namespace: Str,
    pub consumers: Consumers,
}

fn is_default(name: &str) -> bool {
    name == DEFAULT
}

/// Consumers of an exported service.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Consumers {
    /// Names of the consuming peers, sorted.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub peers: BTreeSet<PeerName>,
    /// Partitions of this cluster, sorted.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub partitions: BTreeSet<Str>,
}

impl Store {
    /// Returns the lowercase names of the services imported from a peer.
    pub fn imported_names(&self, partition: &str, peer: &str) -> Vec<QualifiedName> {
        let prefix = scope_prefix(&Scope::peer(partition, peer));
        let names = self.services_by_name.groups(&prefix, 4).filter_map(|key| {
            let [_, _, namespace, name, ..] = key.parts_exact::<6>()?;
            Some(QualifiedName { namespace: namespace.into(), name: name.into() })
        });
        names.collect()
    }

    /// Returns `true` if the service is among [`Self::imported_names`].
    pub fn has_imported(&self, partition: &str, peer: &str, service: &QualifiedName) -> bool {
        let prefix = name_prefix(&Scope::peer(partition, peer), &service.namespace, &service.name);
        self.services_by_name.range(&prefix).next().is_some()
    }
}

impl Reader<'_> {
    /// Returns `true` if a local service has a sidecar or a Connect-native instance.
    pub fn has_proxy(&self, partition: &str, service: &QualifiedName) -> bool {
        let prefix = name_prefix(&Scope::local(partition), &service.namespace, &service.name);
        self.has_rows(&self.store.services_by_destination, &prefix)
    }

    /// Returns the local instances of an exported service. Proxies, gateways and imported instances
    /// are excluded.
    pub fn exported_instances(
        &self,
        partition: &str,
        service: &QualifiedName,
    ) -> Vec<CheckServiceNode> {
        if service.name.ends_with(SIDECAR_SUFFIX) {
            return Vec::new();
        }
        let mut instances = self.service_instances(&ServiceQuery {
            scope: Scope::local(partition),
            namespace: service.namespace.clone(),
            name: service.name.clone(),
            connect: false,
            tags: Vec::new(),
        });
        instances.retain(|instance| instance.service.kind.is_typical());
        instances
    }

    /// Returns a service's sidecars and Connect-native instances. They are exported when there is
    /// no mesh gateway.
    pub fn sidecars(&self, partition: &str, service: &QualifiedName) -> Vec<CheckServiceNode> {
        self.service_instances(&ServiceQuery {
            scope: Scope::local(partition),
            namespace: service.namespace.clone(),
            name: service.name.clone(),
            connect: true,
            tags: Vec::new(),
        })
    }

    /// Returns a partition's verified mesh gateways in a stable order, because the peer identifies
    /// them by position (peering/T-27 in `tests/inventory/peering.md`).
    pub fn mesh_gateways(&self, partition: &str) -> Vec<CheckServiceNode> {
        let mut gateways =
            InstanceGroup::of_kind(&Scope::local(partition), &ServiceKind::MeshGateway).read(self);
        retain_verified_gateways(self, &mut gateways);
        gateways
    }
}

/// The exports of one partition, with wildcards and sameness groups resolved on demand.
#[derive(Debug)]
pub struct PartitionExports<'r, 's> {
    reader: &'r Reader<'s>,
    partition: &'r str,
    /// The partition's `exported-services` entry.
    entry: Option<Arc<ConfigEntry>>,
}

impl<'s> Reader<'s> {
    pub fn exports<'r>(&'r self, partition: &'r str) -> PartitionExports<'r, 's> {
        let entry = self.entry(&Tenancy::of_partition(partition), "exported-services", partition);
        PartitionExports { reader: self, partition, entry }
    }
}

impl PartitionExports<'_, '_> {
    /// Returns the exports that a mesh gateway of the partition forwards, sorted, and without two
    /// names that differ only in case. The result does not depend on health checks.
    pub fn in_mesh(&self) -> Vec<MeshExport> {
        watch_kinds(self.reader, self.partition, &[TerminatingGateway::KIND]);
        let peerings = self.reader.peerings(self.partition);
        let live = peerings.iter().filter(|row| row.admits_calls());
        let live: BTreeSet<&PeerName> = live.map(|row| &row.peering.name).collect();
        let mut exports: BTreeMap<QualifiedName, MeshExport> = BTreeMap::new();
        for export in self.resolved() {
            let service = QualifiedName { namespace: export.namespace, name: export.service };
            let mut peers = export.consumers.peers;
            peers.retain(|peer| live.contains(peer));
            if !peers.is_empty() && is_mesh_service(self.reader, self.partition, &service) {
                let entry = exports.entry(service.case_folded());
                let new = || MeshExport { service, peers: BTreeSet::new() };
                entry.or_insert_with(new).peers.append(&mut peers);
            }
        }
        exports.into_values().collect()
    }

    /// Returns the sorted names of the services exported to `peer`. A service exported by exact
    /// name is listed even if it has no instances. `*` expands to all registered services except
    /// proxies and gateways. With a mesh gateway, it also covers the names that have a resolver,
    /// splitter or router. The `consul` service is never exported.
    pub fn to_peer(&self, peer: &str) -> Vec<QualifiedName> {
        self.collect_exports(peer, |service| self.expand_names(service))
    }

    /// Returns the names from [`Self::to_peer`] that are also in `candidates`. The candidates
    /// must be lowercase. A `*` export is matched only against the candidates, instead of being
    /// expanded to all services.
    pub fn to_peer_among(
        &self,
        peer: &str,
        candidates: &BTreeSet<QualifiedName>,
    ) -> Vec<QualifiedName> {
        let candidate_names: BTreeSet<&str> =
            candidates.iter().map(|service| &*service.name).collect();
        self.collect_exports(peer, |service| match &*service.name {
            "*" => candidates
                .iter()
                .filter(|name| [ALL_NAMESPACES, &name.namespace].contains(&&*service.namespace))
                .filter_map(|name| {
                    self.typical_service(name).or_else(|| {
                        chain_name(self.reader, self.partition, name)
                            .filter(|_| has_mesh_gateway(self.reader, self.partition))
                    })
                })
                .collect(),
            _ => {
                let is_candidate = candidate_names.get(&*service.name.key()).is_some_and(|name| {
                    let namespace = service.namespace.to_lowercase().into();
                    candidates.contains(&QualifiedName { namespace, name: (*name).into() })
                });
                if is_candidate { self.expand_names(service) } else { Vec::new() }
            }
        })
    }

    /// Returns the consuming peers of each name as the entry spells it, without expanding `*`.
    /// Suspended peers are included.
    pub fn peers_by_pattern(&self) -> BTreeMap<QualifiedName, BTreeSet<PeerName>> {
        let expand =
            |name: &PeerName| crate::peer_groups::expand(self.reader, self.partition, name);
        let mut patterns = self.consumers_by_pattern();
        for peers in patterns.values_mut() {
            *peers = peers.iter().flat_map(expand).collect();
        }
        patterns
    }

    /// Like [`Self::peers_by_pattern`], but a peer group stays `group:NAME`.
    pub fn consumers_by_pattern(&self) -> BTreeMap<QualifiedName, BTreeSet<PeerName>> {
        let mut resolver = ConsumerResolver::new(self.reader, self.partition);
        let mut patterns: BTreeMap<QualifiedName, BTreeSet<PeerName>> = BTreeMap::new();
        for export in self.services() {
            let pattern =
                QualifiedName { namespace: export.namespace.clone(), name: export.name.clone() };
            let peers = resolver.named_peers(export).into_iter();
            patterns.entry(pattern).or_default().extend(peers.filter(|peer| !peer.is_local()));
        }
        patterns
    }

    /// Returns the lowercase names that are exported to the partition `consumer`, by namespace and
    /// without expanding `*`.
    pub(crate) fn patterns_for_partition(
        &self,
        consumer: &Str,
    ) -> BTreeMap<Str, BTreeSet<ServiceName>> {
        let mut resolver = ConsumerResolver::new(self.reader, self.partition);
        let consumer = GroupMember::partition(consumer);
        let mut patterns: BTreeMap<Str, BTreeSet<ServiceName>> = BTreeMap::new();
        for export in self.services() {
            if resolver.listed_members(export).contains(&consumer) {
                let namespace = export.namespace.to_ascii_lowercase().into();
                patterns.entry(namespace).or_default().insert(export.name.folded());
            }
        }
        patterns
    }

    /// Returns `true` if a service is exported to the partition `consumer`, by name or by `*`.
    pub(crate) fn is_exported_to(
        &self,
        consumer: &Str,
        namespace: &str,
        name: &ServiceName,
    ) -> bool {
        let mut resolver = ConsumerResolver::new(self.reader, self.partition);
        let consumer = GroupMember::partition(consumer);
        let covers = |export: &&ExportedService| {
            let is_in_namespace = export.namespace.eq_ignore_ascii_case(namespace);
            match &*export.name {
                "*" => is_in_namespace || &*export.namespace == ALL_NAMESPACES,
                _ => is_in_namespace && export.name.matches(name),
            }
        };
        let mut exports = self.services().iter().filter(covers);
        !name.is_consul() && exports.any(|export| resolver.members(export).contains(&consumer))
    }

    /// Returns the rows of [`Self::resolved`] that `peer` consumes, without the other consumers.
    pub(crate) fn resolved_for(&self, peer: &PeerName) -> Vec<ResolvedExport> {
        if peer.is_local() {
            return Vec::new();
        }
        let row = |name: QualifiedName| ResolvedExport {
            service: name.name,
            partition: self.partition.into(),
            namespace: name.namespace,
            consumers: Consumers { peers: BTreeSet::from([peer.clone()]), ..Consumers::default() },
        };
        self.to_peer(peer).into_iter().map(row).collect()
    }

    /// Returns every exported service with its consumers, with `*` expanded.
    pub(crate) fn resolved(&self) -> Vec<ResolvedExport> {
        let mut all: BTreeMap<QualifiedName, Consumers> = BTreeMap::new();
        let mut resolver = ConsumerResolver::new(self.reader, self.partition);
        for service in self.services() {
            let members = resolver.members(service);
            for name in self.expand_names(service) {
                let consumers = all.entry(name).or_default();
                for GroupMember { peer, partition } in &members {
                    if !peer.is_local() {
                        consumers.peers.insert(peer.clone());
                    } else if !partition.is_empty() {
                        consumers.partitions.insert(partition.clone());
                    }
                }
            }
        }
        let row = |(name, consumers): (QualifiedName, _)| ResolvedExport {
            service: name.name,
            partition: self.partition.into(),
            namespace: name.namespace,
            consumers,
        };
        all.into_iter().map(row).collect()
    }

    /// Returns the services exported to `peer`, sorted and deduplicated. `expand` maps each element
    /// of the `exported-services` entry that lists the peer as a consumer to service names.
    fn collect_exports(
        &self,
        peer: &str,
        expand: impl FnMut(&ExportedService) -> Vec<QualifiedName>,
    ) -> Vec<QualifiedName> {
        // Consumer names are matched case-sensitively, as in Consul, although peerings are looked
        // up case-insensitively (peering/T-21 in `tests/inventory/peering.md`).
        let mut resolver = ConsumerResolver::new(self.reader, self.partition);
        let is_for_peer = |service: &&ExportedService| resolver.has_peer(service, peer);
        let mut names: Vec<QualifiedName> =
            self.services().iter().filter(is_for_peer).flat_map(expand).collect();
        names.sort();
        names.dedup();
        names
    }

    /// Returns the names of the services that one element of the `exported-services` entry matches,
    /// expanding `*`.
    fn expand_names(&self, service: &ExportedService) -> Vec<QualifiedName> {
        match &*service.name {
            "*" => {
                let mut names = self.typical_services(&service.namespace);
                if has_mesh_gateway(self.reader, self.partition) {
                    let mut seen: BTreeSet<QualifiedName> =
                        names.iter().map(QualifiedName::case_folded).collect();
                    let chains =
                        chain_names(self.reader, self.partition, &service.namespace).into_iter();
                    names.extend(chains.filter(|name| seen.insert(name.case_folded())));
                }
                names
            }
            _ if service.name.is_consul() => Vec::new(),
            _ => {
                vec![QualifiedName {
                    namespace: service.namespace.clone(),
                    name: service.name.clone(),
                }]
            }
        }
    }

    /// Returns the service's name as it was registered. Returns `None` for the `consul` service,
    /// and for a service that has no instances other than proxies and gateways.
    fn typical_service(&self, service: &QualifiedName) -> Option<QualifiedName> {
        let key = name_prefix(&Scope::local(self.partition), &service.namespace, &service.name);
        let name = self.reader.get(&self.reader.store.service_names, &key)?;
        (!name.name.is_consul()).then(|| QualifiedName::clone(name))
    }

    fn typical_services(&self, namespace: &str) -> Vec<QualifiedName> {
        let prefix = namespace_prefix(&Scope::local(self.partition), namespace);
        let names = self.reader.range(&self.reader.store.service_names, &prefix).into_iter();
        names
            .map(|(_, name)| QualifiedName::clone(name))
            .filter(|name| !name.name.is_consul())
            .collect()
    }

    fn services(&self) -> &[ExportedService] {
        match self.entry.as_deref() {
            Some(ConfigEntry::ExportedServices(entry)) => &entry.services,
            _ => &[],
        }
    }
}
