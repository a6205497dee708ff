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
    positions: BTreeMap<ResourceKey, i64>,
}

impl Queue {
    /// Appends `key`, unless it is already queued.
    pub(super) fn push(&mut self, key: ResourceKey) {
        if let Entry::Vacant(entry) = self.positions.entry(key.clone()) {
            let position = self.order.last_key_value().map_or(0, |(last, _)| last + 1);
            self.order.insert(*entry.insert(position), key);
        }
    }

    /// Moves or inserts `key` at the front.
    pub(super) fn push_front(&mut self, key: ResourceKey) {
        self.remove(&key);
        let position = self.order.first_key_value().map_or(0, |(first, _)| first - 1);
        self.positions.insert(key.clone(), position);
        self.order.insert(position, key);
    }

    pub(super) fn front(&self) -> Option<&ResourceKey> {
        self.order.values().next()
    }

    pub(super) fn pop(&mut self) {
        if let Some((_, key)) = self.order.pop_first() {
            self.positions.remove(&key);
        }
    }

    pub(super) fn remove(&mut self, key: &ResourceKey) {
        if let Some(position) = self.positions.remove(key) {
            self.order.remove(&position);
        }
    }

    pub(super) fn contains(&self, key: &ResourceKey) -> bool {
        self.positions.contains_key(key)
    }

    pub(super) fn len(&self) -> usize {
        self.order.len()
    }
}
