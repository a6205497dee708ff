//! Finds the config entries that lead to a service: discovery chains and terminating gateways.

use std::{collections::BTreeSet, sync::Arc};

use model::{
    CheckServiceNode, ConfigEntry, NodeService, QualifiedName, Scope, ServiceKind, ServiceName,
    Str, Tenancy,
    config_entry::{EntryKind, TerminatingGateway},
    mesh::{config_graph::ReverseLookup, discovery_chain::ServiceId},
    tenancy::{DEFAULT, namespace_matches},
};

use crate::{
    GatewayId, Key, Reader, Store,
    keys::{config_prefix, kind_prefix, service_key_from_kind_index},
};

/// Entry kinds that give a name a discovery chain.
pub(super) const CHAIN_KINDS: [&str; 3] =
    ["service-resolver", "service-router", "service-splitter"];

/// Maximum number of namespaces that a reverse lookup watches individually.
const MAX_WATCHED_NAMESPACES: usize = 32;

pub(super) fn service_id(partition: &str, service: &QualifiedName) -> ServiceId {
    let tenancy = Tenancy { partition: partition.into(), namespace: service.namespace.clone() };
    ServiceId { tenancy, name: service.name.clone() }
}

pub(super) fn entry_name(entry: &ConfigEntry) -> QualifiedName {
    QualifiedName { namespace: entry.tenancy().namespace().clone(), name: entry.name().into() }
}

/// Returns `true` if a verified mesh gateway is registered, regardless of its health and of ACLs.
pub fn has_mesh_gateway(reader: &Reader<'_>, partition: &str) -> bool {
    !gateway_keys(reader, partition).is_empty()
}

/// Returns the verified mesh gateways, regardless of their health and of ACLs.
pub fn gateway_registrations(reader: &Reader<'_>, partition: &str) -> Vec<Arc<NodeService>> {
    let keys = gateway_keys(reader, partition).into_iter().filter_map(service_key_from_kind_index);
    keys.filter_map(|key| reader.get(&reader.store.services, &key).cloned()).collect()
}

/// Returns `true` if the partition has mesh gateways, and peers can dial none of them. Only the
/// default partition qualifies.
pub fn is_outbound_only(reader: &Reader<'_>, partition: &str) -> bool {
    partition == DEFAULT && {
        let gateways = gateway_registrations(reader, partition);
        !gateways.is_empty() && gateways.iter().all(|it| model::peering::is_outbound_only(it))
    }
}

/// Returns the keys of the verified mesh gateways in `services_by_kind`.
pub(super) fn gateway_keys<'s>(reader: &Reader<'s>, partition: &str) -> Vec<&'s Key> {
    let prefix = kind_prefix(&Scope::local(partition), &ServiceKind::MeshGateway);
    let unverified = &reader.store.unverified_gateways;
    reader.watch(unverified, &prefix);
    let gateways = reader.range(&reader.store.services_by_kind, &prefix).into_iter();
    gateways.map(|(key, _)| key).filter(|key| unverified.get(key).is_none()).collect()
}

/// Removes the mesh gateways that must not be used from a list of local instances.
pub fn retain_verified_gateways(reader: &Reader<'_>, gateways: &mut Vec<CheckServiceNode>) {
    gateways.retain(|CheckServiceNode { node, service, .. }| {
        let gateway = GatewayId::of(&node.partition, &node.node, service);
        !gateway.is_some_and(|gateway| gateway.is_unverified(reader))
    });
}

/// Returns the datacenter in which the partition's mesh gateways compile discovery chains, or
/// `None` if there is no gateway. The store knows its datacenter only from the nodes.
pub(super) fn gateway_datacenter(reader: &Reader<'_>, partition: &str) -> Option<Str> {
    let index = *gateway_keys(reader, partition).first()?;
    let node = service_key_from_kind_index(index)?.pick::<5>(&[0, 1, 2])?;
    Some(reader.get(&reader.store.nodes, &node)?.datacenter.clone())
}

