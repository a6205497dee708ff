//! Writes config entries, validates them against each other, and updates the state derived from
//! them: virtual IPs and gateway status.

use std::sync::Arc;

use model::{ConfigEntry, Indexed, Str, Tenancy, mesh::config_graph};

use super::{
    config_law, tenancy,
    transaction::{Transaction, Written, cas_holds},
    virtual_address_sync,
};
use crate::{Key, Refusal, Reply, apply_version::GATEWAYS, keys::config_key};

pub(super) fn write(
    tx: &mut Transaction<'_>,
    tenancy: &Tenancy,
    entry: &ConfigEntry,
    cas: Option<u64>,
) -> Result<Reply, Refusal> {
    tenancy::require_tenancy(tx.store, tenancy)?;
    let mut entry = entry.clone();
    entry.set_tenancy(tenancy);
    let key = config_key(tenancy, entry.kind(), entry.name());
    let stored = tx.store.config.get(&key);
    if let Some(stored) = stored {
        entry.keep_status_of(stored);
    }
    // As in Consul, this precedes the CAS check, so that a retry after a lost reply succeeds.
    if stored.is_some_and(|stored| stored.same_content(&entry)) {
        return Ok(Reply::Bool(true));
    }
    if !cas_holds(cas, stored.map(|stored| stored.indexes().1)) {
        return Ok(Reply::Bool(false));
    }
    let before = tx.store.config.clone();
    let (kind, name) = (entry.kind(), entry.name().clone());
    let written = put_row(tx, &key, entry);
    config_law::check_config_change(tx.store, &before, tenancy, kind, &name)?;
    if let Some(Written { before, now }) = written {
        virtual_address_sync::follow_entry(tx, before.as_deref(), Some(&now));
        settle_gateways_after(tx, &now);
    }
    Ok(Reply::Bool(true))
}

/// Writes a row of `config`, and keeps its index current.
fn put_row(
    tx: &mut Transaction<'_>,
    key: &Key,
    entry: ConfigEntry,
) -> Option<Written<ConfigEntry>> {
    tx.store.config_index.refresh(&tx.store.config);
    let written = tx.put_row(|store| &mut store.config, key.clone(), entry);
    tx.store.config_index.follow(&tx.store.config, key);
    written
}

/// Removes a row of `config`, and keeps its index current.
pub(super) fn remove_row(tx: &mut Transaction<'_>, key: &Key) -> Option<Arc<ConfigEntry>> {
    tx.store.config_index.refresh(&tx.store.config);
    let removed = tx.remove(|store| &mut store.config, key);
    tx.store.config_index.follow(&tx.store.config, key);
    removed
}

fn settle_gateways_after(tx: &mut Transaction<'_>, changed: &ConfigEntry) {
    if config_graph::reaches_gateway_route(changed, &config_law::config_view(tx.store)) {
        settle_gateways(tx);
    }
}

/// Updates the status of API gateways and their routes after a change to an entry that
/// [affects](ConfigEntry::concerns_gateways) them.
pub(super) fn settle_gateways(tx: &mut Transaction<'_>) {
    if tx.store.apply_version < GATEWAYS {
        return;
    }
    let settled = config_graph::settle(&config_law::config_view(tx.store), tx.now());
    for entry in settled {
        let place = entry.tenancy();
        let (partition, namespace) = (place.partition().clone(), place.namespace().clone());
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
) -> Result<Reply, Refusal> {
    let key = config_key(tenancy, kind, name);
    let stored = tx.store.config.get(&key).map(|stored| stored.indexes().1);
    if stored.is_some() && !cas_holds(cas, stored) {
        return Ok(Reply::Bool(false));
    }
    let before = tx.store.config.clone();
    if let Some(removed) = remove_row(tx, &key) {
        config_law::check_config_change(tx.store, &before, tenancy, kind, name)?;
        virtual_address_sync::follow_entry(tx, Some(&removed), None);
        settle_gateways_after(tx, &removed);
    }
    Ok(Reply::Bool(true))
}
