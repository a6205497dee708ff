//! Allocates and frees virtual IPs. A service gets a virtual IP when it joins the mesh or when a
//! config entry references it. The address is freed when the service has no instances or proxies
//! left and no config entry references it.

use std::net::Ipv4Addr;

use model::{
    ConfigEntry, NodeService, Scope, ServiceKind, ServiceName, Str, Tenancy,
    catalog::{CompoundServiceName, PeeredName, ServiceAddress, VIRTUAL_IP_TAG, VirtualAddress},
    config_entry::{EntryKind, TerminatingGateway},
    mesh::{
        config_graph::ReverseLookup,
        discovery_chain::ServiceId,
        gateway_service::{ANY_SERVICE, gateway_service_ids},
    },
    tenancy::ALL_NAMESPACES,
};

use super::{config_validation, transaction::Transaction};
use crate::{
    ApplyError, Key, Reply, Store,
    apply_version::VIRTUAL_IPS_VERSION,
    keys::{config_key, mesh_destination, name_prefix},
};

/// Config entry kinds that allocate a virtual IP for the service they are named after.
const SERVICE_ENTRY_KINDS: [&str; 5] = [
    "service-defaults",
    "service-intentions",
    "service-resolver",
    "service-router",
    "service-splitter",
];

/// Maximum number of free offsets that one command returns to the unallocated range.
const TRIM_BATCH_SIZE: usize = 8_192;

/// Returns a service's virtual IP, allocating one if needed. Returns `None` if the range is
/// exhausted.
fn get_or_allocate(
    tx: &mut Transaction<'_>,
    scope: &Scope,
    namespace: &Str,
    name: &ServiceName,
) -> Option<Ipv4Addr> {
    let key = name_prefix(scope, namespace, name);
    if let Some(row) = tx.store.virtual_addresses.get(&key) {
        return Some(row.address());
    }
    let service_name = CompoundServiceName {
        name: name.clone(),
        namespace: namespace.clone(),
        partition: scope.partition.clone(),
    };
    let row = VirtualAddress {
        service: PeeredName { service_name, peer: scope.peer.clone() },
        number: allocate_offset(tx)?,
        manual: Vec::new(),
        create_index: 0,
        modify_index: 0,
    };
    let address = row.address();
    tx.put_row(|store| &mut store.virtual_addresses, key, row);
    Some(address)
}

/// Allocates an unused offset into the virtual IP range, reusing freed offsets first. Returns
/// `None` if the range is exhausted.
fn allocate_offset(tx: &mut Transaction<'_>) -> Option<u32> {
    let all = Key::of(&[]);
    let free = tx.store.free_virtual_addresses.range(&all).next();
    if let Some(key) = free.map(|(key, _)| key.clone()) {
        tx.remove(|store| &mut store.free_virtual_addresses, &key);
        return key.parts().first()?.parse().ok();
    }
    let last = last_offset(tx.store);
    let next = (last < VirtualAddress::POOL_SIZE).then_some(last + 1)?;
    tx.put(|store| &mut store.last_virtual_address, all, next);
    Some(next)
}

fn last_offset(store: &Store) -> u32 {
    store.last_virtual_address.get(&Key::of(&[])).map_or(0, |last| **last)
}

fn free_offset_key(offset: u32) -> Key {
    Key::of(&[&format!("{offset:010}")])
}

fn is_free(store: &Store, offset: u32) -> bool {
    offset > 0 && store.free_virtual_addresses.get(&free_offset_key(offset)).is_some()
}

pub(super) fn is_last_offset_free(store: &Store) -> bool {
    is_free(store, last_offset(store))
}

/// Returns the free offsets at the end of the allocated range to the unallocated range, so that a
/// past peak leaves no rows. Later services get the same addresses either way, because the lowest
/// available offset is allocated first.
pub(super) fn trim_free_offsets(tx: &mut Transaction<'_>) {
    let before = last_offset(tx.store);
    let mut last = before;
    for _ in 0..TRIM_BATCH_SIZE {
        if !is_free(tx.store, last) {
            break;
        }
        tx.store.free_virtual_addresses.remove_untracked(&free_offset_key(last));
        last -= 1;
    }
    if last < before {
        tx.put(|store| &mut store.last_virtual_address, Key::of(&[]), last);
    }
}

