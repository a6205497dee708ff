//! The sizes of the parts of a store that hold its past instead of live data, for metrics.

use crate::{
    Store,
    apply::{changes, config_history, tombstones},
    table::Table,
};

/// Approximate size of a row without its key and value, in bytes.
const ROW_BYTES: usize = 96;
/// Approximate sizes of the values of some rows, in bytes.
const PEERING_BYTES: usize = 768;
const REMOVAL_BYTES: usize = 512;
const GROUP_NAME_BYTES: usize = 48;
/// Approximate sizes of a group of the change feed, and of one of its changes, in bytes.
const GROUP_BYTES: usize = 768;
const CHANGE_BYTES: usize = 128;

/// The size of one kind of history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistorySize {
    /// The value of the metrics' `cache` label.
    pub name: &'static str,
    pub entries: usize,
    /// An estimate, which includes the overhead of each entry.
    pub bytes: usize,
}

impl HistorySize {
    fn of_table<V>(name: &'static str, table: &Table<V>, value_bytes: usize) -> Self {
        let entries = table.rows.len();
        let keys: usize = table.rows.keys().map(|key| key.bytes().len()).sum();
        Self { name, entries, bytes: keys + entries * (ROW_BYTES + value_bytes) }
    }
}

/// Returns the size of each kind of history in `store`.
pub fn history_sizes(store: &Store) -> [HistorySize; 12] {
    let (replies, reply_bytes) = store.replies.size();
    let groups = store.feed.groups.len();
    let feed_bytes = groups * GROUP_BYTES + store.feed.capacity * CHANGE_BYTES;
    let (versions, version_bytes) = config_history::size(store);
    let deleted = tombstones::count(store);
    [
        HistorySize { name: "tombstones", entries: deleted, bytes: tombstones::bytes(store) },
        HistorySize { name: "replies", entries: replies, bytes: reply_bytes },
        HistorySize { name: "change_feed", entries: groups, bytes: feed_bytes },
        HistorySize {
            name: "changes",
            entries: changes::count(store),
            bytes: changes::bytes(store),
        },
        HistorySize { name: "config_history", entries: versions, bytes: version_bytes as usize },
        HistorySize::of_table("lock_delays", &store.lock_delays, 0),
        HistorySize::of_table("free_virtual_ips", &store.free_virtual_addresses, 0),
        HistorySize::of_table("reserved_names", &store.reserved_names, 0),
        HistorySize::of_table("deleted_peerings", &store.farewells, PEERING_BYTES),
        HistorySize::of_table("peering_history", &store.peering_history, 0),
        HistorySize::of_table("former_groups", &store.former_groups, GROUP_NAME_BYTES),
        HistorySize::of_table("removed_hosts", &store.removals, REMOVAL_BYTES),
    ]
}
