//! Intention matching.
//!
//! An [`Intention`] is a view of one source in a `service-intentions` entry. If several intentions
//! match a connection, the intention with the highest precedence decides. Exact names rank above
//! wildcards. If no intention matches, the default policy applies.

mod change;
mod groups;

use std::cmp::Reverse;

use crate::{
    ConfigEntry, PeerName, ServiceName, Str, Tenancy,
    config_entry::{Action, EntryKind, EntryTenancy, ServiceIntentions, Source},
    tenancy::default_name,
};

pub use change::{IntentionChange, IntentionError, normalize_keeping_legacy_fields};
pub use groups::{DERIVED_DENIAL, expand_groups};
use serde::{Deserialize, Serialize};

const WILDCARD: &str = "*";

/// One source of a `service-intentions` entry, paired with its destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Intention<'e> {
    pub entry: &'e ServiceIntentions,
    pub source: &'e Source,
}

/// A local service, or a pattern that matches local services. The name and namespace may be `*`,
/// but the partition may not.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Service {
    pub name: ServiceName,
    pub tenancy: Tenancy,
}

/// The source of an intention.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Caller {
    /// Name of the peer that the source service runs in. Empty for the local cluster.
    pub peer: PeerName,
    /// The source service. For a peer, its partition is always `default`, because the peering
    /// already identifies the remote partition.
    pub service: Service,
}

impl Service {
    /// Creates a service in the default partition and namespace.
    pub fn in_default_tenancy(name: &str) -> Self {
        Self { name: name.into(), tenancy: Tenancy::default() }
    }

    /// Returns `true` if the tenancy of `other` matches this pattern.
    pub fn tenancy_matches(&self, other: &Self) -> bool {
        let pattern = &self.tenancy;
        let actual = &other.tenancy;
        pattern.partition == actual.partition
            && matches_pattern(&pattern.namespace, &actual.namespace)
    }
}

impl Caller {
    /// Builds the caller that an intention source refers to. For a local source, an empty partition
    /// or namespace defaults to that of `entry_tenancy`.
    pub fn from_source(source: &Source, entry_tenancy: &EntryTenancy) -> Self {
        #[cfg(test)]
        callers_made::increment();
        let Source { name, peer, partition, namespace, .. } = source;
        let or = |name: &Str, fallback: &Str| if name.is_empty() { fallback } else { name }.clone();
        let tenancy = match peer.is_local() {
            true if !source.sameness_group.is_empty() => Tenancy {
                partition: entry_tenancy.partition().clone(),
                namespace: or(namespace, &default_name()),
            },
            true => Tenancy {
                partition: or(partition, entry_tenancy.partition()),
                namespace: or(namespace, entry_tenancy.namespace()),
            },
            false => Tenancy { namespace: or(namespace, &default_name()), ..Tenancy::default() },
        };
        Self { peer: peer.clone(), service: Service { name: name.clone(), tenancy } }
    }

    /// Returns `true` if `source` resolves to exactly this caller.
    fn is_exactly(&self, source: &Source, entry_tenancy: &EntryTenancy) -> bool {
        source.name == self.service.name
            && source.sameness_group.is_empty()
            && Self::from_source(source, entry_tenancy) == *self
    }
}

/// Iterates over the intentions in `entries`, in stored order.
pub fn iter_intentions<'e>(
    entries: impl IntoIterator<Item = &'e ConfigEntry>,
) -> impl Iterator<Item = Intention<'e>> {
    let entries = entries.into_iter().filter_map(ServiceIntentions::of);
    entries.flat_map(|entry| entry.sources.iter().map(move |source| Intention { entry, source }))
}

/// Sorts intentions by descending precedence, then by source and destination.
pub fn sort_intentions<'e>(
    intentions: impl IntoIterator<Item = Intention<'e>>,
) -> Vec<Intention<'e>> {
    let mut intentions: Vec<Intention<'e>> = intentions.into_iter().collect();
    intentions.sort_by_cached_key(|intention| {
        (Reverse(intention.source.precedence), intention.caller(), intention.destination())
    });
    intentions
}

