//! Finds the terms, exports and intentions that a peer inherits from its group.
//!
//! A membership needs `peering:read`, and is never part of a reply to a peer. A group's name is
//! `group:NAME` here.

use std::collections::{BTreeMap, BTreeSet};

use model::{
    PeerName, QualifiedName, Tenancy,
    acl::{Access::Read, Permission, Resource},
    config_entry::{Entries, EntryTenancy, ServiceIntentions, Source},
    intention::iter_intentions,
    peering::{MemberTerms, PeeringTerms, group_reference, referenced_group},
};
use state::{Reader, Store, peer_groups, query};

fn may_read(reader: &Reader<'_>, resource: Resource, partition: &str) -> bool {
    let required = Permission::unnamed(resource, Read, &Tenancy::of_partition(partition));
    reader.missing_permission(&required).is_none()
}

/// Returns a peer's group, if it has one and the token may read that.
pub fn of_peer(reader: &Reader<'_>, partition: &str, peer: &str) -> Option<PeerName> {
    if peer.is_empty() || !may_read(reader, Resource::Peering, partition) {
        return None;
    }
    Some(group_reference(&peer_groups::group_of(reader, partition, peer)?))
}

pub fn member_terms(reader: &Reader<'_>, partition: &str, peer: &str) -> Option<Box<MemberTerms>> {
    let read = |name: PeerName| {
        let stored = peer_groups::own_terms(reader, partition, &name);
        stored.as_deref().cloned().unwrap_or_else(|| PeeringTerms::new(partition.into(), name))
    };
    let group = read(of_peer(reader, partition, peer)?);
    Some(Box::new(MemberTerms { own: read(peer.into()), group }))
}

/// Describes a peer's membership and the origin of each term, one line each.
pub(crate) fn describe(reader: &Reader<'_>, partition: &str, peer: &str) -> Vec<String> {
    let Some(terms) = member_terms(reader, partition, peer) else { return Vec::new() };
    let rows = terms.own.describe_with_group(&terms.group);
    let mut lines = vec![format!("{peer} is a member of {}.", terms.group.name)];
    lines.extend(rows.into_iter().map(|(label, value)| format!("{label}: {value}")));
    lines
}

/// Returns the group from which `source` was expanded, in the entry named `destination`.
pub fn of_source(
    reader: &Reader<'_>,
    tenancy: &EntryTenancy,
    destination: &str,
    source: &Source,
) -> Option<PeerName> {
    let group = of_peer(reader, tenancy.partition(), &source.peer)?;
    let tenancy =
        Tenancy { partition: tenancy.partition().clone(), namespace: tenancy.namespace().clone() };
    let stored = reader.entry_as::<ServiceIntentions>(&tenancy, destination)?;
    let is_origin = |written: &Source| {
        written.peer.matches(&group)
            && written.name == source.name
            && written.namespace == source.namespace
            && written.action == source.action
            && written.permissions == source.permissions
    };
    let is_inherited = !stored.sources.contains(source) && stored.sources.iter().any(is_origin);
    is_inherited.then_some(group)
}

/// The consumers of a partition's exports, with peer groups as written. Empty without `mesh:read`.
#[derive(Debug)]
pub struct ExportConsumers(BTreeMap<QualifiedName, BTreeSet<PeerName>>);

impl ExportConsumers {
    pub fn read(reader: &Reader<'_>, partition: &str) -> Self {
        let mut patterns: BTreeMap<QualifiedName, BTreeSet<PeerName>> = BTreeMap::new();
        if may_read(reader, Resource::Mesh, partition) {
            for (pattern, consumers) in reader.exports(partition).consumers_by_pattern() {
                patterns.entry(pattern.case_folded()).or_default().extend(consumers);
            }
        }
        Self(patterns)
    }

    /// Returns `true` if `consumer` is listed for `service`, or for a wildcard that covers it.
    pub fn lists(&self, service: &QualifiedName, consumer: &PeerName) -> bool {
        let wildcard =
            |namespace: &str| QualifiedName { namespace: namespace.into(), name: "*".into() };
        let service = service.case_folded();
        let patterns = [wildcard("*"), wildcard(&service.namespace), service];
        patterns.iter().filter_map(|it| self.0.get(it)).any(|it| it.contains(consumer))
    }

    /// Describes the origin of a service that is exported to `peer`, a member of `group`.
    pub fn origin(&self, service: &QualifiedName, peer: &PeerName, group: &PeerName) -> String {
        match (self.lists(service, peer), self.lists(service, group)) {
            (_, false) => "own".to_owned(),
            (true, true) => format!("own, and from {group}"),
            (false, true) => format!("from {group}"),
        }
    }
}

/// Returns the groups that an export, an intention or terms name, but that have no members.
pub fn without_members(store: &Store, partition: &str) -> BTreeSet<PeerName> {
    let reader = Reader::new(store);
    let exports = reader.exports(partition).consumers_by_pattern();
    let mut names: BTreeSet<PeerName> = exports.into_values().flatten().collect();
    let terms = store.query(&query::PeeringTermsList { partition: partition.into() });
    names.extend(terms.iter().map(|it| it.name.clone()));
    let tenancy = Tenancy::all_namespaces(partition);
    let entries = store.query(&query::IntentionList { tenancy, keep_groups: true });
    let intentions = iter_intentions(entries.iter().map(|entry| &**entry));
    names.extend(intentions.map(|it| it.source.peer.folded()));
    let is_empty = |group: &str| peer_groups::members(&reader, partition, group).is_empty();
    names.retain(|name| referenced_group(name).is_some_and(is_empty));
    names
}
