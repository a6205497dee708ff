//! An ordered table of rows. It also tracks tombstones of deleted rows and an index floor, which
//! replaces reaped tombstones.

mod blocks;

use std::{
    ops::{Bound, Deref, DerefMut},
    ptr,
    sync::Arc,
};

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use blocks::{BATCH_SIZE, BLOCK_SIZE, Blocks};

use crate::{Key, key_map::KeyMap, tables::tables};

/// Maximum number of tombstones scanned before falling back to the block index. Small in tests.
const MAX_SCANNED_TOMBSTONES: usize = if cfg!(test) { 4 } else { 64 };

macro_rules! table_ids {
    ($($(#[$key:meta])* $table:ident: $id:ident of $row:ty,)*) => {
        /// Identifies a table in dependencies, snapshots and watches. Each variant documents the
        /// key of its rows.
        #[derive(
            Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
        )]
        pub enum TableId {
            $($(#[$key])* $id,)*
            /// Any change to the instances of a service. This and the following variants store no
            /// rows; the change feed touches them. Key: (partition, peer, namespace, service name).
            NamedGroups,
            /// Any change to the proxies and Connect-native instances of a service. Key:
            /// (partition, peer, namespace, destination).
            MeshGroups,
            /// Like `MeshGroups`, without the changes to checks.
            MeshRegistrations,
            /// Any change to the instances of a kind. Key: (partition, peer, kind).
            KindGroups,
        }
    };
}

tables!(table_ids);

/// One row and the index of the command that wrote it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Row<V> {
    pub(crate) index: u64,
    pub(crate) value: Arc<V>,
}

// Implemented by hand, because deriving `Clone` would require `V: Clone`.
impl<V> Clone for Row<V> {
    fn clone(&self) -> Self {
        Self { index: self.index, value: self.value.clone() }
    }
}

/// A table of rows of one type. Cloning copies only a pointer, which matters because a store has
/// about fifty tables and is cloned for most commands.
#[derive(Debug)]
pub(crate) struct Table<V>(Arc<Contents<V>>);

/// The shared data of a [`Table`].
#[derive(Debug)]
pub(crate) struct Contents<V> {
    pub(crate) id: TableId,
    pub(crate) rows: KeyMap<Row<V>>,
    /// Deleted keys, each with the Raft index of its deletion. Tombstones keep a range's index from
    /// decreasing when its newest row is deleted. Keys deleted together by [`Self::remove_below`]
    /// share one tombstone at their prefix.
    pub(crate) tombstones: OrdMap<Key, u64>,
    /// Total length of the keys in `tombstones`, in bytes.
    tombstone_bytes: usize,
    /// The highest index of any reaped tombstone.
    pub(crate) floor: u64,
    /// Highest Raft index of any row or tombstone in each block of keys.
    blocks: Blocks,
}

impl<V> Table<V> {
    /// Returns `true` if neither table was written since one was cloned from the other.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl<V> Clone for Table<V> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<V> Deref for Table<V> {
    type Target = Contents<V>;

    fn deref(&self) -> &Contents<V> {
        &self.0
    }
}

impl<V> DerefMut for Table<V> {
    fn deref_mut(&mut self) -> &mut Contents<V> {
        Arc::make_mut(&mut self.0)
    }
}

impl<V> Clone for Contents<V> {
    fn clone(&self) -> Self {
        Self {
            id: self.id,
            rows: self.rows.clone(),
            tombstones: self.tombstones.clone(),
            tombstone_bytes: self.tombstone_bytes,
            floor: self.floor,
            blocks: self.blocks.clone(),
        }
    }
}

impl<V> Table<V> {
    pub(crate) fn new(id: TableId) -> Self {
        Self::from_parts(id, KeyMap::default(), OrdMap::new(), 0)
    }

    pub(crate) fn from_parts(
        id: TableId,
        rows: KeyMap<Row<V>>,
        tombstones: OrdMap<Key, u64>,
        floor: u64,
    ) -> Self {
        let tombstone_bytes = tombstones.keys().map(|key| key.bytes().len()).sum();
        let mut contents =
            Contents { id, rows, tombstones, tombstone_bytes, floor, blocks: Blocks::default() };
        contents.rebuild_blocks();
        Self(Arc::new(contents))
    }

    /// Has the effect of [`Contents::put`] for each row. The keys must be ascending and not stored,
    /// and no earlier change may have a higher index.
    pub(crate) fn add_sorted(&mut self, index: u64, rows: impl Iterator<Item = (Key, Arc<V>)>) {
        let mut rows = rows.map(|(key, value)| (key, Row { index, value })).peekable();
        while rows.peek().is_some() {
            let mut batch = Vec::with_capacity(BATCH_SIZE);
            batch.extend(rows.by_ref().take(BATCH_SIZE));
            self.add_batch(index, batch);
        }
    }
}

impl<V> Contents<V> {
    /// Returns `true` if the table has never contained a row.
    pub(crate) fn is_unused(&self) -> bool {
        self.rows.is_empty() && self.tombstones.is_empty() && self.floor == 0
    }

    /// Returns the index of the latest change to any row.
    pub(crate) fn max_index(&self) -> u64 {
        self.max_index_below(&Key::of(&[]))
    }

    /// Returns the highest Raft index of a write or deletion under `prefix`, or the table's `floor`
    /// if that is higher. Scans the rows of at most two blocks.
    pub(crate) fn max_index_below(&self, prefix: &Key) -> u64 {
        let mut newest = self.covering_tombstone(prefix).unwrap_or(0).max(self.floor);
        let mut first = None;
        let mut last = None;
        for (start, index) in self.blocks.below(prefix) {
            visits::record();
            first.get_or_insert(start);
            if let Some((_, block_index)) = last.replace((start, index)) {
                newest = newest.max(block_index);
            }
        }
        let end = prefix.prefix_end();
        let head = (prefix, first.or(end.as_ref()));
        let tail = last.map(|(start, _)| (start, end.as_ref()));
        for (from, until) in [Some(head), tail].into_iter().flatten() {
            newest = self.changes(from, until).map(|(_, index)| index).fold(newest, u64::max);
        }
        newest
    }

    /// Yields the key and Raft index of each row, then of each tombstone, in the range
    /// `from..until`.
    fn changes(&self, from: &Key, until: Option<&Key>) -> impl Iterator<Item = (&Key, u64)> {
        let range = (Bound::Included(from), until.map_or(Bound::Unbounded, Bound::Excluded));
        // Find the first row after the range, so that the scan compares no keys.
        let end = until.and_then(|until| self.rows.range_from(until).next()).map(|(key, _)| key);
        let rows = self.rows.range_from(from).map(|(key, row)| (key, row.index));
        let rows = rows.take_while(move |(key, _)| end.is_none_or(|end| !ptr::eq(*key, end)));
        let tombstones = self.tombstones.range::<_, Key>(range).map(|(key, index)| (key, *index));
        rows.chain(tombstones).inspect(|_| visits::record())
    }

    /// Returns the keys that were written or deleted after `index`, and scans only their blocks.
    /// Returns `None` if the tombstone of such a key may have been reaped.
    pub(crate) fn changed_since(&self, index: u64) -> Option<Vec<Key>> {
        if self.floor > index {
            return None;
        }
        let all = Key::of(&[]);
        let mut blocks = self.blocks.below(&all).peekable();
        let mut keys = Vec::new();
        while let Some((first, newest)) = blocks.next() {
            if newest > index {
                let changes = self.changes(first, blocks.peek().map(|next| next.0));
                keys.extend(changes.filter(|(_, at)| *at > index).map(|(key, _)| key.clone()));
            }
        }
        Some(keys)
    }

    /// Updates the blocks after a row or tombstone was written.
    fn record_change(&mut self, key: &Key, index: u64) {
        if let Some((from, until)) = self.blocks.record_change(key, index) {
            let mut blocks = std::mem::take(&mut self.blocks);
            let mut changes: Vec<(&Key, u64)> = self.changes(&from, until.as_ref()).collect();
            changes.sort_unstable();
            blocks.recount(from, &changes);
            self.blocks = blocks;
        }
    }

    /// Rebuilds the blocks from all keys.
    fn rebuild_blocks(&mut self) {
        self.blocks = Blocks::from_sorted(self.rows.iter().map(|(key, row)| (key, row.index)));
        for (key, index) in self.tombstones.clone() {
            self.record_change(&key, index);
        }
    }

    pub(crate) fn get(&self, key: &Key) -> Option<&Arc<V>> {
        self.rows.get(key).map(|row| &row.value)
    }

    /// Returns the rows whose keys begin with `prefix`, in key order.
    pub(crate) fn range<'a, 'p>(
        &'a self,
        prefix: &'p Key,
    ) -> impl Iterator<Item = (&'a Key, &'a Row<V>)> + use<'a, 'p, V> {
        self.range_from(prefix, prefix.clone())
    }

    /// Like [`Self::range`], starting at the key `from`.
    pub(crate) fn range_from<'a, 'p>(
        &'a self,
        prefix: &'p Key,
        from: Key,
    ) -> impl Iterator<Item = (&'a Key, &'a Row<V>)> + use<'a, 'p, V> {
        let rows = self.rows.range_from(&from).inspect(|_| visits::record());
        rows.take_while(move |(key, _)| key.starts_with(prefix))
    }

    /// Returns the last row whose key is at most `key`.
    pub(crate) fn last_at_or_before(&self, key: &Key) -> Option<(&Key, &Arc<V>)> {
        visits::record();
        self.rows.get_prev(key).map(|(key, row)| (key, &row.value))
    }

    /// Groups the keys under `prefix` by their first `parts` components, and yields the first key
    /// of each group. The cost is proportional to the number of groups, not rows.
    pub(crate) fn groups<'a, 'p>(
        &'a self,
        prefix: &'p Key,
        parts: usize,
    ) -> impl Iterator<Item = &'a Key> + use<'a, 'p, V> {
        let mut from = Some(prefix.clone());
        std::iter::from_fn(move || {
            let (key, _) = self.range_from(prefix, from.take()?).next()?;
            from = key.head(parts).and_then(|group| group.prefix_end());
            Some(key)
        })
    }

    /// Returns the highest Raft index of a deletion under `prefix`, or the table's `floor` if that
    /// is higher. If there are too many tombstones to scan, live rows are included too, so the
    /// result may be an overestimate.
    pub(crate) fn max_deletion_index_below(&self, prefix: &Key) -> u64 {
        let above = self.covering_tombstone(prefix).unwrap_or(0).max(self.floor);
        let mut below = self.tombstones_below(prefix).map(|(_, index)| *index);
        let newest = below.by_ref().take(MAX_SCANNED_TOMBSTONES).fold(above, u64::max);
        if below.next().is_none() { newest } else { newest.max(self.max_index_below(prefix)) }
    }

    fn tombstones_below<'a, 'p>(
        &'a self,
        prefix: &'p Key,
    ) -> impl Iterator<Item = (&'a Key, &'a u64)> + use<'a, 'p, V> {
        let from = self.tombstones.range(prefix.clone()..).inspect(|_| visits::record());
        from.take_while(move |(key, _)| key.starts_with(prefix))
    }

    /// Returns the highest index at which `key`, or any prefix of it, was deleted.
    fn covering_tombstone(&self, key: &Key) -> Option<u64> {
        if self.id != TableId::Kv {
            return self.tombstones.get(key).copied();
        }
        let mut newest = None;
        let mut next = Some(key.clone());
        while let Some((found, index)) = next.take().and_then(|at| self.tombstones.get_prev(&at)) {
            // Any remaining tombstone that is a prefix of `key` sorts before `found`, so it cannot
            // be longer than the common prefix of the two.
            let common = key.common_prefix(found);
            if common == *found {
                newest = newest.max(Some(*index));
                next = common.without_last_byte();
            } else {
                next = Some(common);
            }
        }
        newest
    }

    /// Returns the Raft index of the last write or deletion of `key`, or the table's `floor` if
    /// that is higher. The result never decreases.
    pub(crate) fn index_of(&self, key: &Key) -> u64 {
        let row = self.rows.get(key).map(|row| row.index);
        row.or_else(|| self.covering_tombstone(key)).unwrap_or(0).max(self.floor)
    }

    pub(crate) fn put(&mut self, index: u64, key: Key, value: impl Into<Arc<V>>) {
        // Check first, because `OrdMap::remove` copies shared tree nodes even when the key is
        // absent.
        if self.tombstones.contains_key(&key) {
            self.remove_tombstone(&key);
        }
        self.rows.insert(key.clone(), Row { index, value: value.into() });
        self.record_change(&key, index);
    }

    fn add_batch(&mut self, index: u64, batch: Vec<(Key, Row<V>)>) {
        let Some(((first, _), (last, _))) = batch.first().zip(batch.last()) else { return };
        if self.tombstones.get_prev(last).is_some_and(|(deleted, _)| deleted >= first) {
            for (key, _) in &batch {
                self.remove_tombstone(key);
            }
        }
        if batch.len() == BATCH_SIZE && self.blocks.record_batch(first, last, index) {
            return self.rows.merge(batch);
        }
        let keys: Vec<Key> = batch.iter().map(|(key, _)| key.clone()).collect();
        self.rows.merge(batch);
        for key in &keys {
            self.record_change(key, index);
        }
    }

    pub(crate) fn remove(&mut self, index: u64, key: &Key) -> Option<Arc<V>> {
        let row = self.rows.remove(key)?;
        self.add_tombstone(index, key);
        Some(row.value)
    }

    /// Removes a row and records its tombstone at the prefix `group` instead of at its key. Use
    /// this only for secondary indexes that queries read by that prefix.
    pub(crate) fn remove_from_group(&mut self, index: u64, key: &Key, group: &Key) {
        if self.rows.remove(key).is_some() {
            self.add_tombstone(index, group);
        }
    }

    /// Removes a row without recording a tombstone. Use this only for tables that no query reads.
    pub(crate) fn remove_untracked(&mut self, key: &Key) {
        // Check first, because `KeyMap::remove` copies shared tree nodes even when the key is
        // absent.
        if self.rows.contains_key(key) {
            self.rows.remove(key);
        }
    }

    /// Removes all rows under `prefix` and returns their keys. If several rows are removed, a
    /// single tombstone is recorded at `prefix`.
    pub(crate) fn remove_below(&mut self, index: u64, prefix: &Key) -> Vec<Key> {
        let keys: Vec<Key> = self.range(prefix).map(|(key, _)| key.clone()).collect();
        if let [key] = &keys[..] {
            self.remove(index, key);
            return keys;
        }
        for key in &keys {
            self.rows.remove(key);
        }
        if !keys.is_empty() {
            let older: Vec<Key> =
                self.tombstones_below(prefix).map(|(key, _)| key.clone()).collect();
            for key in older {
                self.remove_tombstone(&key);
            }
            self.add_tombstone(index, prefix);
        }
        keys
    }

    fn remove_tombstone(&mut self, key: &Key) {
        if self.tombstones.remove(key).is_some() {
            self.tombstone_bytes -= key.bytes().len();
        }
    }

    fn add_tombstone(&mut self, index: u64, key: &Key) {
        if self.tombstones.insert(key.clone(), index).is_none() {
            self.tombstone_bytes += key.bytes().len();
        }
        self.record_change(key, index);
    }
}

