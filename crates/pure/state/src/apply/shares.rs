//! Divides a table that is bounded for the whole cluster among the partitions.
//!
//! No capacity is reserved, so one partition can use all of it. Once the table is full, the
//! partition with the most rows gives way, and a flood evicts only from shares that are at least
//! as large as its own.

use std::{cmp::Reverse, collections::BTreeMap};

use model::tenancy::DEFAULT;

use crate::{Key, Store, apply_version::PARTITION_SHARES_VERSION};

pub(super) const fn are_enabled(store: &Store) -> bool {
    store.apply_version >= PARTITION_SHARES_VERSION
}

/// Returns each partition's part of `limit`, which is at least 1.
pub(super) fn equal_share(store: &Store, limit: usize) -> usize {
    let others = store.partitions.rows.values().filter(|row| &*row.value.name != DEFAULT);
    limit.div_ceil(others.count() + 1)
}

/// Returns up to `count` keys to evict, each from the partition that then has the most rows.
///
/// Each row comes with its partition and its rank. The lowest rank is evicted first, and a row
/// without one is counted but never evicted.
pub(super) fn select_evicted<'k, P: Ord, R: Ord>(
    rows: impl Iterator<Item = (P, Option<R>, &'k Key)>,
    count: usize,
) -> Vec<Key> {
    let mut partitions: BTreeMap<P, (usize, Vec<_>)> = BTreeMap::new();
    for (partition, rank, key) in rows {
        let (size, evictable) = partitions.entry(partition).or_default();
        *size += 1;
        evictable.extend(rank.map(|rank| (rank, key)));
    }
    let mut candidates = Vec::new();
    for (size, mut evictable) in partitions.into_values() {
        // Fast path: sort only the rows that can be selected, which is usually one.
        if count < evictable.len() {
            evictable.select_nth_unstable(count);
            evictable.truncate(count);
        }
        evictable.sort_unstable();
        let sizes = (1..=size).rev().map(Reverse);
        candidates.extend(sizes.zip(evictable));
    }
    candidates.sort_unstable();
    candidates.into_iter().take(count).map(|(_, (_, key))| key.clone()).collect()
}

/// Like [`select_evicted`], for a table that is bounded in bytes. Each item comes with its
/// partition and its size, and is its own rank. Returns items that free at least `excess` bytes.
pub(super) fn select_evicted_bytes<P: Ord, R: Ord>(
    items: impl Iterator<Item = (P, R, u64)>,
    excess: u64,
) -> Vec<R> {
    let mut partitions: BTreeMap<P, Vec<(R, u64)>> = BTreeMap::new();
    for (partition, item, bytes) in items {
        partitions.entry(partition).or_default().push((item, bytes));
    }
    let mut candidates = Vec::new();
    for mut items in partitions.into_values() {
        items.sort_unstable();
        let mut share: u64 = items.iter().map(|(_, bytes)| bytes).sum();
        for (item, bytes) in items {
            candidates.push((Reverse(share), item, bytes));
            share -= bytes;
        }
    }
    candidates.sort_unstable();
    let mut freed = 0;
    let mut evicted = Vec::new();
    for (_, item, bytes) in candidates {
        if freed >= excess {
            break;
        }
        freed += bytes;
        evicted.push(item);
    }
    evicted
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each row is a partition's letter and a rank, or `!` if it cannot be evicted.
    fn evicted(rows: &str, count: usize) -> String {
        let keys: Vec<(&str, Key)> = rows.split(' ').map(|row| (row, Key::of(&[row]))).collect();
        let rows = keys.iter().map(|(row, key)| (&row[..1], row[1..].parse::<u8>().ok(), key));
        let keys = select_evicted(rows, count);
        keys.iter().flat_map(Key::parts).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn largest_partition_gives_way_until_the_shares_are_equal() {
        assert_eq!(evicted("a1 a2 b9 b8 b7 b6", 1), "b6");
        assert_eq!(evicted("a1 a2 b9 b8 b7 b6", 5), "b6 b7 a1 b8 a2");
        assert_eq!(evicted("a3 a1 a2", 2), "a1 a2");
    }

    #[test]
    fn partition_with_the_most_bytes_gives_way() {
        let items = [("a", 1, 10), ("a", 2, 10), ("a", 3, 10), ("b", 9, 25), ("b", 8, 25)];
        assert_eq!(select_evicted_bytes(items.into_iter(), 25), [8]);
        assert_eq!(select_evicted_bytes(items.into_iter(), 36), [8, 1, 9]);
    }

    #[test]
    fn protected_rows_count_but_stay() {
        assert_eq!(evicted("a1 a2 b! b! b9", 1), "b9");
        assert_eq!(evicted("a1 a2 b! b! b9", 9), "b9 a1 a2");
    }
}
