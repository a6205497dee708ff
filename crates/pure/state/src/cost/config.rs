//! The cost of config entries, alone and together with the instances that they configure.

use std::collections::{BTreeMap, BTreeSet};

use model::{
    ConfigEntry, Indexed, NodeService, Scope, ServiceKind, Tenancy,
    config_entry::{
        ApiGateway, Entries, EntryKind, HttpRoute, ServiceDefaults, ServiceResolver, ServiceRouter,
        ServiceSplitter, TcpRoute, TerminatingGateway,
    },
    json_size::json_size,
    mesh::{
        config_graph::linked_services,
        discovery_chain::{ServiceId, chain_size},
    },
};

use super::tally::{Product, Tally};
use crate::{
    Store,
    keys::{config_key, name_prefix, service_key_from_name_index},
    table::Table,
};

const CHAIN_KINDS: [&str; 3] = [ServiceResolver::KIND, ServiceRouter::KIND, ServiceSplitter::KIND];
/// Size of a chain that does not count, so that any number of ordinary chains may use a service.
const FREE_CHAIN_BYTES: usize = 64 << 10;
/// Size up to which a setting adds little to each target of a chain, in bytes.
const SMALL_SETTING_BYTES: usize = 256;
/// Memory for one of a gateway's tagged addresses, or one service that a chain reaches, in bytes.
const ITEM_BYTES: usize = 200;
/// Number of copies of its configuration that an upstream has while it is merged.
const UPSTREAM_COPIES: usize = 2;

pub(super) fn count_entry(
    store: &Store,
    tenancy: &Tenancy,
    entry: &ConfigEntry,
    tally: &mut Tally,
) {
    let key = config_key(tenancy, entry.kind(), entry.name());
    let stored = store.config.get(&key).map(|stored| &**stored);
    if stored.is_some_and(|stored| stored.same_content(entry)) {
        return;
    }
    let names = |entry| repeated_names(store, entry);
    tally.add_if_raised(Product::EntryName, stored.map_or(0, names), names(entry));
    let prefix = name_prefix(&Scope::local(&tenancy.partition), &tenancy.namespace, entry.name());
    match entry {
        ConfigEntry::TerminatingGateway(_) => {
            let instances = store.services_by_name.range(&prefix).count();
            let size = |entry| instances.saturating_mul(linked_addresses(entry));
            tally.add_if_raised(Product::LinkedServices, stored.map_or(0, size), size(entry));
        }
        ConfigEntry::ServiceDefaults(defaults) if defaults.upstream_config.is_some() => {
            let size = |entry: &ServiceDefaults| {
                let sizes = UpstreamSizes::of(entry);
                let keys = store.services_by_destination.range(&prefix);
                let proxies = keys
                    .filter_map(|(key, _)| store.services.get(&service_key_from_name_index(key)?));
                proxies.map(|proxy| sizes.merged_into(proxy)).max().unwrap_or(sizes.overridden)
            };
            let before = stored.and_then(ServiceDefaults::of).map_or(0, size);
            tally.add_if_raised(Product::UpstreamConfig, before, size(defaults));
        }
        _ => {}
    }
    if tally.excess().is_some() {
        return;
    }
    let services = affected_chains(store, tenancy, entry);
    if services.is_empty() {
        return;
    }
    let mut after = store.config.clone();
    after.put(store.index + 1, key, entry.clone());
    // An entry that is already stored has indexes, and so is a little longer.
    let is_longer = stored.is_none_or(|stored| json_size(entry) > json_size(stored));
    count_chains(&store.config, &after, &services, is_longer, tally);
}

fn count_chains(
    before: &Table<ConfigEntry>,
    after: &Table<ConfigEntry>,
    services: &BTreeSet<ServiceId>,
    is_entry_longer: bool,
    tally: &mut Tally,
) {
    let limit = tally.limit().saturating_add(FREE_CHAIN_BYTES);
    for service in services {
        let size = chain_size(after, service, limit);
        if size <= FREE_CHAIN_BYTES {
            continue;
        }
        let earlier = chain_size(before, service, limit);
        // The size of a chain above the limit is unknown, so the entry's own size decides.
        let is_raised =
            if earlier > limit { size > limit && is_entry_longer } else { size > earlier };
        if is_raised {
            tally.add(Product::Chain, 1, size - FREE_CHAIN_BYTES);
        }
        if tally.excess().is_some() {
            return;
        }
    }
}

/// Returns the services whose chains can grow by more than the size of `entry`.
fn affected_chains(store: &Store, tenancy: &Tenancy, entry: &ConfigEntry) -> BTreeSet<ServiceId> {
    let in_partition = || {
        let all = CHAIN_KINDS.iter().flat_map(|kind| store.config_index.entries_of_kind(kind));
        all.map(id).filter(|service| service.tenancy.partition == tenancy.partition).collect()
    };
    let mut pending: Vec<ServiceId> = match entry {
        ConfigEntry::SamenessGroup(_) => in_partition(),
        ConfigEntry::ProxyDefaults(it) if json_size(&it.failover_policy) > SMALL_SETTING_BYTES => {
            in_partition()
        }
        ConfigEntry::ServiceDefaults(it) if it.external_sni.len() > SMALL_SETTING_BYTES => {
            vec![id(entry)]
        }
        _ if CHAIN_KINDS.contains(&entry.kind()) => vec![id(entry)],
        _ => Vec::new(),
    };
    let mut found = BTreeSet::new();
    while let Some(service) = pending.pop() {
        if !found.contains(&service) {
            let referrers = |kind| store.config_index.entries_referencing(kind, &service);
            pending.extend(CHAIN_KINDS.into_iter().flat_map(referrers).map(id));
            found.insert(service);
        }
    }
    found
}