/// Table operations that are independent of the row type.
pub(crate) trait AnyTable {
    /// Makes every read of the table report at least `index`.
    fn raise_floor(&mut self, index: u64);

    /// Returns the number of tombstones.
    fn tombstone_count(&self) -> usize;

    /// Returns the total length of the tombstones' keys, in bytes.
    fn tombstone_key_bytes(&self) -> usize;

    /// Returns `true` if [`Self::reap`] would remove anything.
    fn has_tombstones_up_to(&self, index: u64) -> bool;

    /// Removes tombstones up to `index` and raises the floor to the highest of them.
    fn reap(&mut self, index: u64);

    fn row_count(&self) -> usize;

    fn tombstone_map(&self) -> &OrdMap<Key, u64>;
}

impl<V> AnyTable for Table<V> {
    fn raise_floor(&mut self, index: u64) {
        self.floor = self.floor.max(index);
    }

    fn tombstone_count(&self) -> usize {
        self.tombstones.len()
    }

    fn has_tombstones_up_to(&self, index: u64) -> bool {
        self.tombstones.values().any(|deleted_at| *deleted_at <= index)
    }

    fn reap(&mut self, index: u64) {
        let old: Vec<(Key, u64)> = self
            .tombstones
            .iter()
            .filter(|(_, deleted_at)| **deleted_at <= index)
            .map(|(key, deleted_at)| (key.clone(), *deleted_at))
            .collect();
        for (key, deleted_at) in old {
            self.remove_tombstone(&key);
            self.floor = self.floor.max(deleted_at);
        }
        // A workload that keeps creating and deleting keys, such as a queue, leaves empty blocks
        // behind. Rebuild the blocks when there are too many.
        if self.blocks.len() > 8 + 8 * (self.rows.len() + self.tombstones.len()) / BLOCK_SIZE {
            self.rebuild_blocks();
        }
    }

    fn tombstone_key_bytes(&self) -> usize {
        self.tombstone_bytes
    }

    fn row_count(&self) -> usize {
        self.rows.len()
    }

    fn tombstone_map(&self) -> &OrdMap<Key, u64> {
        &self.tombstones
    }
}

/// Counts the rows that range scans visit, so that tests can check how costs scale.
pub(crate) mod visits {
    #[cfg(test)]
    thread_local! {
        static ROWS: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
    }

    #[inline]
    pub(crate) fn record() {
        #[cfg(test)]
        ROWS.set(ROWS.get() + 1);
    }

    /// Returns the number of rows that `work` visits.
    #[cfg(test)]
    pub(crate) fn count_during(work: impl FnOnce()) -> usize {
        let before = ROWS.get();
        work();
        ROWS.get() - before
    }
}

#[cfg(test)]
mod tests;
