//! Tombstones of deleted peerings whose peer may not have been notified yet.

use model::{
    Timestamp,
    peering::{Peering, PeeringTombstone, StoredPeering},
};

use super::{shares, transaction::Transaction};
use crate::{Key, Store, apply_version::PEERING_TOMBSTONES_VERSION};

/// Maximum age of a tombstone, in nanoseconds: 30 days.
const RETENTION_NANOS: i64 = 30 * 24 * 60 * 60 * 1_000_000_000;
/// Maximum number of tombstones. The oldest of the partition that has the most is evicted first.
pub(super) const MAX_TOMBSTONES: usize = 1_024;

/// Records a tombstone for a peering that is about to be removed.
///
/// An acceptor records a tombstone even if the peer terminated the peering, because a previous
/// dialer, since replaced by another cluster with a newer token, may still try to connect.
pub(super) fn create(tx: &mut Transaction<'_>, row: &StoredPeering) {
    if tx.store.apply_version < PEERING_TOMBSTONES_VERSION {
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
            // Use log time instead of the wall clock, because the retention period is measured in
            // log time.
            deleted_at: Some(Timestamp::from_millis(tx.store.now)),
            meta: Default::default(),
            ..row.peering.clone()
        },
        manual_addresses: row.manual_addresses.clone(),
        tunnel: None,
        live: None,
    };
    if secret.is_none() {
        row.peering.peer_ca_pems.clear();
    }
    prune(tx);
    tx.put(|store| &mut store.farewells, id, PeeringTombstone { row, secret });
}

/// Adds the tombstones of `running` to a restored store, so that a peer that was offline still
/// learns of a deletion. A peering that returns with the snapshot gets none.
pub(super) fn keep(tx: &mut Transaction<'_>, running: &Store) {
    let mut live = tx.store.all_peerings();
    live.retain(|row| row.peering.state.is_live());
    for tombstone in all(running) {
        let deleted = &tombstone.row.peering;
        let returns = live.iter().any(|row| {
            row.peering.id == deleted.id
                || (row.is_dialer() && row.peering.peer_id == deleted.peer_id)
        });
        if !returns && get(tx.store, &deleted.id).is_none() {
            prune(tx);
            tx.put(|store| &mut store.farewells, Key::of(&[&deleted.id]), tombstone.clone());
        }
    }
}

/// Removes expired tombstones, then evicts others until the table is below its size limit.
fn prune(tx: &mut Transaction<'_>) {
    if shares::are_enabled(tx.store) {
        remove_expired(tx);
        let rows = &tx.store.farewells.rows;
        let excess = (rows.len() + 1).saturating_sub(MAX_TOMBSTONES);
        let rows =
            rows.iter().map(|(id, it)| (&it.value.row.peering.partition, Some(it.index), id));
        for id in &shares::select_evicted(rows, excess) {
            tx.remove(|store| &mut store.farewells, id);
        }
        return;
    }
    loop {
        let rows = &tx.store.farewells.rows;
        let Some((id, oldest)) = rows.iter().min_by_key(|(_, row)| row.index) else { return };
        if rows.len() < MAX_TOMBSTONES && is_retained(tx.store, &oldest.value) {
            return;
        }
        let id = id.clone();
        tx.remove(|store| &mut store.farewells, &id);
    }
}

pub(super) fn has_expired(store: &Store) -> bool {
    store.farewells.rows.values().any(|row| !is_retained(store, &row.value))
}

pub(super) fn remove_expired(tx: &mut Transaction<'_>) {
    let rows = tx.store.farewells.rows.iter();
    let expired = rows.filter(|(_, row)| !is_retained(tx.store, &row.value));
    let ids: Vec<Key> = expired.map(|(id, _)| id.clone()).collect();
    for id in &ids {
        tx.remove(|store| &mut store.farewells, id);
    }
}

/// Removes a tombstone once the peer has been notified. Returns `true` if there was one.
pub(super) fn remove(tx: &mut Transaction<'_>, id: &str) -> bool {
    tx.remove(|store| &mut store.farewells, &Key::of(&[id])).is_some()
}

/// Removes the dialer-side tombstones for `peer_id` when a peering with that peer is
/// re-established. Otherwise the termination notice sent for a tombstone would end the new peering.
pub(super) fn remove_for_peer(tx: &mut Transaction<'_>, peer_id: &str) {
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
pub fn all(store: &Store) -> impl Iterator<Item = &PeeringTombstone> {
    store.farewells.rows.values().map(|row| &*row.value).filter(|row| is_retained(store, row))
}

/// Returns the unexpired tombstone of the peering with local ID `id`.
pub fn get<'s>(store: &'s Store, id: &str) -> Option<&'s PeeringTombstone> {
    store.farewells.get(&Key::of(&[id])).map(|row| &**row).filter(|row| is_retained(store, row))
}

fn is_retained(store: &Store, tombstone: &PeeringTombstone) -> bool {
    let deleted_at = tombstone.row.peering.deleted_at.unwrap_or_default();
    Timestamp::from_millis(store.now).0.saturating_sub(deleted_at.0) < RETENTION_NANOS
}
