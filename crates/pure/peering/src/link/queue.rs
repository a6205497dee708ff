//! Deduplicating FIFO queue of resources to export, with support for priority insertion.

use std::collections::{BTreeMap, btree_map::Entry};

use model::Str;

/// Identifies an exported resource. Its payload is built only when it reaches the front of the
/// queue.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ResourceKey {
    TrustBundle,
    ServerAddresses,
    Service(Str),
    /// The synthetic proxy of this service.
    Proxy(Str),
    List,
}

#[derive(Debug, Default)]
pub(super) struct Queue {
    /// Queued keys by position, increasing from front to back.
    order: BTreeMap<i64, ResourceKey>,
    places: BTreeMap<ResourceKey, i64>,
}

impl Queue {
    /// Appends `key`, unless it is already queued.
    pub(super) fn push(&mut self, key: ResourceKey) {
        if let Entry::Vacant(entry) = self.places.entry(key.clone()) {
            let place = self.order.last_key_value().map_or(0, |(last, _)| last + 1);
            self.order.insert(*entry.insert(place), key);
        }
    }

    /// Moves or inserts `key` at the front.
    pub(super) fn push_front(&mut self, key: ResourceKey) {
        self.remove(&key);
        let place = self.order.first_key_value().map_or(0, |(first, _)| first - 1);
        self.places.insert(key.clone(), place);
        self.order.insert(place, key);
    }

    pub(super) fn front(&self) -> Option<&ResourceKey> {
        self.order.values().next()
    }

    pub(super) fn pop(&mut self) {
        if let Some((_, key)) = self.order.pop_first() {
            self.places.remove(&key);
        }
    }

    pub(super) fn remove(&mut self, key: &ResourceKey) {
        if let Some(place) = self.places.remove(key) {
            self.order.remove(&place);
        }
    }

    pub(super) fn len(&self) -> usize {
        self.order.len()
    }
}
