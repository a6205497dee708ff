//! References from config entries to services, so that a write validates only affected chains.

use std::collections::BTreeSet;

use super::binding::services_of_route;
use crate::{
    ConfigEntry,
    config_entry::{
        Entries, EntryKind, HttpRoute, ServiceResolver, ServiceRouter, ServiceSplitter, TcpRoute,
    },
    mesh::{
        discovery_chain::{ServiceId, related, routed, split},
        gateway_service::behind_gateway,
    },
};

/// Kinds through which one service's discovery chain can lead to another, in the order their chains
/// are checked.
pub(super) const CHAIN_KINDS: [&str; 3] =
    [ServiceResolver::KIND, ServiceRouter::KIND, ServiceSplitter::KIND];

/// Reverse lookup of entries by the services they send traffic to.
pub trait Links: Entries {
    /// Returns the entries of `kind` whose [`linked_services`] include `service`, ignoring case, in
    /// the order of [`Entries::entries`]. The default implementation scans the whole kind.
    fn leading_to(&self, kind: &str, service: &ServiceId) -> Vec<&ConfigEntry> {
        let wanted = folded(service.clone());
        let mut entries = self.entries(kind);
        entries.retain(|entry| linked_services(entry).into_iter().any(|to| folded(to) == wanted));
        entries
    }
}

/// Returns the services that an entry sends traffic to directly.
pub fn linked_services(entry: &ConfigEntry) -> Vec<ServiceId> {
    match entry {
        ConfigEntry::ServiceResolver(resolver) => related(resolver).into_iter().collect(),
        ConfigEntry::ServiceRouter(router) => routed(router),
        ConfigEntry::ServiceSplitter(splitter) => split(splitter),
        ConfigEntry::HttpRoute(_) | ConfigEntry::TcpRoute(_) => services_of_route(entry),
        _ => behind_gateway(entry),
    }
}

/// Returns `true` if writing or deleting `changed` can affect the status of an API gateway or
/// route.
pub fn reaches_gateway_route(changed: &ConfigEntry, entries: &impl Links) -> bool {
    if changed.kind() != "service-defaults" && !CHAIN_KINDS.contains(&changed.kind()) {
        return changed.concerns_gateways();
    }
    let has_route = |service: &ServiceId| {
        let kinds = [HttpRoute::KIND, TcpRoute::KIND];
        kinds.iter().any(|kind| !entries.leading_to(kind, service).is_empty())
    };
    callers_of(&id_of(changed), &CHAIN_KINDS, entries).iter().any(has_route)
}

/// Returns `service` and all services that transitively lead to it through entries of `kinds`, with
/// lowercased names.
pub(super) fn callers_of(
    service: &ServiceId,
    kinds: &[&str],
    entries: &impl Links,
) -> BTreeSet<ServiceId> {
    let (mut found, mut left) = (BTreeSet::new(), vec![folded(service.clone())]);
    while let Some(service) = left.pop() {
        if !found.contains(&service) {
            let leading = kinds.iter().flat_map(|kind| entries.leading_to(kind, &service));
            left.extend(leading.map(|entry| folded(id_of(entry))));
            found.insert(service);
        }
    }
    found
}

/// Returns the service that an entry is named after.
pub(super) fn id_of(entry: &ConfigEntry) -> ServiceId {
    ServiceId::beside(entry.tenancy(), entry.name())
}

fn folded(service: ServiceId) -> ServiceId {
    ServiceId { name: service.name.to_lowercase().into(), ..service }
}
