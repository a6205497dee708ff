//! Finds the services reachable from a discovery chain.

use std::collections::{BTreeMap, BTreeSet, btree_map::Entry};

use super::{ServiceId, router_services, splitter_services};
use crate::config_entry::{
    Entries, SamenessGroup, ServiceResolver, ServiceRouter, ServiceSplitter,
};

/// The services of a chain, each with its resolver if it has one.
pub(super) type Resolvers<'e> = BTreeMap<ServiceId, Option<&'e ServiceResolver>>;

/// Returns the other services that a resolver redirects or fails over to, excluding failover to
/// peers.
pub(crate) fn resolver_services(resolver: &ServiceResolver) -> BTreeSet<ServiceId> {
    let source = ServiceId::from(resolver);
    let mut found = BTreeSet::new();
    if let Some(target) = &resolver.redirect {
        found.insert(source.with_overrides(&target.partition, &target.namespace, &target.service));
    }
    for failover in resolver.failover.values() {
        let base = source.with_overrides(&"".into(), &failover.namespace, &failover.service);
        if failover.targets.is_empty() {
            found.insert(base);
            continue;
        }
        let local = failover.targets.iter().filter(|target| target.peer.is_local());
        found.extend(local.map(|target| {
            base.with_overrides(&target.partition, &target.namespace, &target.service)
        }));
    }
    found.remove(&source);
    found
}

/// Returns the services in local partitions that a resolver reaches through sameness groups.
fn group_services(entries: &impl Entries, resolver: &ServiceResolver) -> Vec<ServiceId> {
    let source = ServiceId::from(resolver);
    let redirect =
        resolver.redirect.iter().map(|to| (&to.sameness_group, &to.namespace, &to.service));
    let failover =
        resolver.failover.values().map(|to| (&to.sameness_group, &to.namespace, &to.service));
    let mut found = Vec::new();
    for (group, namespace, service) in redirect.chain(failover).filter(|to| !to.0.is_empty()) {
        let group = entries.sameness_group(&source.tenancy.partition, group);
        let members = group.into_iter().flat_map(SamenessGroup::all_members);
        let partitions = members.filter(|member| member.peer.is_local());
        found.extend(partitions.map(|it| source.with_overrides(&it.partition, namespace, service)));
    }
    found
}

/// Returns `services` and all services reachable through their resolvers, each mapped to its
/// resolver, if any.
fn follow_resolvers<'e>(entries: &'e impl Entries, services: Vec<ServiceId>) -> Resolvers<'e> {
    let mut found = BTreeMap::new();
    let mut pending = services;
    while let Some(service) = pending.pop() {
        if let Entry::Vacant(vacant) = found.entry(service) {
            let ServiceId { tenancy, name } = vacant.key();
            let resolver = entries.service_resolver(tenancy, name);
            pending.extend(resolver.into_iter().flat_map(resolver_services));
            pending.extend(resolver.into_iter().flat_map(|it| group_services(entries, it)));
            vacant.insert(resolver);
        }
    }
    found
}

/// Returns `service` and all services reachable through its resolver.
pub fn resolvers_from<'e>(entries: &'e impl Entries, service: &ServiceId) -> Resolvers<'e> {
    follow_resolvers(entries, vec![service.clone()])
}

/// Returns all services reachable from the chain of `service`, including through routers and
/// splitters, each mapped to its resolver, if any.
pub(super) fn reachable_resolvers<'e>(
    entries: &'e impl Entries,
    service: &ServiceId,
) -> Resolvers<'e> {
    let router = entries.entry_as::<ServiceRouter>(&service.tenancy, &service.name);
    let mut pending = vec![service.clone()];
    pending.extend(router.into_iter().flat_map(router_services));
    let mut found = BTreeSet::new();
    while let Some(service) = pending.pop() {
        if found.contains(&service) {
            continue;
        }
        let splitter = entries.entry_as::<ServiceSplitter>(&service.tenancy, &service.name);
        pending.extend(splitter.into_iter().flat_map(splitter_services));
        found.insert(service);
    }
    follow_resolvers(entries, found.into_iter().collect())
}
