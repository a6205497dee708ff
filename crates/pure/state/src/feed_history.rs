//! Storage of the change feed: the recently changed keys of each group of instances.

use std::{fmt, iter, sync::Arc};

use imbl::OrdMap;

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
    /// Number of changes that all groups together retain once their histories are full.
    pub(crate) capacity: usize,
}

impl Histories {
    pub(crate) fn starting_at(loaded_at: u64) -> Self {
        Self { loaded_at, ..Self::default() }
    }
}

/// A group's changes, as a list that starts with the newest. Store versions share its tail, so
/// adding a change copies nothing, whereas a tree would copy a path for every version.
#[derive(Clone, Debug)]
pub(crate) struct History {
    /// Index after which every change is retained.
    floor: u64,
    newest: Option<Arc<Change>>,
    len: usize,
    pub(crate) limit: usize,
    /// Number of additions and removals after which the instances are counted again.
    until_recount: usize,
}

struct Change {
    index: u64,
    key: Key,
    earlier: Option<Arc<Self>>,
}

impl History {
    pub(crate) const fn starting_at(floor: u64) -> Self {
        Self { floor, newest: None, len: 0, limit: MIN_CHANGES, until_recount: 0 }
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

    /// Adds the distinct keys that the command at `index` changed.
    pub(crate) fn record<'k>(&mut self, index: u64, keys: impl ExactSizeIterator<Item = &'k Key>) {
        if index <= self.floor {
            return;
        }
        if keys.len() > self.limit {
            return self.clear(index);
        }
        keys.for_each(|key| self.push(index, key.clone()));
        // Evicting copies the retained changes, so let enough accumulate to pay for that.
        if self.len > self.limit + self.limit / 2 {
            self.evict();
        }
    }

    /// Returns the distinct keys that changed after `cursor`, or `None` if there were more changes
    /// than the limit.
    pub(crate) fn since(&self, cursor: u64) -> Option<Vec<Key>> {
        if cursor < self.floor {
            return None;
        }
        let changes = self.changes().take_while(|change| change.index > cursor);
        let mut keys: Vec<Key> = changes.map(|change| change.key.clone()).collect();
        if keys.len() > self.limit {
            return None;
        }
        keys.sort_unstable();
        keys.dedup();
        Some(keys)
    }

    fn changes(&self) -> impl Iterator<Item = &Change> {
        iter::successors(self.newest.as_deref(), |change| change.earlier.as_deref())
    }

    fn push(&mut self, index: u64, key: Key) {
        let earlier = match self.newest.take() {
            // Replace a last change to the same instance, so that one flapping check does not evict
            // the changes of other instances.
            Some(last) if last.key == key => last.earlier.clone(),
            last => {
                self.len += 1;
                last
            }
        };
        self.newest = Some(Arc::new(Change { index, key, earlier }));
    }

    /// Removes the oldest changes that exceed the limit.
    fn evict(&mut self) {
        let Some(floor) = self.changes().nth(self.limit).map(|change| change.index) else { return };
        let retained = self.changes().take(self.limit);
        let retained: Vec<(u64, Key)> = retained.map(|it| (it.index, it.key.clone())).collect();
        self.clear(floor);
        for (index, key) in retained.into_iter().rev() {
            self.push(index, key);
        }
    }

    fn clear(&mut self, floor: u64) {
        self.floor = floor;
        self.newest = None;
        self.len = 0;
    }
}

/// Frees the list in a loop, because recursion could overflow the stack.
impl Drop for Change {
    fn drop(&mut self) {
        let mut next = self.earlier.take();
        while let Some(mut change) = next.and_then(Arc::into_inner) {
            next = change.earlier.take();
        }
    }
}

/// Omits the earlier changes, because recursion could overflow the stack.
impl fmt::Debug for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { index, key, .. } = self;
        f.debug_struct("Change").field("index", index).field("key", key).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection, prelude::*};

    use super::*;

    fn key(number: usize) -> Key {
        Key::of(&[&number.to_string()])
    }

    proptest! {
        #[test]
        fn history_is_bounded_and_has_all_recent_changes(
            commands in collection::vec(collection::btree_set(0..12_usize, 1..11), 1..40),
        ) {
            let commands: Vec<Vec<Key>> =
                commands.into_iter().map(|keys| keys.into_iter().map(key).collect()).collect();
            let mut history = History::starting_at(0);
            for index in 1..=commands.len() {
                history.record(index as u64, commands[index - 1].iter());
                prop_assert!(history.changes().count() <= MIN_CHANGES + MIN_CHANGES / 2);
                for cursor in 0..=index {
                    let mut expected = commands[cursor..index].concat();
                    let is_recent = expected.len() <= MIN_CHANGES;
                    expected.sort_unstable();
                    expected.dedup();
                    let found = history.since(cursor as u64);
                    prop_assert!(found == Some(expected) || (found.is_none() && !is_recent));
                }
            }
        }
    }

    #[test]
    fn long_history_is_freed_without_recursion() {
        let mut history = History::starting_at(0);
        for number in 0..200_000 {
            history.push(1, key(number));
        }
        let older = history.clone();
        history.clear(1);
        assert_eq!(older.changes().count(), 200_000);
    }
}
