//! Names that differ only in letter case. The store treats `DB` and `db` as one name, but an ACL
//! rule grants access to one spelling, so a write must be authorized for the stored ones too.

use std::collections::{BTreeMap, BTreeSet};

use model::{
    CheckServiceNode, Scope, ServiceName, Str, Tenancy,
    acl::{Access, Names, Permission, Resource},
    config_entry::{EntryKind, ServiceIntentions},
};

use crate::{
    Key, Store,
    keys::{config_key, mesh_destination, name_prefix, node_key, service_key_from_name_index},
};

/// The kinds of config entries that are named after a service.
const SERVICE_KINDS: [&str; 7] = [
    "ingress-gateway",
    "service-defaults",
    "service-intentions",
    "service-resolver",
    "service-router",
    "service-splitter",
    "terminating-gateway",
];

/// The part of a service that a write acts on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    /// Instances, their checks or their certificates. A write under a spelling that is already
    /// registered needs no permission on the others, so that a failed check can still be written if
    /// the store has several spellings.
    Instance,
    /// Configuration, which applies to the instances of every spelling.
    Service,
}

/// Returns the other stored spellings of the name in `permission`. A write needs the same
/// permission on each of them.
pub fn other_spellings(store: &Store, permission: &Permission, extent: Extent) -> BTreeSet<Str> {
    let mut found = BTreeSet::new();
    let Permission { resource, access: Access::Write, names: Names::One(name), tenancy } =
        permission
    else {
        return found;
    };
    match resource {
        Resource::Node | Resource::Session => {
            let node = store.nodes.get(&node_key(&Scope::local(&tenancy.partition), name));
            found.extend(node.map(|node| node.node.as_shared().clone()));
        }
        Resource::Service | Resource::Intention => {
            let is_instance = extent == Extent::Instance && *resource == Resource::Service;
            let prefix = name_prefix(&Scope::local(&tenancy.partition), &tenancy.namespace, name);
            for spelling in registered_spellings(store, &prefix) {
                if is_instance && spelling == name {
                    return BTreeSet::new();
                }
                found.insert(spelling.as_shared().clone());
            }
            let entry = |kind| store.config.get(&config_key(tenancy, kind, name));
            found.extend(SERVICE_KINDS.into_iter().filter_map(entry).map(|it| it.name().clone()));
            // Check the spellings in intentions only for a name that is not lowercase. Otherwise
            // any service's owner could keep `web` from registering by writing an intention for
            // `WEB`.
            if is_instance && *ServiceName::of(name).key() != **name {
                found.extend(source_spellings(store, tenancy, name));
            }
        }
        _ => {}
    }
    found.remove(name);
    found
}

fn registered_spellings<'s>(
    store: &'s Store,
    prefix: &'s Key,
) -> impl Iterator<Item = &'s ServiceName> {
    let instance = move |key: &Key| store.services.get(&service_key_from_name_index(key)?);
    let named = store.services_by_name.range(prefix).filter_map(move |(key, _)| instance(key));
    let proxies = store.services_by_destination.range(prefix);
    let destinations = proxies.filter_map(move |(key, _)| mesh_destination(instance(key)?));
    named.map(|service| &service.service).chain(destinations)
}

/// Returns the spellings under which intentions name a local service as their source. A certificate
/// in any spelling matches them, even if the service has no instance. Scans all config entries.
fn source_spellings(store: &Store, tenancy: &Tenancy, name: &str) -> BTreeSet<Str> {
    let selects = |explicit: &str, implied: &str, wanted: &str| {
        let effective = if explicit.is_empty() { implied } else { explicit };
        effective.eq_ignore_ascii_case(wanted)
    };
    let mut found = BTreeSet::new();
    for row in store.config.rows.values() {
        let Some(intentions) = ServiceIntentions::of(&row.value) else { continue };
        let destination = row.value.tenancy();
        for source in intentions.sources.iter().filter(|source| source.peer.is_local()) {
            // Count a source with a sameness group for every tenancy, because the group's members
            // can change later.
            let is_in_tenancy = !source.sameness_group.is_empty()
                || (selects(&source.partition, destination.partition(), &tenancy.partition)
                    && selects(&source.namespace, destination.namespace(), &tenancy.namespace));
            if is_in_tenancy && source.name.matches(name) {
                found.insert(source.name.as_shared().clone());
            }
        }
    }
    found
}

/// Returns an instance's spelling of its service. A proxy counts with the name of its destination.
pub fn of_instance(instance: &CheckServiceNode) -> &ServiceName {
    mesh_destination(&instance.service).unwrap_or(&instance.service.service)
}

/// Returns the spellings of each local service that is stored under several. Scans all instances.
pub fn mixed_spellings(store: &Store) -> Vec<(Tenancy, Vec<Str>)> {
    let local = store.services.rows.values().map(|row| &row.value);
    let registered = local.filter(|service| service.peer_name.is_local()).flat_map(|service| {
        let names = std::iter::once(&service.service).chain(mesh_destination(service));
        names.map(|name| (&service.partition, &service.namespace, name.as_shared()))
    });
    let entries = store.config.rows.values().map(|row| &row.value);
    let configured = entries
        .filter(|entry| SERVICE_KINDS.contains(&entry.kind()))
        .map(|entry| (entry.tenancy().partition(), entry.tenancy().namespace(), entry.name()));
    let mut services: BTreeMap<_, BTreeSet<&Str>> = BTreeMap::new();
    for (partition, namespace, name) in registered.chain(configured) {
        services
            .entry((partition, namespace, ServiceName::of(name).key()))
            .or_default()
            .insert(name);
    }
    let mixed = services.into_iter().filter(|(_, spellings)| spellings.len() > 1);
    mixed
        .map(|((partition, namespace, _), spellings)| {
            let tenancy = Tenancy { partition: partition.clone(), namespace: namespace.clone() };
            (tenancy, spellings.into_iter().cloned().collect())
        })
        .collect()
}