/// Returns the entries of `kind` in `partition` that send traffic directly to `service`. Records no
/// dependency; see [`watch_kinds`].
pub(super) fn entries_referencing<'s>(
    store: &'s Store,
    kind: &str,
    partition: &str,
    service: &QualifiedName,
) -> Vec<&'s ConfigEntry> {
    let id = service_id(partition, service);
    let mut entries = if store.config_index.is_current(&store.config) {
        store.config_index.entries_referencing(kind, &id)
    } else {
        store.config.entries_referencing(kind, &id)
    };
    entries.retain(|entry| **entry.tenancy().partition() == *partition);
    entries
}

/// Returns the terminating gateway entries that link `service` by name or with `*`.
pub(super) fn terminating_entries<'s>(
    store: &'s Store,
    partition: &str,
    service: &QualifiedName,
    include_wildcards: impl FnOnce() -> bool,
) -> Vec<&'s ConfigEntry> {
    let mut entries = entries_referencing(store, TerminatingGateway::KIND, partition, service);
    let any = QualifiedName { namespace: service.namespace.clone(), name: "*".into() };
    let mut wildcards = entries_referencing(store, TerminatingGateway::KIND, partition, &any);
    wildcards.retain(|entry| !entries.iter().any(|named| std::ptr::eq(*named, *entry)));
    if !wildcards.is_empty() && include_wildcards() {
        entries.append(&mut wildcards);
    }
    entries
}

/// Adds to `services` those whose discovery chains may lead to one of them. Names are in lowercase.
pub(super) fn add_referrers(
    store: &Store,
    partition: &str,
    services: &mut BTreeSet<QualifiedName>,
) {
    if store.config.rows.is_empty() {
        return;
    }
    let mut pending: Vec<QualifiedName> = services.iter().cloned().collect();
    while let Some(service) = pending.pop() {
        let entries = CHAIN_KINDS
            .iter()
            .flat_map(|kind| entries_referencing(store, kind, partition, &service));
        let referrers = entries.map(|entry| entry_name(entry).case_folded());
        pending.extend(referrers.filter(|referrer| services.insert(referrer.clone())));
    }
}

/// Records a dependency on all entries of `kinds` in a partition.
pub(super) fn watch_kinds(reader: &Reader<'_>, partition: &str, kinds: &[&str]) {
    let tenancies = tenancies(reader, partition, "*");
    if tenancies.len() > MAX_WATCHED_NAMESPACES {
        return reader.watch(&reader.store.config, &Key::of(&[partition]));
    }
    for tenancy in &tenancies {
        for kind in kinds {
            reader.watch(&reader.store.config, &config_prefix(tenancy, kind));
        }
    }
}

/// Returns the service's name as its resolver, router or splitter spells it, if it has one.
pub(super) fn chain_name(
    reader: &Reader<'_>,
    partition: &str,
    service: &QualifiedName,
) -> Option<QualifiedName> {
    let ServiceId { tenancy, name } = service_id(partition, service);
    let entry = CHAIN_KINDS.iter().find_map(|kind| reader.entry(&tenancy, kind, &name))?;
    is_exportable(&name).then(|| entry_name(&entry))
}

/// Returns the names of the resolvers, then the routers, then the splitters in `namespace`, which
/// may be `*`.
pub(super) fn chain_names(
    reader: &Reader<'_>,
    partition: &str,
    namespace: &str,
) -> Vec<QualifiedName> {
    let mut names = Vec::new();
    for tenancy in tenancies(reader, partition, namespace) {
        for kind in CHAIN_KINDS {
            let rows = reader.range(&reader.store.config, &config_prefix(&tenancy, kind));
            names.extend(rows.into_iter().map(|(_, entry)| entry_name(entry)));
        }
    }
    names.retain(|service| is_exportable(&service.name));
    names
}

fn is_exportable(name: &ServiceName) -> bool {
    !name.is_wildcard() && !name.is_consul()
}

fn tenancies(reader: &Reader<'_>, partition: &str, pattern: &str) -> Vec<Tenancy> {
    let names = reader.namespaces(partition).into_iter().map(|namespace| namespace.name.clone());
    let tenancy = |namespace: Str| Tenancy { partition: partition.into(), namespace };
    names.filter(|name| namespace_matches(pattern, name)).map(tenancy).collect()
}
