//! Finds the streams of one partition that export a service. This only decides which streams wake;
//! each stream then reads from the store what it may send.

use std::collections::{BTreeMap, BTreeSet};

use model::{PeerName, QualifiedName, tenancy::ALL_NAMESPACES};
use state::{Reader, Store, exports::Affected, peer_groups};

use super::pending::Pending;

/// Consuming peers by service name or wildcard. A peer group is expanded only when its members must
/// wake, so that one member's change does not cost a copy of the group for each export.
type Consumers = BTreeMap<QualifiedName, BTreeSet<PeerName>>;

/// A function that applies an update to the pending changes in a slot.
type Deliver<'d> = dyn FnMut(u64, &dyn Fn(&mut Pending)) + 'd;

#[derive(Debug, Default)]
pub(super) struct Partition {
    /// The exports as the config entry spells them. They are not case-folded, because a change of
    /// case alters the list of exported services that a peer receives.
    exports: Consumers,
    /// The keys of `exports` by their lowercase form.
    spellings: BTreeMap<QualifiedName, Vec<QualifiedName>>,
    /// Slots by lowercase peer name, because terms and peer groups ignore case. A peer has two
    /// while one stream replaces another.
    slots: BTreeMap<PeerName, Vec<u64>>,
}

impl Partition {
    pub(super) fn new(store: &Store, name: &str) -> Self {
        let mut partition = Self::default();
        partition.reload(store, name, &mut |_, _| {});
        partition
    }

    pub(super) fn add(&mut self, peer: &PeerName, slot: u64) {
        self.slots.entry(peer.folded()).or_default().push(slot);
    }

    pub(super) fn remove(&mut self, peer: &PeerName, slot: u64) {
        let Some(slots) = self.slots.get_mut(&*peer.key()) else { return };
        slots.retain(|other| *other != slot);
        if slots.is_empty() {
            self.slots.remove(&*peer.key());
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// Delivers to each stream its share of a commit, which `store` contains.
    pub(super) fn route(
        &mut self,
        store: &Store,
        name: &str,
        commit: &Affected,
        deliver: &mut Deliver<'_>,
    ) {
        if commit.export_list {
            self.reload(store, name, deliver);
        }
        // Terms affect the form of every export, and the stream's imports too.
        for slot in commit.terms.iter().filter_map(|peer| self.slots.get(peer)).flatten() {
            deliver(*slot, &Pending::add_everything);
        }
        // Notify every stream, because gateways can change any peer's export list and synthetic
        // proxies.
        if commit.gateways || commit.proxies {
            for slot in self.slots.values().flatten() {
                deliver(*slot, &|pending| pending.add_partition_changes(commit));
            }
        }
        for service in commit.services.union(&commit.listing_changed) {
            let wildcard = |namespace| QualifiedName { namespace, name: "*".into() };
            let patterns = [
                service.clone(),
                wildcard(service.namespace.clone()),
                wildcard(ALL_NAMESPACES.into()),
            ];
            let spelled = patterns.iter().filter_map(|it| self.spellings.get(it)).flatten();
            let peers = spelled.filter_map(|pattern| self.exports.get(pattern)).flatten();
            for slot in peers.flat_map(|peer| self.slots_of(store, name, peer)) {
                deliver(slot, &|pending| pending.add_service(service, commit));
            }
        }
    }

    /// Rereads the exports, and notifies the streams that gained or lost one.
    pub(super) fn reload(&mut self, store: &Store, name: &str, deliver: &mut Deliver<'_>) {
        let exports = Reader::new(store).exports(name).consumers_by_pattern();
        for (_, peer) in difference(&self.exports, &exports) {
            for slot in self.slots_of(store, name, peer) {
                deliver(slot, &Pending::add_revocation);
            }
        }
        for (pattern, peer) in difference(&exports, &self.exports) {
            for slot in self.slots_of(store, name, peer) {
                deliver(slot, &|pending| pending.add_export(pattern));
            }
        }
        self.spellings.clear();
        for pattern in exports.keys() {
            let namespace = pattern.namespace.to_lowercase().into();
            let folded = QualifiedName { namespace, name: pattern.name.folded() };
            self.spellings.entry(folded).or_default().push(pattern.clone());
        }
        self.exports = exports;
    }

    /// Returns the slots of a peer, or of a group's current members. [`Affected::terms`] wakes a
    /// peer that has just joined or left.
    fn slots_of(&self, store: &Store, partition: &str, consumer: &PeerName) -> Vec<u64> {
        let peers = peer_groups::expand(&Reader::new(store), partition, consumer);
        peers.iter().filter_map(|peer| self.slots.get(&*peer.key())).flatten().copied().collect()
    }
}

/// Returns the exports of `one` that `other` lacks.
fn difference<'c>(
    one: &'c Consumers,
    other: &'c Consumers,
) -> impl Iterator<Item = (&'c QualifiedName, &'c PeerName)> {
    static NONE: BTreeSet<PeerName> = BTreeSet::new();
    one.iter().flat_map(move |(pattern, peers)| {
        peers.difference(other.get(pattern).unwrap_or(&NONE)).map(move |peer| (pattern, peer))
    })
}
