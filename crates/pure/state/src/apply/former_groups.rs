//! Records the group that a peer had when its peering ended. Either side can end a peering, so
//! without the record a member could shed the restrictions of its group by peering again.
//!
//! A record belongs to the peer's name. It lasts until the name gets a new peering or a group.

use model::Str;

use super::{shares, transaction::Transaction};
use crate::{Key, Store, TableId, apply_version::FORMER_GROUPS_VERSION, table::Table};

/// Maximum number of records. The oldest of the partition that has the most is evicted first.
pub(super) const MAX_FORMER_GROUPS: usize = 10_000;

pub(super) fn record(tx: &mut Transaction<'_>, key: Key, group: Str) {
    if tx.store.apply_version >= FORMER_GROUPS_VERSION {
        tx.put(|store| &mut store.former_groups, key, group);
        trim(tx);
    }
}

pub(super) fn forget(tx: &mut Transaction<'_>, key: &Key) {
    tx.remove(|store| &mut store.former_groups, key);
}

fn trim(tx: &mut Transaction<'_>) {
    let rows = &tx.store.former_groups.rows;
    let excess = rows.len().saturating_sub(MAX_FORMER_GROUPS);
    if excess == 0 {
        return;
    }
    let rows = rows.iter().map(|(key, row)| (key.head(1), Some(row.index), key));
    for key in &shares::select_evicted(rows, excess) {
        forget(tx, key);
    }
}

/// Adds to a restored store the records of `running`, and its members whose peering the restore
/// ends. The membership must have been restored.
pub(super) fn keep(tx: &mut Transaction<'_>, running: &Store) {
    if tx.store.apply_version < FORMER_GROUPS_VERSION {
        // A server of an earlier release drops this table, and all must agree.
        tx.store.former_groups = Table::new(TableId::FormerGroups);
        return;
    }
    let is_kept = |key: &Key| {
        let restored = tx.store.peerings.get(key).filter(|row| row.peering.state.is_live());
        restored.zip(running.peerings.get(key)).is_some_and(|(a, b)| a.peering.id == b.peering.id)
    };
    let lost: Vec<_> = running.peer_groups.rows.iter().filter(|(key, _)| !is_kept(key)).collect();
    for (key, row) in running.former_groups.rows.iter().chain(lost) {
        if key.parts().first().is_some_and(|partition| tx.store.has_partition(partition)) {
            tx.put(|store| &mut store.former_groups, key.clone(), row.value.clone());
        }
    }
    let members = tx.store.peer_groups.clone();
    for key in members.rows.keys() {
        forget(tx, key);
    }
    trim(tx);
}

pub(super) fn remove_partition(tx: &mut Transaction<'_>, partition: &str) {
    let records = tx.store.former_groups.clone();
    for (key, _) in records.range(&Key::of(&[partition])) {
        forget(tx, key);
    }
}
