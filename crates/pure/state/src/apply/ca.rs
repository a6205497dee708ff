//! Writes the CA state, which is stored as a single row that holds all roots.

use model::connect::CaState;

use super::{
    leaf_horizon,
    transaction::{Transaction, assign_indexes},
};
use crate::{Key, Reply};

pub(super) fn initialize(tx: &mut Transaction<'_>, ca: &CaState) -> Reply {
    match tx.store.ca_state() {
        Some(_) => Reply::Bool(false),
        None => put(tx, ca),
    }
}

pub(super) fn replace(tx: &mut Transaction<'_>, ca: &CaState, index: u64) -> Reply {
    match tx.store.ca_state() {
        Some(_) if tx.store.ca_index() == index => put(tx, ca),
        _ => Reply::Bool(false),
    }
}

/// Writes the CA. Unchanged roots keep their indexes.
fn put(tx: &mut Transaction<'_>, ca: &CaState) -> Reply {
    let index = tx.index();
    let stored = tx.store.ca_state();
    let mut ca = ca.clone();
    ca.create_index = stored.as_ref().map_or(index, |stored| stored.create_index);
    for root in &mut ca.roots {
        let mut previous = stored.iter().flat_map(|stored| &stored.roots);
        let previous = previous.find(|previous| previous.id == root.id);
        assign_indexes(root, previous, index);
    }
    let horizon = leaf_horizon::at(tx.store, tx.now());
    tx.put(|store| &mut store.ca, Key::of(&[]), ca);
    leaf_horizon::keep(tx, horizon);
    Reply::Bool(true)
}
