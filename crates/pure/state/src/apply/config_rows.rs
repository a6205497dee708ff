//! Writes config entries, validates them against each other, and updates the state derived from
//! them: virtual IPs and gateway status.

use std::sync::Arc;

use model::{ConfigEntry, Indexed, Str, Tenancy, mesh::config_graph};

use super::{
    config_validation, tenancy,
    transaction::{RowChange, Transaction, cas_matches},
    virtual_address_sync,
};
use crate::{ApplyError, Key, Reply, apply_version::GATEWAY_STATUS_VERSION, keys::config_key};

pub(super) fn write(
    tx: &mut Transaction<'_>,
    tenancy: &Tenancy,
    entry: &ConfigEntry,
    cas: Option<u64>,
) -> Result<Reply, ApplyError> {
    tenancy::require_tenancy(tx.store, tenancy)?;
    let mut entry = entry.clone();
    entry.set_tenancy(tenancy);
    let key = config_key(tenancy, entry.kind(), entry.name());
    let stored = tx.store.config.get(&key);
    if let Some(stored) = stored {
        entry.copy_status_from(stored);
    }
    // As in Consul, an identical entry succeeds before the CAS check, so that a retry after a lost
    // reply succeeds.
    if stored.is_some_and(|stored| stored.same_content(&entry)) {
        return Ok(Reply::Bool(true));
    }
    if !cas_matches(cas, stored.map(|stored| stored.indexes().1)) {
        return Ok(Reply::Bool(false));
    }
    let before = tx.store.config.clone();
    let (kind, name) = (entry.kind(), entry.name().clone());
    let written = put_row(tx, &key, entry);
    config_validation::check_config_change(tx.store, &before, tenancy, kind, &name)?;
    if let Some(RowChange { before, after }) = written {
        virtual_address_sync::on_config_change(tx, before.as_deref(), Some(&after));
        reconcile_gateways_if_affected(tx, &after);
    }
    Ok(Reply::Bool(true))
}

/// Writes a row of the `config` table and updates `config_index` to match.
fn put_row(
    tx: &mut Transaction<'_>,
    key: &Key,
    entry: ConfigEntry,
) -> Option<RowChange<ConfigEntry>> {
    tx.store.config_index.refresh(&tx.store.config);
    let written = tx.put_row(|store| &mut store.config, key.clone(), entry);
    tx.store.config_index.update(&tx.store.config, key);
    written
}

/// Removes a row from the `config` table and updates `config_index` to match.
pub(super) fn remove_row(tx: &mut Transaction<'_>, key: &Key) -> Option<Arc<ConfigEntry>> {
    tx.store.config_index.refresh(&tx.store.config);
    let removed = tx.remove(|store| &mut store.config, key);
    tx.store.config_index.update(&tx.store.config, key);
    removed
}

fn reconcile_gateways_if_affected(tx: &mut Transaction<'_>, changed: &ConfigEntry) {
    if config_graph::may_affect_gateway_status(changed, &config_validation::config_view(tx.store)) {
        reconcile_gateways(tx);
    }
}

/// Recomputes the status of API gateways and their routes. Called after a change to a config entry
/// that [affects gateways](ConfigEntry::concerns_gateways).
pub(super) fn reconcile_gateways(tx: &mut Transaction<'_>) {
    if tx.store.apply_version < GATEWAY_STATUS_VERSION {
        return;
    }
    let updated =
        config_graph::reconcile_gateway_status(&config_validation::config_view(tx.store), tx.now());
    for entry in updated {
        let tenancy = entry.tenancy();
        let (partition, namespace) = (tenancy.partition().clone(), tenancy.namespace().clone());
        let tenancy = Tenancy { partition, namespace };
        let key = config_key(&tenancy, entry.kind(), entry.name());
        put_row(tx, &key, entry);
    }
}

pub(super) fn remove(
    tx: &mut Transaction<'_>,
    tenancy: &Tenancy,
    kind: &str,
    name: &Str,
    cas: Option<u64>,
) -> Result<Reply, ApplyError> {
    let key = config_key(tenancy, kind, name);
    let stored = tx.store.config.get(&key).map(|stored| stored.indexes().1);
    if stored.is_some() && !cas_matches(cas, stored) {
        return Ok(Reply::Bool(false));
    }
    let before = tx.store.config.clone();
    if let Some(removed) = remove_row(tx, &key) {
        config_validation::check_config_change(tx.store, &before, tenancy, kind, name)?;
        virtual_address_sync::on_config_change(tx, Some(&removed), None);
        reconcile_gateways_if_affected(tx, &removed);
    }
    Ok(Reply::Bool(true))
}
