//! Indexes that the first releases did not have, so that questions cost what their answers are
//! long: checks by status, and the names of services. Snapshots of those releases do not hold them.

use model::{HealthCheck, NodeService, Scope};

use super::transaction::Transaction;
use crate::{
    backfill::typical_name,
    keys::{name_prefix, status_key},
};

/// Keeps `checks_by_status` when a check becomes `now` (absent: it is removed).
pub(super) fn list_status(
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
    // Also if the status stays: the row's index is that of its check.
    if let Some(new) = new {
        tx.put(|store| &mut store.checks_by_status, new, ());
    }
}

/// Keeps `service_names` after a change of an instance, which may have been the first or the
/// last of its name.
pub(super) fn list_service_name(tx: &mut Transaction<'_>, scope: &Scope, changed: &NodeService) {
    if !scope.peer.is_empty() {
        return;
    }
    let key = name_prefix(scope, &changed.namespace, &changed.service);
    let listed = tx.store.service_names.get(&key);
    // A proxy that comes or goes says nothing about the others, which may be many.
    if listed.is_none() && !changed.kind.is_empty() {
        return;
    }
    let name = typical_name(tx.store, &key);
    if listed.map(|listed| &**listed) == name.as_ref() {
        return;
    }
    match name {
        Some(name) => tx.put(|store| &mut store.service_names, key, name),
        None => drop(tx.remove(|store| &mut store.service_names, &key)),
    }
}