/// Returns all intentions in `entries`, in the order of [`sort_intentions`]. Sorting dominates the
/// cost, so a caller that needs only some intentions should filter [`iter_intentions`] and sort the
/// result.
pub fn sorted_by_precedence<'e>(
    entries: impl IntoIterator<Item = &'e ConfigEntry>,
) -> Vec<Intention<'e>> {
    sort_intentions(iter_intentions(entries))
}

/// Returns the intention that decides between two local services, or `None` if the default policy
/// applies. `intentions` must be sorted as by [`sorted_by_precedence`].
pub fn find_match<'e>(
    intentions: &[Intention<'e>],
    source: &Service,
    destination: &Service,
) -> Option<Intention<'e>> {
    let is_match = |intention: &&Intention<'e>| {
        intention.matches_source(source) && intention.matches_destination(destination)
    };
    let mut matching = intentions.iter().filter(is_match);
    let first = matching.next()?;
    // Two matching intentions have equal precedence only if their names differ solely in case. The
    // deny intention wins the tie.
    let mut tied = matching.take_while(|other| other.source.precedence == first.source.precedence);
    Some(*tied.find(|other| first.allows() && !other.allows()).unwrap_or(first))
}

impl Intention<'_> {
    pub fn caller(&self) -> Caller {
        Caller::from_source(self.source, &self.entry.tenancy)
    }

    pub fn destination(&self) -> Service {
        let entry_tenancy = &self.entry.tenancy;
        let partition = entry_tenancy.partition().clone();
        let namespace = entry_tenancy.namespace().clone();
        Service { name: self.entry.name.clone().into(), tenancy: Tenancy { partition, namespace } }
    }

    /// Returns `true` if the intention's source equals `caller` and its destination equals
    /// `destination`. Wildcards are compared literally.
    pub fn is_between(&self, caller: &Caller, destination: &Service) -> bool {
        caller.is_exactly(self.source, &self.entry.tenancy) && self.destination() == *destination
    }

    /// Returns `true` if this is the legacy intention with the given UUID.
    pub fn has_id(&self, id: &str) -> bool {
        self.source.legacy_id.eq_ignore_ascii_case(id)
    }

    /// Returns `true` if the source matches the local `service`.
    pub fn matches_source(&self, service: &Service) -> bool {
        self.source.peer.is_local()
            && self.source.sameness_group.is_empty()
            && matches_name(&self.source.name, &service.name)
            && self.caller().service.tenancy_matches(service)
    }

    /// Returns `true` if the destination matches `service`.
    pub fn matches_destination(&self, service: &Service) -> bool {
        matches_name(&self.entry.name, &service.name) && self.destination().tenancy_matches(service)
    }

    /// Returns `true` if the intention allows all traffic. Returns `false` for an L7 intention,
    /// because its decision depends on each request.
    pub fn allows(&self) -> bool {
        self.source.action == Some(Action::Allow)
    }

    /// Returns `true` if neither name is a wildcard.
    pub fn is_exact(&self) -> bool {
        &*self.source.name != WILDCARD && &*self.entry.name != WILDCARD
    }
}

fn matches_pattern(pattern: &str, name: &str) -> bool {
    pattern == WILDCARD || pattern == name
}

/// Returns `true` if `pattern`, which may be `*`, matches `service`.
pub fn matches_name(pattern: &str, service: &str) -> bool {
    pattern == WILDCARD || ServiceName::of(pattern).matches(service)
}

/// Counts `Caller` constructions, so that tests can measure how the cost of a change scales.
#[cfg(test)]
mod callers_made {
    use std::cell::Cell;

    thread_local! {
        static COUNT: Cell<usize> = const { Cell::new(0) };
    }

    pub(super) fn increment() {
        COUNT.set(count() + 1);
    }

    pub(super) fn count() -> usize {
        COUNT.get()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn find_match_by_names<'e>(
        intentions: &[Intention<'e>],
        source: &str,
        destination: &str,
    ) -> Option<Intention<'e>> {
        find_match(
            intentions,
            &Service::in_default_tenancy(source),
            &Service::in_default_tenancy(destination),
        )
    }

