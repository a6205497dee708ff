//! Restores a snapshot. The archive is replicated through the log in parts, and a final command
//! replaces the whole store on every server.

use model::{
    NodeName, Scope, Secret, Str, Tenancy,
    catalog::{CONSUL_SERVICE_NAME, Registration, SERF_HEALTH},
    tenancy::DEFAULT,
};
use serde_bytes::ByteBuf;

use super::{
    agent_ca, autopilot, awaited_nodes, catalog, config_rows, former_groups, group_membership,
    import_quota, peering_history, peering_terms, peering_tombstones, restore_removals,
    restored_delays, transaction::Transaction, virtual_address_sync,
};
use crate::{
    ApplyError, Key, Reply, Store, TableId,
    apply_version::{PEERING_HISTORY_VERSION, REMOVALS_VERSION},
    keys::{node_key, node_sessions_prefix},
    restored::unpack_from_log,
    table::Table,
};

/// Exclusive upper bound on the Raft index of an archive. Larger indexes would lose precision as
/// JSON numbers, and no real cluster reaches them.
const INDEX_LIMIT: u64 = 1 << 53;

/// Upper bound on the rate at which a cluster's index grows, per millisecond.
const MAX_INDEXES_PER_MILLI: u64 = 10;
/// Allowance for a difference between the clocks of the archive's cluster and this one.
const MAX_CLOCK_SKEW_MILLIS: u64 = 3_600_000;

/// The response to a restore with `?once` that changed nothing.
pub const ALREADY_RESTORED_NOTICE: &str =
    "nothing was restored: this cluster has already restored a snapshot";

pub(super) fn put_part(
    tx: &mut Transaction<'_>,
    restore: &Str,
    number: u32,
    bytes: &Secret<ByteBuf>,
) -> Reply {
    if number == 0 {
        discard_parts(tx);
    }
    let index = tx.index();
    let key = Key::of(&[restore, &format!("{number:08}")]);
    tx.store.restores.put(index, key, bytes.clone());
    Reply::Done
}

pub(super) fn restore(
    tx: &mut Transaction<'_>,
    restore: &Str,
    parts: u32,
    node_grace: u64,
) -> Result<Reply, ApplyError> {
    if parts == 0 {
        discard_parts(tx);
        return Ok(Reply::Done);
    }
    let prefix = Key::of(&[restore]);
    let received: Vec<&[u8]> =
        tx.store.restores.range(&prefix).map(|(_, row)| row.value.expose().as_slice()).collect();
    if received.len() != parts as usize {
        return Err(ApplyError::Restore("another restore started in the meantime".into()));
    }
    let restored = unpack_from_log(&received);
    replace_store(tx, restored.map_err(|error| ApplyError::Restore(error.to_string()))?)?;
    awaited_nodes::start_grace_period(tx, node_grace);
    Ok(Reply::Index(tx.index()))
}

/// Discards the staged archive parts. No blocking query needs to be woken, because only [`restore`]
/// reads the parts.
fn discard_parts(tx: &mut Transaction<'_>) {
    tx.store.restores = Table::new(TableId::Restores);
}

/// Replaces all rows with those of `restored`, keeping the log time, the reply cache and the apply
/// version. The store's index is raised above every index that this cluster or the archive's
/// cluster has returned, so that all blocking queries wake.
pub(super) fn replace_store(tx: &mut Transaction<'_>, restored: Store) -> Result<(), ApplyError> {
    if restored.index >= INDEX_LIMIT {
        return Err(ApplyError::Restore(format!("its index {} is out of range", restored.index)));
    }
    let Store { index, shift, now, apply_version, ref replies, ref autopilot, .. } = *tx.store;
    let autopilot = autopilot.get(&Key::of(&[])).cloned();
    let quota = tx.store.import_quota.get(&Key::of(&[])).cloned();
    let running_ca = agent_ca::stored(tx.store).cloned();
    let running = tx.store.clone();
    let next = index.max(restored.index + 1);
    *tx.store = Store {
        index: next,
        base: next,
        shift: shift + (next - index),
        now,
        apply_version,
        replies: replies.clone(),
        // Drop the archive's join tokens, because they may have been used or revoked since.
        join_tokens: Table::new(TableId::JoinTokens),
        staged_imports: Table::new(TableId::StagedImports),
        migration: tx.store.migration.clone(),
        // The agents use the running keys, and a removed host may have the archive's.
        gossip_keyring: tx.store.gossip_keyring.clone(),
        // The running record also has the changes that this restore undoes.
        changes: tx.store.changes.clone(),
        // The saved versions do not lead to the restored entries.
        config_history: Table::new(TableId::ConfigHistory),
        ..restored
    };
    discard_parts(tx);
    restored_delays::limit_lock_delays(tx);
    if let Some(current) = autopilot {
        // With CAS index 0, the current configuration is kept only if the archive has none.
        autopilot::put(tx, &current, Some(0));
    }
    if let Some(current) = quota {
        import_quota::put(tx, &current, Some(0));
    }
    if apply_version >= PEERING_HISTORY_VERSION {
        peering_history::keep(tx, &running);
        peering_tombstones::keep(tx, &running);
    } else {
        // A server of an earlier release drops the archive's records, and all must agree.
        tx.store.peering_history = Table::new(TableId::PeeringHistory);
        tx.store.history_partitions = Table::new(TableId::HistoryPartitions);
    }
    peering_terms::keep(tx, &running);
    group_membership::keep(tx, &running);
    former_groups::keep(tx, &running);
    // Keep the running cluster's agent CA, because the agents trust it. The archive may hold a CA
    // that has since been rotated out.
    if let Some(current) = running_ca {
        agent_ca::put(tx, current);
    }
    if apply_version >= REMOVALS_VERSION {
        restore_removals::unite(tx, &running);
    }
    config_rows::reconcile_gateways(tx);
    virtual_address_sync::allocate_all(tx);
    Ok(())
}

