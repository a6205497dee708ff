//! Virtual addresses. A service gets one when it joins the mesh, or when a config entry speaks
//! about it, and gives it back when nothing of that is left.

use std::{net::Ipv4Addr, sync::Arc};

use model::{
    ConfigEntry, NodeService, Scope, Str, Tenancy,
    catalog::{
        PeeredName, ServiceAddress, ServiceName, TERMINATING_GATEWAY, VIRTUAL_ADDRESS,
        VirtualAddress,
    },
    gateway_service::{ANY_SERVICE, behind_gateway},
    mesh::{config_graph::Links, discovery_chain::ServiceId},
    tenancy::ALL_NAMESPACES,
};

use super::Transaction;
use crate::{
    Key, Refusal, Reply, Store,
    apply_version::VIRTUAL_ADDRESSES,
    keys::{config_key, destination, instance_of_name_index, name_prefix},
};

/// The kinds of entries about where calls to a service of their name go.
const KINDS: [&str; 5] = [
    "service-defaults",
    "service-intentions",
    "service-resolver",
    "service-router",
    "service-splitter",
];

impl Transaction<'_> {
    /// The address of a service, which gets one if it has none. `None` if all are taken.
    fn virtual_address(&mut self, scope: &Scope, namespace: &Str, name: &Str) -> Option<Ipv4Addr> {
        let key = name_prefix(scope, namespace, name);
        if let Some(row) = self.store.virtual_addresses.get(&key) {
            return Some(row.address());
        }
        let service_name = ServiceName {
            name: name.clone(),
            namespace: namespace.clone(),
            partition: scope.partition.clone(),
        };
        let row = VirtualAddress {
            service: PeeredName { service_name, peer: scope.peer.clone() },
            number: self.free_number()?,
            manual: Vec::new(),
            create_index: 0,
            modify_index: 0,
        };
        let address = row.address();
        self.put_row(|store| &mut store.virtual_addresses, key, row);
        Some(address)
    }

    /// A number that nobody has; one that was given back comes first.
    fn free_number(&mut self) -> Option<u32> {
        let all = Key::of(&[]);
        let free = self.store.free_virtual_addresses.range(&all).next();
        if let Some(key) = free.map(|(key, _)| key.clone()) {
            self.remove(|store| &mut store.free_virtual_addresses, &key);
            return key.parts().first()?.parse().ok();
        }
        let last = self.store.last_virtual_address.get(&all).map_or(0, |last| **last);
        let next = (last < VirtualAddress::COUNT).then_some(last + 1)?;
        self.put(|store| &mut store.last_virtual_address, all, next);
        Some(next)
    }

    /// Notes at an instance the address of the service for which it accepts calls, and at a gateway
    /// to services outside the mesh those of all that are behind it.
    pub(super) fn tag_virtual_addresses(&mut self, scope: &Scope, service: &mut NodeService) {
        if self.store.apply_version < VIRTUAL_ADDRESSES {
            return;
        }
        if let Some(name) = destination(service).filter(|name| !name.is_empty()).cloned() {
            if let Some(address) = self.virtual_address(scope, &service.namespace, &name) {
                let address = address.to_string().into();
                let address = ServiceAddress { address, port: service.port };
                service.tagged_addresses.insert(VIRTUAL_ADDRESS.into(), address);
            }
        } else if &*service.kind == TERMINATING_GATEWAY && scope.is_local() {
            let is_other = |tag: &Str| !tag.starts_with(&format!("{VIRTUAL_ADDRESS}:"));
            service.tagged_addresses.retain(|tag, _| is_other(tag));
            let (partition, namespace) = (scope.partition.clone(), service.namespace.clone());
            let tenancy = Tenancy { partition, namespace };
            let key = config_key(&tenancy, TERMINATING_GATEWAY, &service.service);
            let entry = self.store.config.get(&key).cloned();
            for linked in entry.iter().flat_map(|entry| linked(entry)).collect::<Vec<_>>() {
                let tag = format!("{VIRTUAL_ADDRESS}:{linked}").into();
                if let Some(address) = self.address_of_ours(&linked) {
                    let address = address.to_string().into();
                    service.tagged_addresses.insert(tag, ServiceAddress { address, port: 0 });
                }
            }
        }
    }

    fn address_of_ours(&mut self, ServiceId { tenancy, name }: &ServiceId) -> Option<Ipv4Addr> {
        self.virtual_address(&Scope::local(&tenancy.partition), &tenancy.namespace, name)
    }

    /// Follows a change of a config entry: absent before, it is new; absent now, it is deleted.
    pub(super) fn follow_entry(&mut self, before: Option<&ConfigEntry>, now: Option<&ConfigEntry>) {
        if self.store.apply_version < VIRTUAL_ADDRESSES {
            return;
        }
        let Some(entry) = now.or(before) else { return };
        let id = id_of(entry);
        for service in now.into_iter().flat_map(spoken_of) {
            self.address_of_ours(&service);
        }
        if entry.kind() == TERMINATING_GATEWAY {
            self.retag(&Scope::local(&id.tenancy.partition), &id);
        }
        for ServiceId { tenancy, name } in before.into_iter().flat_map(spoken_of) {
            let scope = Scope::local(&tenancy.partition);
            self.free_virtual_address(&scope, &tenancy.namespace, &name);
        }
    }

    /// Writes the instances of a service again, with the tagged addresses that they are to have.
    fn retag(&mut self, scope: &Scope, ServiceId { tenancy, name }: &ServiceId) {
        let prefix = name_prefix(scope, &tenancy.namespace, name);
        let instances = self.store.services_by_name.range(&prefix);
        let rows = instances.filter_map(|(key, _)| {
            let instance = instance_of_name_index(key)?;
            let row = self.store.services.get(&instance)?.clone();
            Some((instance, row))
        });
        let rows: Vec<(Key, Arc<NodeService>)> = rows.collect();
        self.write_again(rows);
    }

    fn write_again(&mut self, rows: Vec<(Key, Arc<NodeService>)>) {
        for (key, row) in rows {
            let Some([partition, peer, node, ..]) = key.parts_exact::<5>() else { continue };
            let scope = Scope { partition: partition.into(), peer: peer.into() };
            self.put_service(&scope, &node, NodeService::clone(&row));
        }
    }

    /// Gives addresses to all that should have one, as after an upgrade or a restore.
    pub(super) fn draw_all_virtual_addresses(&mut self) {
        if self.store.apply_version < VIRTUAL_ADDRESSES {
            return;
        }
        let is_tagged = |service: &NodeService| {
            destination(service).is_some() || &*service.kind == TERMINATING_GATEWAY
        };
        let rows = self.store.services.rows.iter().filter(|(_, row)| is_tagged(&row.value));
        let rows = rows.map(|(key, row)| (key.clone(), row.value.clone())).collect();
        self.write_again(rows);
        let entries = self.store.config.rows.iter().map(|(_, row)| row.value.clone());
        for service in entries.collect::<Vec<_>>().iter().flat_map(|entry| spoken_of(entry)) {
            self.address_of_ours(&service);
        }
    }

    /// Takes over the address that a service had in another cluster, from an archive of it. One
    /// that cannot be is left out: the service gets another.
    pub(super) fn keep_virtual_address(&mut self, row: VirtualAddress) {
        let PeeredName { service_name: ServiceName { name, namespace, partition }, peer } =
            &row.service;
        let scope = Scope::peer(partition, peer);
        let key = name_prefix(&scope, namespace, name);
        let all = Key::of(&[]);
        let last = self.store.last_virtual_address.get(&all).map_or(0, |last| **last);
        if (1..=VirtualAddress::COUNT).contains(&row.number) {
            self.put(|store| &mut store.last_virtual_address, all, last.max(row.number));
            self.put_row(|store| &mut store.virtual_addresses, key, row);
        }
    }

    /// Gives back what a service had by an instance that is gone, or does something else now.
    pub(super) fn free_virtual_addresses_of(&mut self, scope: &Scope, gone: &NodeService) {
        let names = [Some(&gone.service), destination(gone)];
        for name in names.into_iter().flatten() {
            self.free_virtual_address(scope, &gone.namespace, name);
        }
    }

    /// Gives back the address of a service, unless there is still a use for it.
    fn free_virtual_address(&mut self, scope: &Scope, namespace: &Str, name: &Str) {
        let key = name_prefix(scope, namespace, name);
        if self.store.virtual_addresses.get(&key).is_none()
            || self.store.needs_virtual_address(scope, namespace, name)
        {
            return;
        }
        if let Some(row) = self.remove(|store| &mut store.virtual_addresses, &key) {
            let number = Key::of(&[&format!("{:010}", row.number)]);
            self.put(|store| &mut store.free_virtual_addresses, number, ());
        }
    }

    pub(super) fn virtual_addresses_put(
        &mut self,
        tenancy: &Tenancy,
        service: &Str,
        addresses: &[Str],
    ) -> Result<Reply, Refusal> {
        let addresses = VirtualAddress::manual_of(addresses)?;
        let scope = Scope::local(&tenancy.partition);
        let own = name_prefix(&scope, &tenancy.namespace, service);
        let Some(row) = self.store.virtual_addresses.get(&own).cloned() else {
            return Ok(Reply::Reassigned(None));
        };
        let in_partition = Key::of(&[&tenancy.partition]);
        let has_one = |row: &VirtualAddress| row.manual.iter().any(|one| addresses.contains(one));
        let others = self.store.virtual_addresses.range(&in_partition);
        let others = others.filter(|(key, row)| **key != own && has_one(&row.value));
        let others: Vec<(Key, VirtualAddress)> =
            others.map(|(key, row)| (key.clone(), VirtualAddress::clone(&row.value))).collect();
        let mut lost = Vec::new();
        for (key, mut other) in others {
            other.manual.retain(|one| !addresses.contains(one));
            lost.push(other.service.clone());
            self.put_row(|store| &mut store.virtual_addresses, key, other);
        }
        let row = VirtualAddress { manual: addresses, ..VirtualAddress::clone(&row) };
        self.put_row(|store| &mut store.virtual_addresses, own, row);
        Ok(Reply::Reassigned(Some(lost)))
    }
}