/// Adds virtual IPs to an instance's tagged addresses. A proxy or Connect-native instance gets the
/// virtual IP of its destination service. A terminating gateway gets the virtual IP of each linked
/// service.
pub(super) fn tag_virtual_addresses(
    tx: &mut Transaction<'_>,
    scope: &Scope,
    service: &mut NodeService,
) {
    if tx.store.apply_version < VIRTUAL_IPS_VERSION {
        return;
    }
    if let Some(name) = mesh_destination(service).filter(|name| !name.is_empty()).cloned() {
        if let Some(address) = get_or_allocate(tx, scope, &service.namespace, &name) {
            let address = address.to_string().into();
            let address = ServiceAddress { address, port: service.port };
            service.tagged_addresses.insert(VIRTUAL_IP_TAG.into(), address);
        }
    } else if service.kind == ServiceKind::TerminatingGateway && scope.is_local() {
        let is_other = |tag: &Str| !tag.starts_with(&format!("{VIRTUAL_IP_TAG}:"));
        service.tagged_addresses.retain(|tag, _| is_other(tag));
        let partition = scope.partition.clone();
        let namespace = service.namespace.clone();
        let tenancy = Tenancy { partition, namespace };
        let key = config_key(&tenancy, TerminatingGateway::KIND, &service.service);
        let entry = tx.store.config.get(&key).cloned();
        for linked_service in
            entry.iter().flat_map(|entry| linked_services(entry)).collect::<Vec<_>>()
        {
            let tag = format!("{VIRTUAL_IP_TAG}:{linked_service}").into();
            if let Some(address) = get_or_allocate_local(tx, &linked_service) {
                let address = address.to_string().into();
                service.tagged_addresses.insert(tag, ServiceAddress { address, port: 0 });
            }
        }
    }
}

pub(super) fn get_or_allocate_local(
    tx: &mut Transaction<'_>,
    ServiceId { tenancy, name }: &ServiceId,
) -> Option<Ipv4Addr> {
    get_or_allocate(tx, &Scope::local(&tenancy.partition), &tenancy.namespace, name)
}

/// Imports a virtual IP from another cluster's snapshot. An address outside the virtual IP range is
/// skipped, and the service is later allocated a new address.
pub(super) fn import_virtual_address(tx: &mut Transaction<'_>, row: VirtualAddress) {
    let PeeredName { service_name: CompoundServiceName { name, namespace, partition }, peer } =
        &row.service;
    let scope = Scope::peer(partition, peer);
    let key = name_prefix(&scope, namespace, name);
    let all = Key::of(&[]);
    let last = last_offset(tx.store);
    if (1..=VirtualAddress::POOL_SIZE).contains(&row.number) {
        tx.put(|store| &mut store.last_virtual_address, all, last.max(row.number));
        tx.put_row(|store| &mut store.virtual_addresses, key, row);
    }
}

/// Frees the virtual IPs that were needed only by a removed or changed instance.
pub(super) fn free_instance_addresses(
    tx: &mut Transaction<'_>,
    scope: &Scope,
    removed: &NodeService,
) {
    let names = [Some(&removed.service), mesh_destination(removed)];
    for name in names.into_iter().flatten() {
        free_virtual_address(tx, scope, &removed.namespace, name);
    }
}

/// Frees a service's virtual IP unless it is still needed.
pub(super) fn free_virtual_address(
    tx: &mut Transaction<'_>,
    scope: &Scope,
    namespace: &Str,
    name: &ServiceName,
) {
    let key = name_prefix(scope, namespace, name);
    if tx.store.virtual_addresses.get(&key).is_none()
        || needs_virtual_address(tx.store, scope, namespace, name)
    {
        return;
    }
    if let Some(row) = tx.remove(|store| &mut store.virtual_addresses, &key) {
        tx.put(|store| &mut store.free_virtual_addresses, free_offset_key(row.number), ());
    }
}

