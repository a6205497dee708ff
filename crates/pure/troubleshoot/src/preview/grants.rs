//! Compares the exports, imports and intentions that are in effect before and after the writes.

use std::collections::{BTreeMap, BTreeSet};

use model::{
    PeerName, QualifiedName, Str, Tenancy,
    acl::{Access::Read, Permission, Resource},
    catalog::SIDECAR_SUFFIX,
    intention::{Caller, Service, iter_intentions},
    mesh::traffic::FlowEnd,
    peering::referenced_group,
};
use state::{Reader, exports::Consumers, peer_groups, query};

use super::{
    result::{Access, AccessKind},
    version::{Decision, Version},
};
use crate::{
    authorization::Effect,
    groups,
    links::WILDCARD,
    observed::{folded, may_read},
};

/// One export, import or permission to call. Names are case-folded, and may be wildcards.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Grant {
    pub(super) kind: AccessKind,
    /// For an export or an import, every service of the consumer.
    pub(super) source: FlowEnd,
    pub(super) destination: FlowEnd,
}

#[derive(Debug, Default)]
pub(super) struct Grants {
    pub(super) added: BTreeSet<Grant>,
    pub(super) removed: BTreeSet<Grant>,
    /// The intentions whose new HTTP permissions or JWT rules may deny requests.
    pub(super) per_request: BTreeSet<Grant>,
}

impl Grants {
    pub(super) fn compare(before: &mut Version<'_>, after: &mut Version<'_>) -> Self {
        let mut this = Self::default();
        // An export can name a peer in advance, so only this tells that a peering has gone.
        let gone = before.peerings.keys().filter(|it| !after.peerings.contains_key(it));
        let gone: BTreeSet<_> = gone.map(|(partition, peer)| (partition, peer)).collect();
        this.added.extend(exports_only_in(after, before, &BTreeSet::new()));
        this.removed.extend(exports_only_in(before, after, &gone));
        for partition in before.partitions.clone() {
            this.removed.extend(removed_imports(before, after, &partition));
            this.compare_intentions(before, after, &partition);
        }
        this
    }

    fn compare_intentions(
        &mut self,
        before: &mut Version<'_>,
        after: &mut Version<'_>,
        partition: &Str,
    ) {
        let [old, new] = [&*before, &*after].map(|it| intention_entries(&it.reader, partition));
        let changed = old.keys().chain(new.keys()).filter(|it| old.get(it) != new.get(it));
        for destination in changed.collect::<BTreeSet<_>>() {
            // A changed rule can override, or uncover, one for a wildcard destination.
            let mut sources = sources_of(before, destination);
            sources.append(&mut sources_of(after, destination));
            for source in &sources {
                let was = before.decide(source, destination);
                let is = after.decide(source, destination);
                let grant = intention(source, destination);
                match (was.effect(), is.effect()) {
                    (Effect::Allow, Effect::Allow) | (Effect::Deny, Effect::Deny) => {}
                    (Effect::L7, Effect::L7) if has_same_conditions(&was, &is) => {}
                    (_, Effect::Deny) => {
                        self.removed.insert(grant);
                    }
                    (Effect::Deny, _) | (_, Effect::Allow) => {
                        self.added.insert(grant);
                    }
                    (Effect::Allow, Effect::L7) => {
                        self.per_request.insert(grant);
                    }
                    // Other permissions can allow more requests as well as fewer.
                    (Effect::L7, Effect::L7) => {
                        self.added.insert(grant.clone());
                        self.per_request.insert(grant);
                    }
                }
            }
        }
    }
}

fn every_service(peer: &PeerName, partition: &str) -> FlowEnd {
    FlowEnd::new(peer, partition, WILDCARD, WILDCARD)
}

/// Returns the exports that `own` has and `other` lacks, and those to the `gone` peerings.
fn exports_only_in(
    own: &Version<'_>,
    other: &Version<'_>,
    gone: &BTreeSet<(&Str, &PeerName)>,
) -> Vec<Grant> {
    let none = Consumers::default();
    let mut grants = Vec::new();
    for (service, consumers) in &own.exports {
        let kept = other.exports.get(service).unwrap_or(&none);
        let gone = gone.iter().filter(|(partition, peer)| {
            **partition == service.partition && consumers.peers.contains(*peer)
        });
        let peers = consumers.peers.difference(&kept.peers).chain(gone.map(|(_, peer)| *peer));
        let peers = peers.map(|peer| every_service(peer, &service.partition));
        let partitions = consumers.partitions.difference(&kept.partitions);
        let partitions = partitions.map(|it| every_service(&PeerName::local(), it));
        let grant =
            |source| Grant { kind: AccessKind::Export, source, destination: service.clone() };
        grants.extend(peers.chain(partitions).map(grant));
    }
    grants
}