/// Returns `true` if the peerings of a store have restrictions or roles that a server before
/// [`crate::TERMS_VERSION`] would drop.
pub fn has_partner_settings(store: &Store) -> bool {
    !store.peering_terms.rows.is_empty()
        || store.secrets.rows.values().any(|row| row.value.expires_at.is_some())
        || store.peerings.rows.values().any(|row| row.value.tunnel.is_some())
}

/// Returns `true` if a proxy has named ports, which a server before [`crate::MESH_PORTS_VERSION`]
/// would drop.
pub fn has_mesh_ports(store: &Store) -> bool {
    store.services.rows.values().any(|row| row.value.uses_mesh_ports())
}

/// Returns `true` if archive parts are staged. The restore may have been abandoned.
pub fn has_staged_restore(store: &Store) -> bool {
    !store.restores.rows.is_empty()
}

/// Raises the index of a store that is about to be restored above any index that its cluster can
/// have reached in the `age_millis` since the snapshot. Consul's agents that kept running ignore
/// results below the last index that they have seen, so their proxies would miss a new denial.
///
/// The margin grows with the age, so that it also covers an earlier restore of the same snapshot.
pub const fn skip_used_indexes(store: &mut Store, age_millis: u64) {
    let millis = age_millis.saturating_add(MAX_CLOCK_SKEW_MILLIS);
    store.index = store.index.saturating_add(millis.saturating_mul(MAX_INDEXES_PER_MILLI));
}

/// Removes the agent CA from a store that is about to be restored on servers without
/// `agent_ca.enabled`, whose certificates do not come from that CA.
pub fn discard_agent_ca(store: &mut Store) {
    store.agent_ca = Table::new(TableId::AgentCa);
}

/// Removes the CA from a store that is about to be restored, so that the leader creates a new CA
/// after the restore.
pub fn discard_ca(store: &mut Store) {
    store.ca = Table::new(TableId::Ca);
}

/// Returns the lowercase names of the nodes that are registered as servers.
pub fn server_nodes(store: &Store) -> Vec<String> {
    awaited_nodes::server_node_names(store)
}

/// Replaces the servers registered in a store that is about to be restored with the cluster's
/// current servers, given by `registrations`. An old server's node is removed unless it still has
/// other services, checks or sessions.
///
/// Returns the names of the client agent nodes. These nodes get a grace period after the restore.
pub fn replace_servers(store: &mut Store, registrations: Vec<Registration>) -> Vec<NodeName> {
    store.index = store.index.saturating_add(1);
    let scope = Scope::default();
    let tx = &mut Transaction::new(store);
    for node in awaited_nodes::server_node_names(tx.store) {
        catalog::remove_service(tx, &scope, &node, DEFAULT, CONSUL_SERVICE_NAME);
        if !is_node_in_use(tx.store, &scope, &node) {
            catalog::remove_node(tx, &scope, &node);
        }
    }
    for mut registration in registrations {
        // The registration is already valid, so this call only fills in derived fields.
        drop(registration.normalize());
        let name = registration.node.node.clone();
        catalog::put_node(tx, &scope, registration.node);
        if let Some(service) = registration.service {
            catalog::put_service(tx, &scope, &name, service);
        }
        for check in registration.checks {
            // Cannot fail for a node-level check.
            let _ = catalog::put_check(tx, &scope, &name, check);
        }
    }
    let name = |key| Some(store.nodes.get(key)?.node.clone());
    awaited_nodes::client_agent_nodes(store).iter().filter_map(name).collect()
}

/// Returns `true` if the node has services, sessions, or checks other than `serfHealth`.
fn is_node_in_use(store: &Store, scope: &Scope, node: &str) -> bool {
    let prefix = node_key(scope, node);
    let sessions = node_sessions_prefix(&Tenancy::all_namespaces(&scope.partition), node);
    store.services.range(&prefix).next().is_some()
        || store.sessions_by_node.range(&sessions).next().is_some()
        || store.checks.range(&prefix).any(|(_, row)| &*row.value.check_id != SERF_HEALTH)
}

/// Returns the store that restoring `archive` would produce.
pub(crate) fn preview(archive: Store, running: &Store) -> Result<Store, ApplyError> {
    let mut restored = running.clone();
    restored.index += 1;
    replace_store(&mut Transaction::new(&mut restored), archive)?;
    Ok(restored)
}