pub(super) fn put_manual_addresses(
    tx: &mut Transaction<'_>,
    tenancy: &Tenancy,
    service: &ServiceName,
    addresses: &[Str],
) -> Result<Reply, ApplyError> {
    let addresses = VirtualAddress::normalize_manual(addresses)?;
    let scope = Scope::local(&tenancy.partition);
    let service_key = name_prefix(&scope, &tenancy.namespace, service);
    let Some(row) = tx.store.virtual_addresses.get(&service_key).cloned() else {
        return Ok(Reply::Reassigned(None));
    };
    let in_partition = Key::of(&[&tenancy.partition]);
    let overlaps = |row: &VirtualAddress| row.manual.iter().any(|item| addresses.contains(item));
    let others = tx.store.virtual_addresses.range(&in_partition);
    let others = others.filter(|(key, row)| **key != service_key && overlaps(&row.value));
    let others: Vec<(Key, VirtualAddress)> =
        others.map(|(key, row)| (key.clone(), VirtualAddress::clone(&row.value))).collect();
    let mut unassigned_from = Vec::new();
    for (key, mut other) in others {
        other.manual.retain(|item| !addresses.contains(item));
        unassigned_from.push(other.service.clone());
        tx.put_row(|store| &mut store.virtual_addresses, key, other);
    }
    let row = VirtualAddress { manual: addresses, ..VirtualAddress::clone(&row) };
    tx.put_row(|store| &mut store.virtual_addresses, service_key, row);
    Ok(Reply::Reassigned(Some(unassigned_from)))
}

/// Returns `true` if the service has an instance, a proxy, or a config entry that references it.
fn needs_virtual_address(
    store: &Store,
    scope: &Scope,
    namespace: &Str,
    name: &ServiceName,
) -> bool {
    let key = name_prefix(scope, namespace, name);
    if store.services_by_name.range(&key).next().is_some()
        || store.services_by_destination.range(&key).next().is_some()
    {
        return true;
    }
    let partition = scope.partition.clone();
    let namespace = namespace.clone();
    let tenancy = Tenancy { partition, namespace };
    let has_entry = |kind: &&str| store.config.get(&config_key(&tenancy, kind, name)).is_some();
    let is_linked = || {
        let service = ServiceId { tenancy: tenancy.clone(), name: name.clone() };
        let config = config_validation::config_view(store);
        let gateways = config.entries_referencing(TerminatingGateway::KIND, &service).into_iter();
        let mut linked_services = gateways.flat_map(gateway_service_ids);
        linked_services.any(|item| item.tenancy == tenancy && item.name.matches_ascii(name))
    };
    scope.is_local() && (SERVICE_ENTRY_KINDS.iter().any(has_entry) || is_linked())
}

pub(super) fn entry_service_id(entry: &ConfigEntry) -> ServiceId {
    let tenancy = entry.tenancy();
    let partition = tenancy.partition().clone();
    let namespace = tenancy.namespace().clone();
    ServiceId { tenancy: Tenancy { partition, namespace }, name: entry.name().into() }
}

/// Returns the services that need a virtual IP because of this entry.
pub(super) fn referenced_services(entry: &ConfigEntry) -> Vec<ServiceId> {
    let id = entry_service_id(entry);
    let is_exact = &*id.name != ANY_SERVICE && &*id.tenancy.namespace != ALL_NAMESPACES;
    if SERVICE_ENTRY_KINDS.contains(&entry.kind()) && is_exact {
        vec![id]
    } else {
        linked_services(entry)
    }
}

/// Returns the non-wildcard services of a terminating gateway entry.
fn linked_services(entry: &ConfigEntry) -> Vec<ServiceId> {
    let mut linked_services = gateway_service_ids(entry);
    linked_services
        .retain(|to| entry.kind() == TerminatingGateway::KIND && &*to.name != ANY_SERVICE);
    linked_services
}
