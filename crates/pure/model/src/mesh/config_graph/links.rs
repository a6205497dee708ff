//! References from config entries to services, used to validate only the chains that a write
//! affects.

use std::collections::BTreeSet;

use super::binding::route_services;
use crate::{
    ConfigEntry,
    config_entry::{
        Entries, EntryKind, HttpRoute, ServiceResolver, ServiceRouter, ServiceSplitter, TcpRoute,
    },
    mesh::{
        discovery_chain::{ServiceId, resolver_services, router_services, splitter_services},
        gateway_service::gateway_service_ids,
    },
};

/// Entry kinds through which one service's discovery chain can lead to another service. Chains are
/// validated in the order of this list.
pub(super) const CHAIN_KINDS: [&str; 3] =
    [ServiceResolver::KIND, ServiceRouter::KIND, ServiceSplitter::KIND];

/// Reverse lookup of entries by the services they send traffic to.
pub trait ReverseLookup: Entries {
    /// Returns the entries of `kind` whose [`linked_services`] include `service`. Service names are
    /// compared case-insensitively. The result has the same order as [`Entries::entries`]. The
    /// default implementation scans all entries of the kind.
    fn entries_referencing(&self, kind: &str, service: &ServiceId) -> Vec<&ConfigEntry> {
        let target = lowercased(service.clone());
        let mut entries = self.entries(kind);
        entries.retain(|entry| {
            linked_services(entry).into_iter().any(|linked| lowercased(linked) == target)
        });
        entries
    }

    /// Returns `false` while a write must be validated as release 0.6 did: including the parts of
    /// the entry that were already stored, so that an old fault can block a removal.
    fn tolerates_old_faults(&self) -> bool {
        true
    }
}

/// Returns the services that an entry sends traffic to directly.
pub fn linked_services(entry: &ConfigEntry) -> Vec<ServiceId> {
    match entry {
        ConfigEntry::ServiceResolver(resolver) => resolver_services(resolver).into_iter().collect(),
        ConfigEntry::ServiceRouter(router) => router_services(router),
        ConfigEntry::ServiceSplitter(splitter) => splitter_services(splitter),
        ConfigEntry::HttpRoute(_) | ConfigEntry::TcpRoute(_) => route_services(entry),
        _ => gateway_service_ids(entry),
    }
}

/// Returns `true` if writing or deleting `changed` can affect the status of an API gateway or
/// route.
pub fn may_affect_gateway_status(changed: &ConfigEntry, entries: &impl ReverseLookup) -> bool {
    if changed.kind() != "service-defaults" && !CHAIN_KINDS.contains(&changed.kind()) {
        return changed.affects_gateway_status();
    }
    !routes_affected_by(changed, entries).is_empty()
}

/// Returns the routes whose backends must be checked again after `changed` was written or deleted.
/// A route may be listed several times.
pub fn routes_affected_by<'e>(
    changed: &'e ConfigEntry,
    entries: &'e impl ReverseLookup,
) -> Vec<&'e ConfigEntry> {
    let kinds = [HttpRoute::KIND, TcpRoute::KIND];
    match changed.kind() {
        "proxy-defaults" | "sameness-group" => {
            kinds.iter().flat_map(|kind| entries.entries(kind)).collect()
        }
        kind if kinds.contains(&kind) => vec![changed],
        kind if kind == "service-defaults" || CHAIN_KINDS.contains(&kind) => {
            let services = transitive_referrers(&entry_service_id(changed), &CHAIN_KINDS, entries);
            let routes = |service| kinds.map(|kind| entries.entries_referencing(kind, service));
            services.iter().flat_map(routes).flatten().collect()
        }
        _ => Vec::new(),
    }
}

/// Returns `service` and every service that refers to it, directly or indirectly, through entries
/// of the given `kinds`. The returned names are lowercased.
pub(super) fn transitive_referrers(
    service: &ServiceId,
    kinds: &[&str],
    entries: &impl ReverseLookup,
) -> BTreeSet<ServiceId> {
    let mut found = BTreeSet::new();
    let mut pending = vec![lowercased(service.clone())];
    while let Some(service) = pending.pop() {
        if !found.contains(&service) {
            let referrers =
                kinds.iter().flat_map(|kind| entries.entries_referencing(kind, &service));
            pending.extend(referrers.map(|entry| lowercased(entry_service_id(entry))));
            found.insert(service);
        }
    }
    found
}

/// Returns the service that an entry is named after.
pub(super) fn entry_service_id(entry: &ConfigEntry) -> ServiceId {
    ServiceId::in_tenancy(entry.tenancy(), entry.name())
}

fn lowercased(service: ServiceId) -> ServiceId {
    ServiceId { name: service.name.folded(), ..service }
}
