//! Peerings that were deleted here while the other side may have been away.

use model::{
    Timestamp,
    peering::{Farewell, Peering, StoredPeering},
};

use super::transaction::Transaction;
use crate::{Key, Store, apply_version::FAREWELLS};

/// Longest time for which a deletion is remembered, in nanoseconds: 30 days.
const KEPT: i64 = 30 * 24 * 60 * 60 * 1_000_000_000;
/// Number of deletions that are remembered; the oldest goes first.
const MAX_FAREWELLS: usize = 1_024;

/// Remembers a peering that is about to go. An acceptor remembers its id even if the peer knows
/// of the end: an earlier dialer, whose place another cluster took with a later token, may
/// still come and ask.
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

/// Forgets what is too old, and the oldest if there are too many.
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

/// The other side knows; whether there was anything that it had to hear.
pub(super) fn forget_farewell(tx: &mut Transaction<'_>, id: &str) -> bool {
    tx.remove(|store| &mut store.farewells, &Key::of(&[id])).is_some()
}

/// This cluster dials the peering with this id of the peer again: what was to be said of its
/// end would end the new one.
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

/// Deletions of which the other side may not have heard.
pub fn all(store: &Store) -> impl Iterator<Item = &Farewell> {
    store.farewells.rows.values().map(|row| &*row.value).filter(|row| remembers(store, row))
}

/// The same for the peering that had this id here.
pub fn get<'s>(store: &'s Store, id: &str) -> Option<&'s Farewell> {
    store.farewells.get(&Key::of(&[id])).map(|row| &**row).filter(|row| remembers(store, row))
}

fn remembers(store: &Store, farewell: &Farewell) -> bool {
    let deleted_at = farewell.row.peering.deleted_at.unwrap_or_default();
    Timestamp::from_millis(store.now).0.saturating_sub(deleted_at.0) < KEPT
}
