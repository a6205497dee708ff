//! Reaps tombstones, which keep query indexes from decreasing after a deletion.

use super::{import_staging, session, transaction::Transaction};
use crate::{Reply, Store};

pub(super) fn reap(tx: &mut Transaction<'_>, index: u64) -> Reply {
    tx.store.each_table_mut().for_each(|table| table.reap(index));
    session::prune_lock_delays(tx);
    import_staging::discard_abandoned(tx.store);
    Reply::Done
}

/// Returns `true` if a [`crate::Command::ReapTombstones`] with this index would remove anything.
pub fn has_tombstones_up_to(store: &Store, index: u64) -> bool {
    store.each_table().any(|table| table.has_tombstones_up_to(index))
}

/// Returns the number of tombstones in all tables.
pub fn count(store: &Store) -> usize {
    store.each_table().map(|table| table.tombstone_count()).sum()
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
}
