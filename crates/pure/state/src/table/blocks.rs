//! Finds the latest change in a key range without scanning the range. Keys are grouped into blocks.
//! Each block stores the highest Raft index at which one of its keys was written or deleted.
//!
//! A block's index is not lowered when its rows are deleted. That is harmless, because the deletion
//! has an even higher index, recorded in a tombstone or in the table's floor. Results therefore
//! never depend on block boundaries.

use std::ops::Bound;

use imbl::OrdMap;

use crate::Key;

/// Number of keys at which a block is split. A block's keys are also recounted after this many
/// changes. The value is small in tests, so that every test exercises multiple blocks.
pub(super) const BLOCK_SIZE: usize = if cfg!(test) { 8 } else { 512 };

#[derive(Clone, Copy, Debug, Default)]
struct Block {
    max_index: u64,
    /// Number of changes since the block's keys were last counted.
    changes: usize,
}

impl Block {
    fn from_changes(changes: &[(&Key, u64)]) -> Self {
        let max_index = changes.iter().map(|(_, index)| *index).max().unwrap_or(0);
        Self { max_index, changes: 0 }
    }
}

/// Blocks, indexed by their first key. The first block starts before all keys.
#[derive(Clone, Debug, Default)]
pub(super) struct Blocks(OrdMap<Key, Block>);

impl Blocks {
    /// Builds blocks from sorted keys.
    pub(super) fn from_sorted<'k>(changes: impl Iterator<Item = (&'k Key, u64)>) -> Self {
        let mut blocks = Self::default();
        let mut changes = changes.peekable();
        let mut first = Key::of(&[]);
        while changes.peek().is_some() {
            let chunk: Vec<(&Key, u64)> = changes.by_ref().take(BLOCK_SIZE / 2).collect();
            blocks.0.insert(first, Block::from_changes(&chunk));
            let Some((next, _)) = changes.peek() else { break };
            first = Key::clone(next);
        }
        blocks
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// Records a change to `key`. If the key's block now needs [`Self::recount`], returns that
    /// block's bounds.
    pub(super) fn record_change(&mut self, key: &Key, index: u64) -> Option<(Key, Option<Key>)> {
        let (first, block) = match self.0.get_prev(key) {
            Some((first, block)) => (first.clone(), *block),
            None => (Key::of(&[]), Block::default()),
        };
        let block = Block { max_index: block.max_index.max(index), changes: block.changes + 1 };
        self.0.insert(first.clone(), block);
        if block.changes < BLOCK_SIZE {
            return None;
        }
        let mut later = self.0.range::<_, Key>((Bound::Excluded(&first), Bound::Unbounded));
        let next = later.next().map(|(next, _)| next.clone());
        Some((first, next))
    }

    /// Recomputes the block that starts at `first` from its sorted contents, and splits it if it is
    /// full.
    pub(super) fn recount(&mut self, first: Key, changes: &[(&Key, u64)]) {
        let (low, high) = match changes.len() {
            count if count < BLOCK_SIZE => (changes, None),
            count => {
                let (low, high) = changes.split_at(count / 2);
                (low, high.first().map(|(key, _)| (Key::clone(key), high)))
            }
        };
        self.0.insert(first, Block::from_changes(low));
        if let Some((first, high)) = high {
            self.0.insert(first, Block::from_changes(high));
        }
    }

    /// Yields the first key and the highest Raft index of each block that starts under `prefix`.
    /// Only the last of these blocks can contain keys outside the prefix.
    pub(super) fn below<'b>(&'b self, prefix: &'b Key) -> impl Iterator<Item = (&'b Key, u64)> {
        let blocks = self.0.range(prefix.clone()..).map(|(first, block)| (first, block.max_index));
        blocks.take_while(move |(first, _)| first.starts_with(prefix))
    }
}
