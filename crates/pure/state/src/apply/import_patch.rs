//! Applies patches to imported services, within the import quotas. The cost is proportional to the
//! patch, not to the service.

use std::{collections::BTreeSet, sync::Arc};

use model::{
    CheckServiceNode, NodeName, NodeService, Scope, Str, import_quota::ImportUsage,
    tenancy::DEFAULT,
};

use super::{
    catalog, import_addition, import_health, import_instance::ImportTarget, import_merge,
    import_staging, peering, transaction::Transaction, virtual_addresses,
};
use crate::{
    ApplyError, Key, Reply,
    import_quota::Limits,
    import_state::{ImportState, StagedPart, key_order::KeyOrder, prepared::PreparedPatch},
    import_usage::Arithmetic,
    keys::{check_key, node_key, service_key},
    service_patch::ServicePatch,
};

/// An upsert that exceeded a quota.
pub(super) struct OverQuota {
    /// Position among the upserts of all parts.
    pub(super) position: usize,
    pub(super) growth: ImportUsage,
    /// The change of health or address that was written instead, if any.
    pub(super) written: Option<CheckServiceNode>,
}

/// The parts that precede a patch.
#[derive(Default)]
pub(super) struct Staged {
    parts: Vec<PreparedPatch>,
    order: Option<KeyOrder>,
}

pub(super) fn stage(
    tx: &mut Transaction<'_>,
    id: &Str,
    epoch: u64,
    sequence: u64,
    part: u32,
    patch: &ServicePatch,
) -> Result<Reply, ApplyError> {
    let target = ImportTarget::of(&peering::require_epoch(tx.store, id, epoch)?.peering);
    if advance_sequence(tx, id, sequence) {
        let prepared = import_addition::prepare(&target, patch, patch);
        import_staging::put_part(tx.store, id, part, patch, prepared)?;
    }
    Ok(Reply::Done)
}

pub(super) fn publish(
    tx: &mut Transaction<'_>,
    id: &Str,
    epoch: u64,
    sequence: u64,
    staged_parts: u32,
    services: &[ServicePatch],
) -> Result<Reply, ApplyError> {
    let target = ImportTarget::of(&peering::require_epoch(tx.store, id, epoch)?.peering);
    if !advance_sequence(tx, id, sequence) {
        return Ok(Reply::Bool(false));
    }
    let mut staged = Staged::default();
    if staged_parts > 0 {
        let last = services.first().ok_or(ApplyError::ImportIncomplete)?;
        let update = import_staging::take(tx.store, id, staged_parts, last)?;
        staged =
            prepare_staged(&target, &update.parts, last).ok_or(ApplyError::ImportIncomplete)?;
    }
    let limits = Limits::of(tx.store, &target.scope);
    let mut is_complete = true;
    for patch in services {
        let staged = std::mem::take(&mut staged);
        is_complete &= patch_service(tx, &target, limits, staged, patch)?.is_empty();
    }
    Ok(Reply::Bool(is_complete))
}

fn prepare_staged(
    target: &ImportTarget,
    staged: &[Arc<StagedPart>],
    last: &ServicePatch,
) -> Option<Staged> {
    let names = import_addition::names_of(target, last);
    let mut order = staged.last().and_then(|part| part.take_order());
    let mut parts = Vec::new();
    for part in staged {
        if let Some(prepared) = part.take_prepared(&names) {
            parts.push(prepared);
        } else {
            // The cached keys belong to the cached rows, which may have had other names.
            order = None;
            parts.push(import_addition::prepare(target, &part.decode()?, last));
        }
    }
    Some(Staged { parts, order })
}

/// Records a command's sequence number. Returns `false` for a duplicate, which a retry after a
/// timeout can put in the log.
fn advance_sequence(tx: &mut Transaction<'_>, id: &str, sequence: u64) -> bool {
    let key = Key::of(&[id]);
    let sequence = Some(sequence);
    let Some(state) = tx.store.imports.get(&key).filter(|state| state.sequence < sequence) else {
        return false;
    };
    let next = ImportState { sequence, ..**state };
    // No query reads the sequence number, so the row keeps its index and wakes no watch.
    let index = tx.store.imports.index_of(&key);
    tx.store.imports.put(index, key, next);
    true
}

