//! Tombstones of deleted peerings whose peer may not have been notified yet.

use model::{
    Timestamp,
    peering::{Farewell, Peering, StoredPeering},
};

use super::transaction::Transaction;
use crate::{Key, Store, apply_version::FAREWELLS};

/// Maximum age of a tombstone, in nanoseconds: 30 days.
const KEPT: i64 = 30 * 24 * 60 * 60 * 1_000_000_000;
/// Maximum number of tombstones. The oldest is evicted first.
const MAX_FAREWELLS: usize = 1_024;

/// Records a tombstone for a peering that is about to be removed. An acceptor records one even if
/// the peer terminated the peering: an earlier dialer, since replaced by another cluster with a
/// newer token, may still connect.
pub(super) fn leave_farewell(tx: &mut Transaction<'_>, row: &StoredPeering) {
    if tx.store.apply_version < FAREWELLS {
        return;
    }
    let id = Key::of(&[&row.peering.id]);
    let secret = match row.is_dialer() {
        false => None,
        true if !row.peering.state.is_live() => return,
        true => match tx.store.secrets.get(&id).and_then(|secrets| secrets.active.clone()) {
            None => return,
            secret => secret,
        },
    };
    let mut row = StoredPeering {
        peering: Peering {
            // Log time, because the retention period is measured from it.
            deleted_at: Some(Timestamp::from_millis(tx.store.now)),
            meta: Default::default(),
            ..row.peering.clone()
        },
        manual_addresses: row.manual_addresses.clone(),
        live: None,
    };
    if secret.is_none() {
        row.peering.peer_ca_pems.clear();
    }
    make_room(tx);
    tx.put(|store| &mut store.farewells, id, Farewell { row, secret });
}

/// Removes expired tombstones, and the oldest ones while the table is full.
fn make_room(tx: &mut Transaction<'_>) {
    loop {
        let rows = &tx.store.farewells.rows;
        let Some((id, oldest)) = rows.iter().min_by_key(|(_, row)| row.index) else { return };
        if rows.len() < MAX_FAREWELLS && remembers(tx.store, &oldest.value) {
            return;
        }
        let id = id.clone();
        tx.remove(|store| &mut store.farewells, &id);
    }
}

/// Removes a tombstone once the peer has been notified. Returns `true` if there was one.
pub(super) fn forget_farewell(tx: &mut Transaction<'_>, id: &str) -> bool {
    tx.remove(|store| &mut store.farewells, &Key::of(&[id])).is_some()
}

/// Removes the dialer tombstones for `peer_id` when that peering is re-established. Their
/// termination notice would end the new peering.
pub(super) fn forget_farewells_to(tx: &mut Transaction<'_>, peer_id: &str) {
    let rows = tx.store.farewells.rows.iter();
    let ids: Vec<Key> = rows
        .filter(|(_, row)| row.value.secret.is_some())
        .filter(|(_, row)| &*row.value.row.peering.peer_id == peer_id)
        .map(|(id, _)| id.clone())
        .collect();
    for id in ids {
        tx.remove(|store| &mut store.farewells, &id);
    }
}

/// Returns all unexpired tombstones.
pub fn all(store: &Store) -> impl Iterator<Item = &Farewell> {
    store.farewells.rows.values().map(|row| &*row.value).filter(|row| remembers(store, row))
}

/// Returns the unexpired tombstone of the peering with local ID `id`.
pub fn get<'s>(store: &'s Store, id: &str) -> Option<&'s Farewell> {
    store.farewells.get(&Key::of(&[id])).map(|row| &**row).filter(|row| remembers(store, row))
}

fn remembers(store: &Store, farewell: &Farewell) -> bool {
    let deleted_at = farewell.row.peering.deleted_at.unwrap_or_default();
    Timestamp::from_millis(store.now).0.saturating_sub(deleted_at.0) < KEPT
}
