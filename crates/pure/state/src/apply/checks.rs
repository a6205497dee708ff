//! Writes health check rows and their secondary indexes.
//!
//! This module does not invalidate the sessions that depend on a check; its callers do.
//! Invalidating a session can itself write checks, so doing it here would create a dependency
//! cycle.

use std::sync::Arc;

use model::{
    CheckStatus, HealthCheck, Scope, catalog::SERF_HEALTH, change::Action, tenancy::default_name,
};

use super::{
    changes, derived_indexes,
    transaction::{RowChange, Transaction},
};
use crate::{
    ApplyError, Key,
    keys::{check_key, instance_check_key, node_key, service_key},
};

/// Writes a check and updates its indexes. Returns the stored check if it changed.
pub(super) fn write(
    tx: &mut Transaction<'_>,
    scope: &Scope,
    node: &str,
    mut check: HealthCheck,
) -> Result<Option<Arc<HealthCheck>>, ApplyError> {
    if check.service_id.is_empty() {
        // Node-level checks are always in the default namespace.
        check.namespace = default_name();
    }
    if &*check.check_id == SERF_HEALTH && !is_critical(&check) {
        end_grace_period(tx, scope, node);
    }
    let key = check_key(scope, node, &check.namespace, &check.check_id);
    if !check.service_id.is_empty() {
        let service = service_key(scope, node, &check.namespace, &check.service_id);
        let service =
            tx.store.services.get(&service).ok_or_else(|| unknown_service_error(&check))?;
        check.service_name = service.service.clone();
        check.service_tags = service.tags.clone();
    }
    let written = tx.put_catalog_row(|store| &mut store.checks, &key, check);
    let Some(RowChange { before, after: check }) = written else { return Ok(None) };
    if before.is_none() {
        changes::note_check(tx, scope, &check, Action::Enabled);
    }
    let instance = instance_check_key(scope, node, &check);
    if let Some(before) = &before {
        let old = instance_check_key(scope, node, before);
        if old != instance {
            tx.remove(|store| &mut store.checks_by_instance, &old);
        }
    }
    if tx.store.checks_by_instance.get(&instance).is_none() {
        tx.put(|store| &mut store.checks_by_instance, instance, ());
    }
    derived_indexes::index_check_status(tx, scope, node, before.as_deref(), Some(&check));
    Ok(Some(check))
}

pub(super) fn delete(
    tx: &mut Transaction<'_>,
    scope: &Scope,
    node: &str,
    key: &Key,
) -> Option<Arc<HealthCheck>> {
    let check = tx.remove_catalog_row(|store| &mut store.checks, key)?;
    changes::note_check(tx, scope, &check, Action::Disabled);
    let instance = instance_check_key(scope, node, &check);
    tx.remove(|store| &mut store.checks_by_instance, &instance);
    derived_indexes::index_check_status(tx, scope, node, Some(&check), None);
    if &*check.check_id == SERF_HEALTH {
        end_grace_period(tx, scope, node);
    }
    Some(check)
}

/// Ends a restored node's grace period, because its agent rejoined or its `serfHealth` check was
/// removed.
fn end_grace_period(tx: &mut Transaction<'_>, scope: &Scope, node: &str) {
    tx.remove(|store| &mut store.awaited_nodes, &node_key(scope, node));
}

pub(super) fn is_critical(check: &HealthCheck) -> bool {
    check.status == CheckStatus::Critical
}

pub(super) fn unknown_service_error(check: &HealthCheck) -> ApplyError {
    ApplyError::UnknownService { service: check.service_id.clone(), check: check.check_id.clone() }
}
