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

/// Number of new keys for [`Blocks::record_batch`].
pub(super) const BATCH_SIZE: usize = BLOCK_SIZE / 2;

/// Number of changes to a block between attempts to start a [`Run`]. Starting one needs a range
/// lookup, which is wasted if the next change is to another block.
const RUN_INTERVAL: usize = if cfg!(test) { 2 } else { 16 };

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

/// Consecutive changes of one command to one block. The block already has the command's index, so
/// they only need to be counted.
#[derive(Clone, Debug)]
struct Run {
    first: Key,
    until: Option<Key>,
    index: u64,
    /// The block's `changes`, which are written back when the run ends.
    changes: usize,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Blocks {
    /// The blocks by their first key. The first block starts before all keys.
    by_first: OrdMap<Key, Block>,
    run: Option<Run>,
}

impl Blocks {
    /// Builds blocks from sorted keys.
    pub(super) fn from_sorted<'k>(changes: impl Iterator<Item = (&'k Key, u64)>) -> Self {
        let mut blocks = Self::default();
        let mut changes = changes.peekable();
        let mut first = Key::of(&[]);
        while changes.peek().is_some() {
            let chunk: Vec<(&Key, u64)> = changes.by_ref().take(BLOCK_SIZE / 2).collect();
            blocks.by_first.insert(first, Block::from_changes(&chunk));
            let Some((next, _)) = changes.peek() else { break };
            first = Key::clone(next);
        }
        blocks
    }

    pub(super) fn len(&self) -> usize {
        self.by_first.len()
    }

    /// Records a change to `key`. If the key's block now needs [`Self::recount`], returns that
    /// block's bounds.
    pub(super) fn record_change(&mut self, key: &Key, index: u64) -> Option<(Key, Option<Key>)> {
        if let Some(run) = &mut self.run
            && run.index == index
            && run.changes + 1 < BLOCK_SIZE
            && run.first <= *key
            && run.until.as_ref().is_none_or(|until| key < until)
        {
            run.changes += 1;
            return None;
        }
        let (first, block) = self.end_run_and_find(key);
        let changes = block.changes + 1;
        self.by_first
            .insert(first.clone(), Block { max_index: block.max_index.max(index), changes });
        let starts_run = block.max_index == index && changes.is_multiple_of(RUN_INTERVAL);
        if changes < BLOCK_SIZE && !starts_run {
            return None;
        }
        let mut later = self.by_first.range::<_, Key>((Bound::Excluded(&first), Bound::Unbounded));
        let until = later.next().map(|(next, _)| next.clone());
        if changes < BLOCK_SIZE {
            self.run = Some(Run { first, until, index, changes });
            return None;
        }
        Some((first, until))
    }

    /// Ends the current run, and returns the block of `key` with its first key.
    fn end_run_and_find(&mut self, key: &Key) -> (Key, Block) {
        if let Some(run) = self.run.take()
            && let Some(block) = self.by_first.get_mut(&run.first)
        {
            block.changes = run.changes;
        }
        match self.by_first.get_prev(key) {
            Some((first, block)) => (first.clone(), *block),
            None => (Key::of(&[]), Block::default()),
        }
    }

    /// Records [`BATCH_SIZE`] new keys from `low` to `high` by splitting their block at `high`.
    /// Both halves have a key with the latest index, so neither is scanned. Returns `false` and
    /// records nothing if the keys span blocks, or if their block needs a recount.
    pub(super) fn record_batch(&mut self, low: &Key, high: &Key, index: u64) -> bool {
        let (first, block) = self.end_run_and_find(high);
        let changes = block.changes + BATCH_SIZE;
        if first > *low || changes >= BLOCK_SIZE {
            return false;
        }
        self.by_first.insert(first, Block { max_index: index, changes });
        self.by_first.insert(high.clone(), Block { max_index: index, ..block });
        true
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
        self.by_first.insert(first, Block::from_changes(low));
        if let Some((first, high)) = high {
            self.by_first.insert(first, Block::from_changes(high));
        }
    }

    /// Yields the first key and the highest Raft index of each block that starts under `prefix`.
    /// Only the last of these blocks can contain keys outside the prefix.
    pub(super) fn below<'b>(&'b self, prefix: &'b Key) -> impl Iterator<Item = (&'b Key, u64)> {
        let blocks =
            self.by_first.range(prefix.clone()..).map(|(first, block)| (first, block.max_index));
        blocks.take_while(move |(first, _)| first.starts_with(prefix))
    }
}
