//! Reaps tombstones, which keep query indexes from decreasing after a deletion, and the rows that
//! have outlived their purpose.
//!
//! Reaping raises the index of every query over an affected table, so a blocking query that times
//! out afterwards reports a new index for an unchanged result. The leader's [`Schedule`] therefore
//! reaps a tombstone only when it is old, or when the tombstones exceed their budget.

use std::{collections::VecDeque, time::Duration};

use super::{
    import_staging, peering_tombstones, session, transaction::Transaction, virtual_addresses,
};
use crate::{Reply, Store, apply_version::LEFTOVER_ROWS_VERSION, table::visits};

/// Interval at which the leader calls [`Schedule::tick`].
pub const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Number of checks between passes over old tombstones (five minutes).
const CHECKS_PER_PASS: usize = 300;
/// Number of passes that a tombstone survives. Three passes take 15 minutes, which exceeds the
/// maximum duration of a blocking query (`max_query_time`, 10 minutes by default).
const RETAINED_PASSES: usize = 3;

/// The budget for tombstones, in bytes: a fixed part, and a part for each stored row.
const BASE_BUDGET: usize = 1 << 20;
const BUDGET_PER_ROW: usize = 32;
/// Approximate size of a tombstone without its key, in bytes.
const TOMBSTONE_BYTES: usize = 80;
/// Number of tombstones after which one reaping of an excess stops, so that other writes can
/// interleave. The tombstones of one command are always reaped together.
const MAX_BATCH: usize = 8_192;

/// Decides when one leader proposes [`crate::Command::ReapTombstones`].
#[derive(Debug)]
pub struct Schedule {
    /// The store's index at each recent pass, oldest first.
    passes: VecDeque<u64>,
    checks: usize,
    /// Index of the last store that was within the budget.
    checked_index: u64,
}

impl Schedule {
    pub fn new(store: &Store) -> Self {
        Self { passes: VecDeque::from([store.index]), checks: 0, checked_index: 0 }
    }

    /// Returns the index up to which to reap now, if anything is due.
    pub fn tick(&mut self, store: &Store) -> Option<u64> {
        self.checks += 1;
        if self.checks.is_multiple_of(CHECKS_PER_PASS) {
            self.passes.push_back(store.index);
            if self.passes.len() > RETAINED_PASSES
                && let Some(index) = self.passes.pop_front()
                && (has_tombstones_up_to(store, index) || has_leftover_rows(store))
            {
                return Some(index);
            }
        }
        if self.checked_index == store.index {
            return None;
        }
        let index = excess(store);
        if index.is_none() {
            self.checked_index = store.index;
        }
        index
    }
}

pub(super) fn reap(tx: &mut Transaction<'_>, index: u64) -> Reply {
    tx.store.each_table_mut().for_each(|table| table.reap(index));
    session::prune_lock_delays(tx);
    import_staging::discard_abandoned(tx.store);
    if tx.store.apply_version >= LEFTOVER_ROWS_VERSION {
        peering_tombstones::remove_expired(tx);
        virtual_addresses::trim_free_offsets(tx);
    }
    Reply::Done
}

/// Returns `true` if a [`crate::Command::ReapTombstones`] with this index would remove a tombstone.
fn has_tombstones_up_to(store: &Store, index: u64) -> bool {
    store.each_table().any(|table| table.has_tombstones_up_to(index))
}

/// Returns `true` if any reaping would remove a row.
fn has_leftover_rows(store: &Store) -> bool {
    session::has_expired_lock_delay(store)
        || store.apply_version >= LEFTOVER_ROWS_VERSION
            && (peering_tombstones::has_expired(store)
                || virtual_addresses::is_last_offset_free(store))
}

/// Returns the index up to which to reap if the tombstones exceed their budget. The oldest ones
/// are chosen until half of the budget is free, so that indexes are raised seldom.
pub fn excess(store: &Store) -> Option<u64> {
    let budget = budget(store);
    let mut remaining = bytes(store);
    if remaining <= budget {
        return None;
    }
    let mut oldest: Vec<(u64, usize)> = sizes(store).collect();
    if oldest.len() > MAX_BATCH {
        oldest.select_nth_unstable(MAX_BATCH);
        oldest.truncate(MAX_BATCH);
    }
    oldest.sort_unstable();
    let mut last = None;
    for (index, size) in oldest {
        last = Some(index);
        remaining -= size;
        if remaining <= budget / 2 {
            break;
        }
    }
    last
}

