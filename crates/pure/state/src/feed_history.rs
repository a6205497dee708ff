//! Storage of the change feed: the recently changed keys of each group of instances.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

use crate::Key;

/// Bounds on the number of changes retained for a group. Between them, the limit is the number of
/// its instances, because replaying more changes costs more than a full read.
const MIN_CHANGES: usize = 8;
const MAX_CHANGES: usize = 8_192;

/// The secondary index that defines a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum GroupBy {
    Name,
    Destination,
    Kind,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Histories {
    /// Index of the snapshot from which the store was loaded.
    pub(crate) loaded_at: u64,
    /// Token that all store versions since one snapshot load share. A cursor is valid only within
    /// one lineage, because after a recovery an installed snapshot can reuse indexes for other
    /// commands.
    pub(crate) lineage: Arc<()>,
    /// The groups that have instances and have changed since the load.
    pub(crate) groups: OrdMap<(GroupBy, Key), History>,
}

impl Histories {
    pub(crate) fn starting_at(loaded_at: u64) -> Self {
        Self { loaded_at, ..Self::default() }
    }

    /// Returns the number of changes that all groups together retain once their histories are full.
    pub(crate) fn capacity(&self) -> usize {
        self.groups.values().map(|history| history.limit).sum()
    }
}

#[derive(Clone, Debug)]
pub(crate) struct History {
    /// Index after which every change is retained.
    floor: u64,
    changes: OrdSet<(u64, Key)>,
    limit: usize,
    /// Number of additions and removals after which the instances are counted again.
    until_recount: usize,
}

impl History {
    pub(crate) fn starting_at(floor: u64) -> Self {
        Self { floor, changes: OrdSet::new(), limit: MIN_CHANGES, until_recount: 0 }
    }

    /// Keeps the number of retained changes within a factor of two of the group's size, in
    /// amortized constant time. `count` returns the number of instances, up to its argument.
    pub(crate) fn resize(&mut self, added_or_removed: usize, count: impl FnOnce(usize) -> usize) {
        self.until_recount = self.until_recount.saturating_sub(added_or_removed);
        if self.until_recount == 0 {
            self.limit = count(MAX_CHANGES).max(MIN_CHANGES);
            self.until_recount = self.limit / 2;
        }
    }

    pub(crate) fn push(&mut self, index: u64, key: &Key) {
        if index <= self.floor {
            return;
        }
        // If the last change is to the same instance, replace it, so that one flapping check does
        // not evict the changes of other instances.
        if self.changes.get_max().is_some_and(|(_, last)| last == key) {
            self.changes.remove_max();
        }
        self.changes.insert((index, key.clone()));
        while self.changes.len() > self.limit
            && let Some((evicted, _)) = self.changes.remove_min()
        {
            self.floor = evicted;
        }
    }

    /// Returns the distinct keys that changed after `cursor`, or `None` if some were evicted.
    pub(crate) fn since(&self, cursor: u64) -> Option<Vec<Key>> {
        if cursor < self.floor {
            return None;
        }
        let first = (cursor.saturating_add(1), Key::of(&[]));
        let changes = self.changes.range::<_, (u64, Key)>(first..);
        let mut keys: Vec<Key> = changes.map(|(_, key)| key.clone()).collect();
        keys.sort_unstable();
        keys.dedup();
        Some(keys)
    }
}
