//! Tests that the Raft index computed for a key range matches the result of a full scan.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::*;

#[derive(Clone, Debug)]
enum Change {
    Put(String),
    AddSorted(BTreeSet<String>),
    Remove(String),
    RemoveBelow(String),
    /// Reaps tombstones that are at least this many changes old.
    Reap(u64),
}

fn any_change() -> impl Strategy<Value = Change> {
    let name = || "[a-c]{1,4}";
    prop_oneof![
        8 => name().prop_map(Change::Put),
        1 => prop::collection::btree_set(name(), 0..14).prop_map(Change::AddSorted),
        4 => name().prop_map(Change::Remove),
        1 => "[a-c]{0,3}".prop_map(Change::RemoveBelow),
        1 => (0..40_u64).prop_map(Change::Reap),
    ]
}

fn change(table: &mut Table<u64>, index: u64, change: &Change) {
    let key = |name: &str| Key::of(&["p", name]);
    match change {
        Change::Put(name) => table.put(index, key(name), index),
        Change::AddSorted(names) => {
            let keys = names.iter().map(|name| key(name)).filter(|key| table.get(key).is_none());
            let keys: Vec<Key> = keys.collect();
            table.add_sorted(index, keys.iter().map(|key| (key.clone(), Arc::new(index))));
            for key in &keys {
                assert!(table.get(key).is_some() && !table.tombstones.contains_key(key));
            }
        }
        Change::Remove(name) => drop(table.remove(index, &key(name))),
        Change::RemoveBelow(prefix) => {
            table.remove_below(index, &Key::with_partial(&["p"], prefix));
        }
        Change::Reap(ago) => table.reap(index.saturating_sub(*ago)),
    }
}

/// Reference implementation of `max_index_below`, without blocks.
fn max_index_by_scan(table: &Table<u64>, prefix: &Key) -> u64 {
    let rows = table.rows.iter().map(|(key, row)| (key, row.index));
    let tombstones = table.tombstones.iter().map(|(key, index)| (key, *index));
    let below = rows.chain(tombstones).filter(|(key, _)| key.starts_with(prefix));
    let above = table.covering_tombstone(prefix).unwrap_or(0).max(table.floor);
    below.map(|(_, index)| index).fold(above, u64::max)
}

proptest! {
    #[test]
    fn block_index_matches_full_scan(
        changes in prop::collection::vec(any_change(), 1..300),
        per_command in prop::sample::select(vec![1_u64, 1, 5, 40]),
    ) {
        let mut table = Table::new(TableId::Kv);
        for (number, next) in (1_u64..).zip(&changes) {
            change(&mut table, number.div_ceil(per_command), next);
        }
        let (rows, tombstones) = (table.rows.clone(), table.tombstones.clone());
        let read = Table::from_parts(table.id, rows, tombstones, table.floor);
        for prefix in ["", "a", "b", "c", "ab", "bc", "cc", "abc", "bca", "cccc", "d"] {
            let prefix = Key::with_partial(&["p"], prefix);
            let expected = max_index_by_scan(&table, &prefix);
            prop_assert_eq!(table.max_index_below(&prefix), expected);
            prop_assert_eq!(read.max_index_below(&prefix), expected, "after a snapshot");
            let rows = table.range(&prefix).map(|(_, row)| row.index).max().unwrap_or(0);
            prop_assert_eq!(rows.max(table.max_deletion_index_below(&prefix)), expected);
        }
    }
}

#[test]
fn one_command_splits_the_blocks_that_it_fills() {
    let mut table = Table::new(TableId::Kv);
    for number in 0..1_000_u64 {
        table.put(1, Key::of(&[&format!("{number:06}")]), number);
    }
    assert!(table.blocks.len() >= 1_000 / (2 * BLOCK_SIZE), "{}", table.blocks.len());
}

#[test]
fn queue_workload_leaves_no_empty_blocks() {
    let mut table = Table::new(TableId::Kv);
    let key = |number: u64| Key::of(&[&format!("{number:06}")]);
    for number in 1..2_000 {
        table.put(2 * number, key(number), number);
        table.remove(2 * number + 1, &key(number));
        table.reap((2 * number).saturating_sub(10));
    }
    assert!(table.blocks.len() < 20, "{}", table.blocks.len());
}