pub(crate) fn budget(store: &Store) -> usize {
    let rows: usize = store.each_table().map(|table| table.row_count()).sum();
    BASE_BUDGET + BUDGET_PER_ROW * rows
}

/// Returns the number of tombstones in all tables.
pub fn count(store: &Store) -> usize {
    store.each_table().map(|table| table.tombstone_count()).sum()
}

/// Returns the approximate size of all tombstones, in bytes.
pub(crate) fn bytes(store: &Store) -> usize {
    let keys: usize = store.each_table().map(|table| table.tombstone_key_bytes()).sum();
    keys + count(store) * TOMBSTONE_BYTES
}

/// Yields the index and the approximate size of each tombstone.
fn sizes(store: &Store) -> impl Iterator<Item = (u64, usize)> {
    let tombstones = store.each_table().flat_map(|table| table.tombstone_map().iter());
    tombstones
        .inspect(|_| visits::record())
        .map(|(key, index)| (*index, TOMBSTONE_BYTES + key.bytes().len()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Key;

    #[test]
    fn tombstones_are_found_and_reaped_up_to_an_index() {
        let mut store = Store::default();
        // Create tombstones in the store's first table, its last table and a secondary index.
        let node: model::Node = serde_json::from_str(r#"{"Node": "a"}"#).unwrap();
        store.nodes.put(1, Key::of(&["a"]), node);
        store.services_by_kind.put(1, Key::of(&["b"]), ());
        store.import_bytes.put(1, Key::of(&["c"]), 7);
        store.nodes.remove(2, &Key::of(&["a"]));
        store.services_by_kind.remove(3, &Key::of(&["b"]));
        store.import_bytes.remove(4, &Key::of(&["c"]));
        assert_eq!(count(&store), 3);
        assert!(!has_tombstones_up_to(&store, 1) && has_tombstones_up_to(&store, 2));
        let reaped = |store: &mut Store, index| {
            store.each_table_mut().for_each(|table| table.reap(index));
            count(store)
        };
        assert_eq!([3, 4].map(|index| reaped(&mut store, index)), [1, 0]);
        assert_eq!(store.import_bytes.index_of(&Key::of(&["c"])), 4, "the index must not decrease");
    }

    /// Leaves `number` tombstones, each from a command of its own.
    fn delete_rows(store: &mut Store, number: usize) {
        for _ in 0..number {
            store.index += 1;
            let key = Key::of(&[&format!("{:020}", store.index)]);
            store.import_bytes.put(store.index, key.clone(), 0);
            store.import_bytes.remove(store.index, &key);
        }
    }

    #[test]
    fn tombstone_within_the_budget_outlasts_a_blocking_query() {
        let mut store = Store::default();
        delete_rows(&mut store, 1_000);
        let mut schedule = Schedule::new(&store);
        delete_rows(&mut store, 1);
        let due = (1..=1_200).filter_map(|second| Some((second, schedule.tick(&store)?)));
        assert_eq!(due.collect::<Vec<_>>(), [(900, 1_000), (1_200, 1_001)]);
    }

    #[test]
    fn excess_is_reaped_at_once_in_batches_and_the_newest_tombstones_stay() {
        let mut store = Store::default();
        let mut schedule = Schedule::new(&store);
        delete_rows(&mut store, 2 * MAX_BATCH + 4_000);
        assert_eq!(schedule.tick(&store), Some(MAX_BATCH as u64));
        let mut batches = 0;
        while let Some(index) = schedule.tick(&store) {
            store.each_table_mut().for_each(|table| table.reap(index));
            batches += 1;
        }
        assert_eq!(batches, 2);
        assert_eq!(count(&store), BASE_BUDGET / 2 / (TOMBSTONE_BYTES + 22));
    }

    #[test]
    fn budget_grows_with_the_stored_rows() {
        let mut store = Store::default();
        delete_rows(&mut store, 11_000);
        assert!(excess(&store).is_some());
        for number in 0..5_000 {
            store.locks.put(1, Key::of(&[&number.to_string()]), ());
        }
        assert_eq!(excess(&store), None);
    }

    #[test]
    fn expired_lock_delay_is_reaped_without_any_tombstone() {
        let mut store = Store::default();
        store.lock_delays.put(1, Key::of(&["key"]), 15_000);
        let mut schedule = Schedule::new(&store);
        assert!((0..1_200).all(|_| schedule.tick(&store).is_none()));
        store.now = 15_000;
        assert!((0..CHECKS_PER_PASS).any(|_| schedule.tick(&store).is_some()));
    }
}
