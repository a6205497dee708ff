//! Restoring an archive: its parts come through the log one by one, and the last command puts what
//! they make in the place of everything, on every server alike.

use model::{
    Scope, Secret, Str, Tenancy,
    catalog::{CONSUL, Registration, SERF_HEALTH},
    tenancy::DEFAULT,
};
use serde_bytes::ByteBuf;

use super::{
    autopilot, awaited_nodes, catalog, config_rows, restored_delays, transaction::Transaction,
    virtual_address_sync,
};
use crate::{
    Key, Refusal, Reply, Store, TableId,
    keys::{node_key, sessions_of_node},
    restored::unpack_from_log,
    table::Table,
};

/// The highest index that an archive may have. JSON cannot tell larger numbers apart, and no
/// cluster gets there.
const HIGHEST: u64 = 1 << 53;

pub(super) fn put_part(
    tx: &mut Transaction<'_>,
    restore: &Str,
    number: u32,
    bytes: &Secret<ByteBuf>,
) -> Reply {
    if number == 0 {
        forget_parts(tx);
    }
    let (index, key) = (tx.index(), Key::of(&[restore, &format!("{number:08}")]));
    tx.store.restores.put(index, key, bytes.clone());
    Reply::Done
}

pub(super) fn restore(
    tx: &mut Transaction<'_>,
    restore: &Str,
    parts: u32,
    node_grace: u64,
) -> Result<Reply, Refusal> {
    if parts == 0 {
        forget_parts(tx);
        return Ok(Reply::Done);
    }
    let of_restore = Key::of(&[restore]);
    let here: Vec<&[u8]> = tx
        .store
        .restores
        .range(&of_restore)
        .map(|(_, row)| row.value.expose().as_slice())
        .collect();
    if here.len() != parts as usize {
        return Err(Refusal::Restore("another restore has begun meanwhile".into()));
    }
    let restored = unpack_from_log(&here);
    replace_with(tx, restored.map_err(|error| Refusal::Restore(error.to_string()))?)?;
    awaited_nodes::await_agents(tx, node_grace);
    Ok(Reply::Index(tx.index()))
}

/// Nothing reads the parts but [`restore`], so nobody is told.
fn forget_parts(tx: &mut Transaction<'_>) {
    tx.store.restores = Table::new(TableId::Restores);
}

/// Takes over all rows. The clock, the replies, and what the servers have agreed on stay. The
/// index rises above all that either cluster has answered, so that everybody who waits is
/// woken, wherever he began.
fn replace_with(tx: &mut Transaction<'_>, restored: Store) -> Result<(), Refusal> {
    if restored.index >= HIGHEST {
        return Err(Refusal::Restore(format!("its index {} cannot be", restored.index)));
    }
    let Store { index, shift, now, apply_version, ref replies, ref autopilot, .. } = *tx.store;
    let autopilot = autopilot.get(&Key::of(&[])).cloned();
    let next = index.max(restored.index + 1);
    *tx.store = Store {
        index: next,
        base: next,
        shift: shift + (next - index),
        now,
        apply_version,
        replies: replies.clone(),
        ..restored
    };
    forget_parts(tx);
    restored_delays::limit_lock_delays(tx);
    if let Some(kept) = autopilot {
        // An archive that has settings of its own wins.
        autopilot::put(tx, &kept, Some(0));
    }
    config_rows::settle_gateways(tx);
    virtual_address_sync::draw_all_virtual_addresses(tx);
    Ok(())
}

/// Whether parts of an archive are here, though it may be that nobody sends the rest.
pub fn is_being_restored(store: &Store) -> bool {
    !store.restores.rows.is_empty()
}

/// Removes the CA from a store that is about to be restored, so that the leader creates one.
pub fn discard_ca(store: &mut Store) {
    store.ca = Table::new(TableId::Ca);
}

/// The nodes that are registered as servers, except `own`.
pub fn servers_other_than(store: &Store, own: &str) -> Vec<String> {
    awaited_nodes::servers(store)
        .into_iter()
        .filter(|node| !node.eq_ignore_ascii_case(own))
        .collect()
}

/// Puts this server in the place of those of the cluster that the rows come from. Their nodes
/// go, unless there is something else on them. Returns how many nodes have agents that are not
/// here: they are kept for a while after the restore.
pub fn replace_servers(store: &mut Store, mut own: Registration) -> usize {
    store.index = store.index.saturating_add(1);
    let scope = Scope::default();
    let tx = &mut Transaction::new(store);
    for node in awaited_nodes::servers(tx.store) {
        catalog::remove_service(tx, &scope, &node, DEFAULT, CONSUL);
        if !is_used(tx.store, &scope, &node) {
            catalog::remove_node(tx, &scope, &node);
        }
    }
    // Complete already, but for the fields that follow from others.
    drop(own.normalise());
    let name = own.node.node.clone();
    catalog::put_node(tx, &scope, own.node);
    if let Some(service) = own.service {
        catalog::put_service(tx, &scope, &name, service);
    }
    for check in own.checks {
        // Cannot be refused: it belongs to the node.
        let _ = catalog::put_check(tx, &scope, &name, check);
    }
    awaited_nodes::nodes_of_absent_agents(store).len()
}

/// Whether a node has services, sessions, or checks other than that of its agent.
fn is_used(store: &Store, scope: &Scope, node: &str) -> bool {
    let of_node = node_key(scope, node);
    let sessions = sessions_of_node(&Tenancy::everywhere(&scope.partition), node);
    store.services.range(&of_node).next().is_some()
        || store.sessions_by_node.range(&sessions).next().is_some()
        || store.checks.range(&of_node).any(|(_, row)| &*row.value.check_id != SERF_HEALTH)
}
