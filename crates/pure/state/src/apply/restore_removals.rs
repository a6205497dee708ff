//! Keeps removed hosts removed across a restore.
//!
//! This runs when the restore is applied, not when the leader prepares the archive, so it also
//! covers a removal that is committed in between.

use std::collections::BTreeSet;

use model::{
    NodeName, Scope,
    join::{Removal, RemovalKind},
};

use super::{
    acl, agent_ca, catalog, former_peers, hosts, join, leaf_horizon, removals, reserved_names,
    transaction::Transaction,
};
use crate::{
    Key, Store,
    apply_version::RUNNING_TIME_VERSION,
    keys::{acl_key, node_key},
};

/// Unites the records of `running` with those of the restored store in `tx`, and removes from that
/// store what the removals since its snapshot have deleted.
pub(super) fn unite(tx: &mut Transaction<'_>, running: &Store) {
    leaf_horizon::keep(tx, leaf_horizon::at(running, tx.now()));
    former_peers::keep(tx, running);
    forget_other_agent_cas(tx, running);
    restart_periods(tx);
    let tokens = tx.store.acl_tokens.rows.values();
    let identities: BTreeSet<NodeName> = tokens
        .flat_map(|row| join::identified_nodes(&row.value.grants))
        .map(|name| NodeName::of(name).folded())
        .collect();
    for (key, row) in running.removals.rows.iter() {
        let removal = &row.value;
        let node = node_key(&Scope::local(&removal.partition), &removal.node);
        let is_later = tx.store.removals.get(key).is_none() && removal.kind != RemovalKind::Omitted;
        // Fast path: skip the scan of all ACL tokens if the snapshot has no trace of the host.
        let has_trace = tx.store.joined_hosts.get(&node).is_some()
            || tx.store.nodes.get(&node).is_some()
            || tx.store.reserved_names.get(&node).is_some()
            || identities.contains(&removal.node.folded());
        if is_later && has_trace {
            remove_again(tx, running, removal, &node);
        }
        let united = united_record(tx, key, removal);
        tx.put(|store| &mut store.removals, key.clone(), united);
    }
    removals::trim(tx);
    reserved_names::release_oldest(tx);
    hosts::assign_ids(tx);
}

/// Returns the running record, widened to deny all that the snapshot's record of the host denies.
/// After `init -restore` of an older backup, the snapshot can know more than the running cluster.
fn united_record(tx: &Transaction<'_>, key: &Key, running: &Removal) -> Removal {
    let archived = tx.store.removals.get(key).filter(|it| it.kind != RemovalKind::Omitted);
    let Some(archived) = archived else { return running.clone() };
    let mut united = running.clone();
    united.kind = running.kind.max(archived.kind);
    united.denied_until = running.denied_until.max(archived.denied_until);
    let is_due = archived.is_denied || running.kind == RemovalKind::Omitted;
    united.is_denied |= is_due && united.denied_until > tx.now();
    united.unmarked_until = running.unmarked_until.max(archived.unmarked_until);
    united.services.any |= archived.services.any;
    united.services.names.extend(archived.services.names.iter().cloned());
    if united.other_services.is_empty() {
        united.other_services.clone_from(&archived.other_services);
    }
    // Proxies must confirm the wider denial anew.
    if united != *running {
        united.index = tx.index();
    }
    united
}

/// Counts the running time of the snapshot's records anew, because their log time may be that of
/// another cluster. The running cluster's own records replace theirs afterwards.
fn restart_periods(tx: &mut Transaction<'_>) {
    if tx.store.apply_version < RUNNING_TIME_VERSION {
        return;
    }
    // Backdated, so that the hosts do not count as just removed.
    let log_time = tx.store.now.saturating_sub(catalog::REMOVAL_HOLD_MILLIS);
    let records = tx.store.removals.clone();
    for (key, row) in records.rows.iter() {
        let removal = Removal { log_time, ..Removal::clone(&row.value) };
        tx.put(|store| &mut store.removals, key.clone(), removal);
    }
}

/// Clears the CA generation of the servers that only the snapshot records. The running agent CA
/// either is another cluster's, or has been rotated since.
fn forget_other_agent_cas(tx: &mut Transaction<'_>, running: &Store) {
    if agent_ca::stored(running).is_none() {
        return;
    }
    let records = tx.store.removals.clone();
    for (key, row) in records.rows.iter().filter(|(_, row)| row.value.server.is_some()) {
        let mut removal = Removal::clone(&row.value);
        removal.server.iter_mut().for_each(|server| server.ca_generation = 0);
        tx.put(|store| &mut store.removals, key.clone(), removal);
    }
}

/// Deletes the rows under a removed host's name, except those of a successor that `running` has.
fn remove_again(tx: &mut Transaction<'_>, running: &Store, removal: &Removal, node_key: &Key) {
    let Removal { partition, node, .. } = removal;
    let tokens = join::removed_tokens(tx.store, partition, node);
    let keys: Vec<Key> = tokens.iter().map(|it| acl_key(&it.tenancy(), &it.accessor_id)).collect();
    for key in keys.iter().filter(|key| running.acl_tokens.get(key).is_none()) {
        acl::tokens::remove(tx, key);
    }
    let host_id = |store: &Store| join::host(store, partition, node).and_then(hosts::id_of);
    if host_id(tx.store) != host_id(running) {
        join::remove_row(tx, partition, node);
    }
    let node_id = |store: &Store| store.nodes.get(node_key).map(|node| node.id.clone());
    if node_id(tx.store) != node_id(running) {
        catalog::remove_node(tx, &Scope::local(partition), node);
    }
    if running.nodes.get(node_key).is_none() && running.reserved_names.get(node_key).is_none() {
        tx.remove(|store| &mut store.reserved_names, node_key);
    }
}