impl Store {
    /// Whether there is an instance or a proxy of the service, or a config entry that speaks about
    /// it.
    fn needs_virtual_address(&self, scope: &Scope, namespace: &Str, name: &Str) -> bool {
        let key = name_prefix(scope, namespace, name);
        if self.services_by_name.range(&key).next().is_some()
            || self.services_by_destination.range(&key).next().is_some()
        {
            return true;
        }
        let (partition, namespace) = (scope.partition.clone(), namespace.clone());
        let tenancy = Tenancy { partition, namespace };
        let has_entry = |kind: &&str| self.config.get(&config_key(&tenancy, kind, name)).is_some();
        let is_linked = || {
            let service = ServiceId { tenancy: tenancy.clone(), name: name.clone() };
            let config = self.config_view();
            let gateways = config.leading_to(TERMINATING_GATEWAY, &service).into_iter();
            let mut linked = gateways.flat_map(behind_gateway);
            linked.any(|one| one.tenancy == tenancy && one.name.eq_ignore_ascii_case(name))
        };
        scope.is_local() && (KINDS.iter().any(has_entry) || is_linked())
    }
}

fn id_of(entry: &ConfigEntry) -> ServiceId {
    let place = entry.tenancy();
    let (partition, namespace) = (place.partition().clone(), place.namespace().clone());
    ServiceId { tenancy: Tenancy { partition, namespace }, name: entry.name().clone() }
}

/// The services that have an address because of this entry.
fn spoken_of(entry: &ConfigEntry) -> Vec<ServiceId> {
    let id = id_of(entry);
    let is_one = &*id.name != ANY_SERVICE && &*id.tenancy.namespace != ALL_NAMESPACES;
    match KINDS.contains(&entry.kind()) && is_one {
        true => vec![id],
        false => linked(entry),
    }
}

/// The services that the entry of a terminating gateway names one by one.
fn linked(entry: &ConfigEntry) -> Vec<ServiceId> {
    let mut linked = behind_gateway(entry);
    linked.retain(|to| entry.kind() == TERMINATING_GATEWAY && &*to.name != ANY_SERVICE);
    linked
}