/// Returns the imports that the terms or the deletion of a peering would remove. New imports are
/// the peer's choice, so they cannot be listed.
fn removed_imports(before: &Version<'_>, after: &Version<'_>, partition: &Str) -> Vec<Grant> {
    // `None` admits all.
    let allowed = |version: &Version<'_>, peer: &PeerName| {
        if version.live_peering(partition, peer).is_none() {
            return Some(BTreeSet::new());
        }
        version.reader.peering_terms(partition, peer)?.allowed_imports()
    };
    let mut removed = Vec::new();
    for row in before.reader.query(&query::PeeringList { partition: partition.clone() }) {
        let peer = &row.peering.name;
        let Some(new) = allowed(after, peer) else { continue };
        let old = allowed(before, peer);
        let is_removed = |name: &QualifiedName| {
            !name.name.ends_with(SIDECAR_SUFFIX)
                && old.as_ref().is_none_or(|old| old.contains(name))
                && !new.contains(name)
        };
        let names = before.reader.store().imported_names(partition, peer);
        removed.extend(names.into_iter().filter(is_removed).map(|service| Grant {
            kind: AccessKind::Import,
            source: every_service(&PeerName::local(), partition),
            destination: FlowEnd { partition: partition.clone(), service, peer: peer.folded() },
        }));
    }
    removed
}

/// Returns each destination's entry, with its groups replaced by their members.
fn intention_entries(
    reader: &Reader<'_>,
    partition: &Str,
) -> BTreeMap<Service, std::sync::Arc<model::ConfigEntry>> {
    let tenancy = Tenancy::all_namespaces(partition);
    let entries = reader.query(&query::IntentionList { tenancy, keep_groups: false });
    let keyed = entries.into_iter().filter_map(|entry| {
        let destination = iter_intentions([&*entry]).next()?.destination();
        Some((destination, entry))
    });
    keyed.collect()
}

fn sources_of(version: &mut Version<'_>, destination: &Service) -> BTreeSet<Caller> {
    let rules = version.rules(destination).values().flatten();
    rules.map(|rule| Caller::from_source(&rule.source, &rule.tenancy)).collect()
}

fn intention(source: &Caller, destination: &Service) -> Grant {
    let end = |peer: &PeerName, partition: &Str, service: &Service| {
        folded(&FlowEnd::new(peer, partition, &service.tenancy.namespace, &service.name))
    };
    let home = &destination.tenancy.partition;
    let partition = if source.peer.is_local() { &source.service.tenancy.partition } else { home };
    Grant {
        kind: AccessKind::Intention,
        source: end(&source.peer, partition, &source.service),
        destination: end(&PeerName::local(), home, destination),
    }
}

fn has_same_conditions(old: &Decision, new: &Decision) -> bool {
    old.rule.as_ref().zip(new.rule.as_ref()).is_some_and(|(old, new)| {
        old.source.permissions == new.source.permissions && old.jwt == new.jwt
    })
}

impl Grant {
    /// Returns `true` if `viewer` may read the entry or the imports that the grant comes from.
    pub(super) fn is_readable(&self, viewer: &Reader<'_>) -> bool {
        let FlowEnd { partition, service, .. } = &self.destination;
        let may = |required| viewer.missing_permission(&required).is_none();
        match self.kind {
            AccessKind::Export => {
                may(Permission::unnamed(Resource::Mesh, Read, &Tenancy::of_partition(partition)))
                    && may_read(viewer, &self.destination)
            }
            AccessKind::Import => may_read(viewer, &self.destination),
            AccessKind::Intention => {
                let namespace = service.namespace.clone();
                let tenancy = Tenancy { partition: partition.clone(), namespace };
                may(Permission::named(
                    Resource::Intention,
                    Read,
                    &tenancy,
                    service.name.as_shared(),
                ))
            }
        }
    }

    fn describe(&self) -> Access {
        let Self { kind, source, destination } = self;
        let other_side = |end: &FlowEnd| match &*end.peer {
            "" => format!("partition:{}", end.partition),
            group if referenced_group(group).is_some() => group.to_owned(),
            peer => format!("peer:{peer}"),
        };
        let (source, destination) = match kind {
            AccessKind::Export => (other_side(source), destination.to_string()),
            AccessKind::Import => {
                let service = FlowEnd { peer: PeerName::local(), ..destination.clone() };
                (other_side(destination), service.to_string())
            }
            AccessKind::Intention => (source.to_string(), destination.to_string()),
        };
        Access { kind: *kind, source, destination }
    }
}

/// Lists the grants that `viewer` may read. One row stands for all members of a peer group.
pub(super) fn describe(grants: &BTreeSet<Grant>, viewer: &Reader<'_>) -> Vec<Access> {
    let mut by_group: BTreeMap<Grant, Vec<&Grant>> = BTreeMap::new();
    for grant in grants.iter().filter(|it| it.is_readable(viewer)) {
        let FlowEnd { partition, peer, .. } = &grant.source;
        let mut key = grant.clone();
        key.source.peer = groups::of_peer(viewer, partition, peer).unwrap_or_else(|| peer.clone());
        by_group.entry(key).or_default().push(grant);
    }
    let rows = by_group.iter().flat_map(|(shared, members)| {
        let FlowEnd { partition, peer, .. } = &shared.source;
        let is_whole_group = members.len() > 1
            && members.len() == peer_groups::expand(viewer, partition, peer).len();
        if is_whole_group { vec![shared] } else { members.clone() }
    });
    rows.map(Grant::describe).collect()
}
