//! Finds the services reachable from a discovery chain.

use std::collections::{BTreeMap, BTreeSet, btree_map::Entry};

use super::{ServiceId, routed, split};
use crate::config_entry::{Entries, ServiceResolver, ServiceRouter, ServiceSplitter};

/// The services of a chain, each with its resolver if it has one.
pub(super) type Resolvers<'e> = BTreeMap<ServiceId, Option<&'e ServiceResolver>>;

/// Returns the other services that a resolver redirects or fails over to, excluding failover to
/// peers.
pub(crate) fn related(resolver: &ServiceResolver) -> BTreeSet<ServiceId> {
    let own = ServiceId::from(resolver);
    let mut found = BTreeSet::new();
    if let Some(to) = &resolver.redirect {
        found.insert(own.or(&to.partition, &to.namespace, &to.service));
    }
    for failover in resolver.failover.values() {
        let whole = own.or(&"".into(), &failover.namespace, &failover.service);
        if failover.targets.is_empty() {
            found.insert(whole);
            continue;
        }
        let ours = failover.targets.iter().filter(|to| to.peer.is_empty());
        found.extend(ours.map(|to| whole.or(&to.partition, &to.namespace, &to.service)));
    }
    found.remove(&own);
    found
}

/// Returns `services` and all services reachable through their resolvers.
fn resolved<'e>(entries: &'e impl Entries, services: Vec<ServiceId>) -> Resolvers<'e> {
    let mut found = BTreeMap::new();
    let mut left = services;
    while let Some(service) = left.pop() {
        if let Entry::Vacant(vacant) = found.entry(service) {
            let ServiceId { tenancy, name } = vacant.key();
            let resolver = entries.service_resolver(tenancy, name);
            left.extend(resolver.into_iter().flat_map(related));
            vacant.insert(resolver);
        }
    }
    found
}

/// Returns `service` and all services reachable through its resolver.
pub fn resolvers<'e>(entries: &'e impl Entries, service: &ServiceId) -> Resolvers<'e> {
    resolved(entries, vec![service.clone()])
}

/// Returns all services reachable from the chain of `service`, including through routers and
/// splitters.
pub(super) fn reached<'e>(entries: &'e impl Entries, service: &ServiceId) -> Resolvers<'e> {
    let router = entries.one::<ServiceRouter>(&service.tenancy, &service.name);
    let mut left = vec![service.clone()];
    left.extend(router.into_iter().flat_map(routed));
    let mut found = BTreeSet::new();
    while let Some(service) = left.pop() {
        if found.contains(&service) {
            continue;
        }
        let splitter = entries.one::<ServiceSplitter>(&service.tenancy, &service.name);
        left.extend(splitter.into_iter().flat_map(split));
        found.insert(service);
    }
    resolved(entries, found.into_iter().collect())
}
