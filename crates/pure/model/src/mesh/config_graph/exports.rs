//! Validation of services exported to peers. Their discovery chains must not lead to another
//! datacenter, partition or peer.

use std::{
    cell::{Cell, OnceCell},
    collections::BTreeSet,
};

use crate::{
    Str, Tenancy,
    config_entry::{
        Consumer, Entries, ExportedService, ExportedServices, InvalidEntry, ServiceResolver, reject,
    },
    mesh::discovery_chain::{Chain, ServiceId, compile_for_validation, resolvers_from},
    tenancy::namespace_matches,
};

const WILDCARD: &str = "*";

/// The services of one partition that are exported to any peer.
#[derive(Debug, Default)]
pub(super) struct Exports<'e> {
    partition: &'e str,
    services: &'e [ExportedService],
    /// Namespaces whose services are all exported with the name `*`. The set may contain the
    /// wildcard namespace. A service in these namespaces needs validation only if it has a
    /// resolver.
    wildcard_namespaces: BTreeSet<&'e Str>,
    /// Explicitly exported services, as (namespace, name) pairs. The set is built lazily on the
    /// second lookup. Most writes perform only one lookup, and a linear scan is cheaper for those.
    names: OnceCell<BTreeSet<(&'e str, &'e str)>>,
    was_queried: Cell<bool>,
}

impl<'e> Exports<'e> {
    pub(super) fn new(entry: &'e ExportedServices) -> Self {
        let mut exports = Self {
            partition: entry.tenancy.partition(),
            services: &entry.services,
            ..Self::default()
        };
        let wildcards = entry.services.iter().filter(|service| &*service.name == WILDCARD);
        exports.wildcard_namespaces = wildcards
            .filter(|service| has_peer_consumer(service))
            .map(|service| &service.namespace)
            .collect();
        exports
    }

    pub(super) fn contains(&self, service: &ServiceId, entries: &impl Entries) -> bool {
        let ServiceId { tenancy, name } = service;
        self.is_explicitly_exported(service)
            || self.is_wildcard_exported(service)
                && entries.service_resolver(tenancy, name).is_some()
    }

    /// Iterates over the explicitly exported services as (namespace, name).
    fn explicit_exports(&self) -> impl Iterator<Item = (&'e str, &'e str)> {
        let named = self.services.iter().filter(|service| &*service.name != WILDCARD);
        named
            .filter(|service| has_peer_consumer(service))
            .map(|service| (&*service.namespace, &*service.name))
    }

    fn is_explicitly_exported(&self, service: &ServiceId) -> bool {
        let name = (&*service.tenancy.namespace, &*service.name);
        if *service.tenancy.partition != *self.partition {
            return false;
        }
        if !self.was_queried.replace(true) {
            return self.explicit_exports().any(|named| named == name);
        }
        self.names.get_or_init(|| self.explicit_exports().collect()).contains(&name)
    }

    fn is_wildcard_exported(&self, service: &ServiceId) -> bool {
        *service.tenancy.partition == *self.partition
            && self
                .wildcard_namespaces
                .iter()
                .any(|pattern| namespace_matches(pattern, &service.tenancy.namespace))
    }

    /// Validates the chains of all exported services.
    fn check_all(&self, entries: &impl Entries) -> Result<(), InvalidEntry> {
        let id = |(namespace, name): (&str, &str)| ServiceId {
            tenancy: Tenancy { partition: self.partition.into(), namespace: namespace.into() },
            name: name.into(),
        };
        let mut services: BTreeSet<ServiceId> = self.explicit_exports().map(id).collect();
        let with_resolver = entries.service_resolvers().into_iter().map(ServiceId::from);
        services.extend(with_resolver.filter(|service| self.is_wildcard_exported(service)));
        services.iter().try_for_each(|service| check_resolves_locally(entries, service))
    }
}