    fn entry(name: &str, sources: &Value) -> ConfigEntry {
        entry_in("default", name, sources)
    }

    pub(super) fn entry_in(namespace: &str, name: &str, sources: &Value) -> ConfigEntry {
        let json = json!({"Kind": "service-intentions", "Name": name, "Sources": sources});
        let mut entry = ConfigEntry::decode(&json).unwrap();
        let namespace = namespace.into();
        entry.set_tenancy(&Tenancy { namespace, ..Tenancy::default() });
        entry.normalize().unwrap();
        entry
    }

    #[test]
    fn highest_precedence_intention_decides() {
        let entries = [
            entry("*", &json!([{"Name": "*", "Action": "deny"}])),
            entry(
                "db",
                &json!([
                    {"Name": "*", "Action": "deny"},
                    {"Name": "web", "Action": "allow"},
                    {"Name": "api", "Peer": "east", "Action": "allow"},
                ]),
            ),
        ];
        let intentions = sorted_by_precedence(&entries);
        let order: Vec<u8> =
            intentions.iter().map(|intention| intention.source.precedence).collect();
        assert_eq!(order, [9, 9, 8, 5]);
        let found =
            |source, destination| find_match_by_names(&intentions, source, destination).unwrap();
        assert!(found("web", "db").allows() && found("web", "db").is_exact());
        assert!(
            !found("api", "db").allows(),
            "the peer's api is a different service from the local api"
        );
        assert!(!found("web", "cache").allows() && !found("web", "cache").is_exact());
        assert_eq!(find_match_by_names(&[], "web", "db"), None);
    }

    #[test]
    fn matches_by_source_and_by_destination() {
        let entries = [
            entry(
                "db",
                &json!([{"Name": "web", "Action": "allow"}, {"Name": "*", "Action": "deny"}]),
            ),
            entry("*", &json!([{"Name": "web", "Peer": "east", "Action": "deny"}])),
        ];
        let intentions = sorted_by_precedence(&entries);
        let count = |predicate: &dyn Fn(&&Intention<'_>) -> bool| {
            intentions.iter().filter(predicate).count()
        };
        assert_eq!(
            (
                count(
                    &|intention| intention.matches_destination(&Service::in_default_tenancy("db"))
                ),
                count(&|intention| intention.matches_destination(&Service::in_default_tenancy("x")))
            ),
            (3, 1)
        );
        assert_eq!(
            (
                count(&|intention| intention.matches_source(&Service::in_default_tenancy("web"))),
                count(&|intention| intention.matches_source(&Service::in_default_tenancy("x")))
            ),
            (2, 1)
        );
    }

    #[test]
    fn source_namespace_defaults_to_destination_namespace() {
        let service = |namespace: &str, name: &str| Service {
            name: name.into(),
            tenancy: Tenancy { namespace: namespace.into(), ..Tenancy::default() },
        };
        let sources = json!([
            {"Name": "web", "Action": "allow"},
            {"Name": "web", "Namespace": "default", "Action": "deny"},
            {"Name": "*", "Namespace": "*", "Action": "deny"},
        ]);
        let entries = [entry_in("team", "db", &sources)];
        let intentions = sorted_by_precedence(&entries);
        let db = service("team", "db");
        let allows = |namespace: &str| {
            find_match(&intentions, &service(namespace, "web"), &db)
                .map(|intention| intention.allows())
        };
        assert_eq!(
            (allows("team"), allows("default"), allows("x")),
            (Some(true), Some(false), Some(false))
        );
        assert_eq!(intentions.last().unwrap().source.precedence, 7);
        assert_eq!(find_match(&intentions, &service("team", "web"), &service("x", "db")), None);
        let serialized = serde_json::to_value(&entries[0]).unwrap();
        let mut again = ConfigEntry::decode(&serialized).unwrap();
        again.set_tenancy(&db.tenancy);
        again.normalize().unwrap();
        assert_eq!(again, entries[0]);
    }
}
