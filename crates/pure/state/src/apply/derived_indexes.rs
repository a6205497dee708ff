//! Maintains two secondary indexes: checks by status, and service names. They keep the cost of a
//! query proportional to the size of its result. Snapshots from early releases do not contain these
//! indexes.

use model::{HealthCheck, NodeService, Scope};

use super::transaction::Transaction;
use crate::{
    backfill::typical_service_name,
    keys::{name_prefix, status_key},
};

/// Updates `checks_by_status` when a check changes from `before` to `now`; `None` means absent.
pub(super) fn index_check_status(
    tx: &mut Transaction<'_>,
    scope: &Scope,
    node: &str,
    before: Option<&HealthCheck>,
    now: Option<&HealthCheck>,
) {
    let [old, new] = [before, now].map(|check| Some(status_key(scope, node, check?)));
    if let Some(old) = old.filter(|old| Some(old) != new.as_ref()) {
        tx.remove(|store| &mut store.checks_by_status, &old);
    }
    // Write the entry even if the status is unchanged, so that its Raft index stays equal to the
    // check's `ModifyIndex`.
    if let Some(new) = new {
        tx.put(|store| &mut store.checks_by_status, new, ());
    }
}

/// Updates `service_names` after a change to an instance, which may be the first or last of its
/// service.
pub(super) fn index_service_name(tx: &mut Transaction<'_>, scope: &Scope, changed: &NodeService) {
    if !scope.peer.is_local() {
        return;
    }
    let key = name_prefix(scope, &changed.namespace, &changed.service);
    let indexed = tx.store.service_names.get(&key);
    // Proxies and gateways are not listed in `service_names`. A change to one cannot add a name, so
    // skip scanning the service's other instances.
    if indexed.is_none() && !changed.kind.is_typical() {
        return;
    }
    let name = typical_service_name(tx.store, &key);
    if indexed.map(|indexed| &**indexed) == name.as_ref() {
        return;
    }
    match name {
        Some(name) => tx.put(|store| &mut store.service_names, key, name),
        None => drop(tx.remove(|store| &mut store.service_names, &key)),
    }
}