/// Applies the staged `parts` and `patch` as one patch. Returns the upserts that exceeded a quota,
/// in order.
pub(super) fn patch_service(
    tx: &mut Transaction<'_>,
    target: &ImportTarget,
    limits: Limits,
    Staged { mut parts, order }: Staged,
    patch: &ServicePatch,
) -> Result<Vec<OverQuota>, ApplyError> {
    let scope = &target.scope;
    // Raise exceeded limits to the current usage, so that the upserts may reuse what the removals
    // free. Otherwise a redeploy after the quota was lowered would leave the service without
    // instances.
    let limits = limits.at_least_usage(tx.store, scope);
    parts.push(import_addition::prepare(target, patch, patch));
    let removed = apply_removals(tx, scope, &parts);
    let available = limits.available(tx.store, scope);
    import_merge::take_new(tx, scope, available, order.unwrap_or_default(), &mut parts);
    let mut over_quota = Vec::new();
    for (position, prepared) in parts.into_iter().flat_map(|part| part.upserts).enumerate() {
        let available = limits.available(tx.store, scope);
        // Fast path: if the instance's full size fits the quota, skip reading the rows that it
        // replaces to compute the exact growth.
        let mut growth = prepared.charge;
        if growth.fits(available) && import_addition::is_new(tx.store, &prepared) {
            import_addition::add(tx, scope, prepared);
            continue;
        }
        let instance = import_addition::into_imported(scope, prepared);
        if !growth.fits(available) {
            growth = instance.growth(tx.store);
        }
        if growth.fits(available) {
            instance.put(tx)?;
            continue;
        }
        let touched = tx.touched.len();
        let reduced = import_health::reduce(tx.store, &instance);
        if let Some(reduced) = &reduced {
            target.normalize(&patch.namespace, &reduced.service.service, reduced).put(tx)?;
        }
        let written = reduced.filter(|_| tx.touched.len() > touched);
        over_quota.push(OverQuota { position, growth, written });
    }
    // Free virtual IPs and unused nodes only after the upserts, so that a service whose only
    // instance is replaced keeps both.
    for (node, service) in removed {
        virtual_addresses::free_instance_addresses(tx, scope, &service);
        catalog::remove_node_if_unused(tx, scope, &node);
    }
    Ok(over_quota)
}

/// Removes instances, node-level checks, and emptied nodes that no upsert uses. Returns the removed
/// instances with their nodes' names.
fn apply_removals(
    tx: &mut Transaction<'_>,
    scope: &Scope,
    parts: &[PreparedPatch],
) -> Vec<(NodeName, Arc<NodeService>)> {
    for (node, id) in parts.iter().flat_map(|part| &part.removed_node_checks) {
        let key = check_key(scope, node, DEFAULT, id);
        if tx.store.checks.get(&key).is_some_and(|check| check.service_id.is_empty()) {
            catalog::remove_check(tx, scope, node, &key);
        }
    }
    let mut removed = Vec::new();
    if parts.iter().all(|part| part.removed.is_empty()) {
        return removed;
    }
    let upserts = parts.iter().flat_map(|part| &part.upserts);
    let reused: BTreeSet<Key> = upserts.map(|instance| instance.node_key.clone()).collect();
    for PreparedPatch { names, removed: keys, .. } in parts {
        for (node, id) in keys {
            let key = service_key(scope, node, &names.namespace, id);
            // Remove the instance only if it still belongs to this service. Its ID may have moved
            // to another service, whose update arrived first.
            if tx.store.services.get(&key).is_some_and(|row| row.service.matches(&names.service))
                && let Some(service) = catalog::remove_service_rows(tx, scope, node, &key)
            {
                catalog::remove_instance_checks(tx, scope, node, &names.namespace, id);
                if !reused.contains(&node_key(scope, node)) {
                    catalog::remove_node_if_unused(tx, scope, node);
                }
                removed.push((node.clone(), service));
            }
        }
    }
    removed
}