/// Validates the chains of the services that `entry` exports to a consumer which `stored` does not
/// give them to, by name or by a wildcard.
pub(super) fn check_added_exports(
    entries: &impl Entries,
    entry: &ExportedServices,
    stored: Option<&ExportedServices>,
) -> Result<(), InvalidEntry> {
    fn grant<'e>(namespace: &'e str, name: &'e str, to: &'e Consumer) -> [&'e str; 4] {
        [namespace, name, &to.peer, &to.sameness_group]
    }
    let Some(stored) = stored else { return Exports::new(entry).check_all(entries) };
    let mut granted = BTreeSet::new();
    for ExportedService { name, namespace, consumers } in &stored.services {
        granted.extend(consumers.iter().map(|consumer| grant(namespace, name, consumer)));
    }
    let mut added = entry.clone();
    for ExportedService { name, namespace, consumers } in &mut added.services {
        let patterns: [(&str, &str); 3] =
            [(namespace, name), (namespace, WILDCARD), (WILDCARD, WILDCARD)];
        consumers.retain(|consumer| {
            !patterns.iter().any(|(ns, name)| granted.contains(&grant(ns, name, consumer)))
        });
    }
    Exports::new(&added).check_all(entries)
}

/// Returns `true` if any consumer is a peer, or a sameness group, which can gain one at any time.
fn has_peer_consumer(service: &ExportedService) -> bool {
    service
        .consumers
        .iter()
        .any(|consumer| !consumer.peer.is_local() || !consumer.sameness_group.is_empty())
}

/// Validates the discovery chain of an exported service after its entries changed. Peers verify a
/// TCP service against the identity that it had when it was exported, so the chain must keep
/// resolving to that identity.
pub(super) fn check_exported_chain(
    before: &impl Entries,
    after: &impl Entries,
    service: &ServiceId,
    chain: &Chain,
) -> Result<(), InvalidEntry> {
    check_resolves_locally(after, service)?;
    if chain.protocol.is_http_like() {
        return Ok(());
    }
    // The old chain may be broken, for example by a namespace deletion. In that case there is no
    // previous identity to preserve.
    let Ok(old) = compile_for_validation(before, service) else { return Ok(()) };
    let Some(new) = chain.primary_target() else { return Ok(()) };
    if old.primary_target().is_some_and(|old| old.is_same_identity(new)) {
        return Ok(());
    }
    let text = service.to_string();
    let protocol = &chain.protocol;
    let target = &*new.id;
    reject(format!(
        "peer exported service {text:?} uses protocol={protocol:?} and cannot introduce new discovery chain targets like {target:?}"
    ))
}

fn check_resolves_locally(entries: &impl Entries, service: &ServiceId) -> Result<(), InvalidEntry> {
    let problem = resolvers_from(entries, service)
        .into_values()
        .flatten()
        .find_map(describe_non_local_target);
    problem.map_or(Ok(()), |problem| {
        let text = service.to_string();
        reject(format!("peer exported service {text:?} contains {problem}"))
    })
}

/// Returns a description of the resolver's redirect or failover if an exported service may not use
/// it. Redirects to another datacenter, peer or partition are forbidden, as is failover to another
/// datacenter. Failover to peers and partitions is allowed, because mesh gateways skip those
/// targets.
fn describe_non_local_target(resolver: &ServiceResolver) -> Option<&'static str> {
    if let Some(redirect) = &resolver.redirect {
        if !redirect.datacenter.is_empty() {
            return Some("cross-datacenter resolver redirect");
        }
        if !redirect.peer.is_local() {
            return Some("cross-peer resolver redirect");
        }
        if !redirect.partition.is_empty() && redirect.partition != *resolver.tenancy.partition() {
            return Some("cross-partition resolver redirect");
        }
    }
    let crosses_datacenter = resolver.failover.values().any(|failover| {
        let to_datacenter = failover.targets.iter().any(|target| !target.datacenter.is_empty());
        !failover.datacenters.is_empty() || to_datacenter
    });
    crosses_datacenter.then_some("cross-datacenter failover")
}