/// Returns the size of the names that the index of entries, a status or a list of the API repeats
/// for the items of `entry`.
fn repeated_names(store: &Store, entry: &ConfigEntry) -> usize {
    let linked = linked_services(entry);
    let indexed = linked.iter().collect::<BTreeSet<_>>().into_iter();
    let indexed = indexed.map(|it| it.name.len() + it.tenancy.namespace.len()).sum::<usize>();
    let name = json_size(entry.name());
    let repeated = match entry {
        ConfigEntry::ServiceIntentions(entry) => entry.sources.len() * name,
        ConfigEntry::IngressGateway(_) | ConfigEntry::TerminatingGateway(_) => linked.len() * name,
        // Each listener has two conditions, which a reload copies.
        ConfigEntry::ApiGateway(gateway) => {
            4 * gateway.listeners.len() * name + listener_names(store, gateway)
        }
        ConfigEntry::HttpRoute(_) | ConfigEntry::TcpRoute(_) => {
            let gateways =
                parents(entry).filter_map(|id| store.config.entry_as(&id.tenancy, &id.name));
            gateways.map(longest_listener_name).sum()
        }
        ConfigEntry::ServiceResolver(resolver) => {
            let partition = resolver.tenancy.partition();
            let groups = resolver.failover.values().map(|failover| &failover.sameness_group);
            let groups = groups.filter_map(|group| store.config.sameness_group(partition, group));
            groups.map(|group| group.members.len() * ITEM_BYTES).sum()
        }
        _ => 0,
    };
    indexed + repeated
}

/// Returns the size of a gateway's listener names in the status of its routes, each of whose
/// parents can name one.
fn listener_names(store: &Store, gateway: &ApiGateway) -> usize {
    let longest = longest_listener_name(gateway);
    if longest <= SMALL_SETTING_BYTES {
        return 0;
    }
    let routes =
        [HttpRoute::KIND, TcpRoute::KIND].map(|kind| store.config_index.entries_of_kind(kind));
    let is_own = |id: &ServiceId| {
        id.name == gateway.name && id.tenancy.partition == *gateway.tenancy.partition()
    };
    longest * routes.into_iter().flatten().flat_map(parents).filter(is_own).count()
}

fn longest_listener_name(gateway: &ApiGateway) -> usize {
    gateway.listeners.iter().map(|listener| listener.name.len()).max().unwrap_or(0)
}

fn parents(route: &ConfigEntry) -> impl Iterator<Item = ServiceId> {
    let references = match route {
        ConfigEntry::HttpRoute(route) => route.parents.as_slice(),
        ConfigEntry::TcpRoute(route) => route.parents.as_slice(),
        _ => &[],
    };
    let own = id(route);
    references.iter().map(move |parent| parent.target(&own))
}

fn id(entry: &ConfigEntry) -> ServiceId {
    let partition = entry.tenancy().partition().clone();
    let namespace = entry.tenancy().namespace().clone();
    ServiceId { tenancy: Tenancy { partition, namespace }, name: entry.name().into() }
}

/// Counts what config entries add to an instance that is written over `stored`.
pub(super) fn count_instance(
    store: &Store,
    scope: &Scope,
    stored: Option<&NodeService>,
    service: &NodeService,
    tally: &mut Tally,
) {
    let tenancy =
        Tenancy { partition: scope.partition.clone(), namespace: service.namespace.clone() };
    let is_new = stored.is_none_or(|it| it.kind != service.kind || it.service != service.service);
    if service.kind == ServiceKind::TerminatingGateway && is_new {
        let entry = store.config.entry(&tenancy, TerminatingGateway::KIND, &service.service);
        tally.add(Product::LinkedServices, 1, entry.map_or(0, linked_addresses));
    }
    if !service.proxy.upstreams.is_empty() {
        let size = |proxy: &NodeService| {
            let defaults =
                store.config.service_defaults(&tenancy, &proxy.proxy.destination_service_name);
            defaults.map_or(0, |defaults| UpstreamSizes::of(defaults).merged_into(proxy))
        };
        tally.add_if_raised(Product::UpstreamConfig, stored.map_or(0, size), size(service));
    }
}

/// Returns the size of the tagged addresses that a terminating gateway's entry gives each instance.
fn linked_addresses(entry: &ConfigEntry) -> usize {
    linked_services(entry).iter().map(|it| ITEM_BYTES + it.name.len() + json_size(&it.name)).sum()
}

/// The sizes of the parts of an `UpstreamConfig`, in bytes.
#[derive(Default)]
struct UpstreamSizes<'e> {
    defaults: usize,
    overrides: BTreeMap<&'e str, usize>,
    /// The copies of the defaults that the overrides get, even without a registered upstream.
    overridden: usize,
}

impl<'e> UpstreamSizes<'e> {
    fn of(entry: &'e ServiceDefaults) -> Self {
        let Some(config) = &entry.upstream_config else { return Self::default() };
        let defaults = config.defaults.as_ref().map_or(0, json_size);
        let mut overrides = BTreeMap::new();
        for settings in &config.overrides {
            let size = overrides.entry(&*settings.name).or_default();
            *size = json_size(settings).max(*size);
        }
        Self {
            defaults,
            overrides,
            overridden: UPSTREAM_COPIES * config.overrides.len() * defaults,
        }
    }

    fn merged_into(&self, proxy: &NodeService) -> usize {
        let names = proxy.proxy.upstreams.iter().map(|upstream| &*upstream.destination_name);
        let sizes = names.map(|name| self.defaults + self.overrides.get(name).unwrap_or(&0));
        self.overridden + UPSTREAM_COPIES * sizes.sum::<usize>()
    }
}
