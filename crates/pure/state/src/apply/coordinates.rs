//! Writes the network coordinates of nodes.

use model::{NodeCoordinate, Scope};

use super::transaction::Transaction;
use crate::{
    Key, Reply,
    keys::{coordinate_key, node_key},
};

/// Writes network coordinates. Coordinates of unknown nodes are silently skipped, because nothing
/// would ever delete their rows. An agent that reports before it is registered will report again
/// soon.
pub(super) fn put(tx: &mut Transaction<'_>, rows: &[NodeCoordinate]) -> Reply {
    for row in rows {
        let scope = Scope::local(&row.partition);
        if tx.store.nodes.get(&node_key(&scope, &row.node)).is_some() {
            put_coordinate(tx, row.clone());
        }
    }
    Reply::Done
}

pub(super) fn put_coordinate(tx: &mut Transaction<'_>, row: NodeCoordinate) {
    let scope = Scope::local(&row.partition);
    let key = coordinate_key(&scope, &row.node, Some(&row.segment));
    if tx.store.coordinates.get(&key).is_none_or(|stored| **stored != row) {
        tx.put(|store| &mut store.coordinates, key, row);
    }
}

pub(super) fn remove_coordinates(tx: &mut Transaction<'_>, scope: &Scope, node: &str) {
    let prefix = coordinate_key(scope, node, None);
    let rows: Vec<Key> = tx.store.coordinates.range(&prefix).map(|(key, _)| key.clone()).collect();
    for key in &rows {
        tx.remove(|store| &mut store.coordinates, key);
    }
}
