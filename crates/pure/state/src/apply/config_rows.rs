//! Writes config entries, validates them against each other, and updates the state derived from
//! them: virtual IPs and gateway status.

use std::{collections::BTreeSet, sync::Arc};

use model::{
    ConfigEntry, Indexed, Str, Tenancy,
    config_entry::ChainBudget,
    mesh::config_graph::{self, RouteChecker, RouteVerdict},
};

use super::{
    config_validation, tenancy,
    transaction::{RowChange, Transaction, cas_matches},
    virtual_address_sync,
};
use crate::{
    ApplyError, Key, Reply,
    apply_version::{GATEWAY_STATUS_VERSION, ROUTE_BUDGET_VERSION},
    keys::config_key,
};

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
    let kind = entry.kind();
    let name = entry.name().clone();
    let written = put_row(tx, &key, entry);
    config_validation::check_config_change(tx.store, &before, tenancy, kind, &name)?;
    if let Some(RowChange { before, after }) = written {
        virtual_address_sync::on_config_change(tx, before.as_deref(), Some(&after));
        reconcile_gateways_if_affected(tx, &after);
    }
    Ok(Reply::Bool(true))
}

/// Returns `true` if two versions differ at most in their indexes and in the status of a gateway or
/// route, which the servers compute.
pub(super) fn is_same_apart_from_status(old: &ConfigEntry, new: &ConfigEntry) -> bool {
    let mut new = new.clone();
    new.copy_status_from(old);
    old.same_content(&new)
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
    let entries = config_validation::config_view(tx.store);
    let may_affect = config_graph::may_affect_gateway_status(changed, &entries);
    if tx.store.apply_version >= ROUTE_BUDGET_VERSION {
        let routes = config_graph::routes_affected_by(changed, &entries);
        let routes: BTreeSet<Key> = routes.into_iter().map(entry_key).collect();
        if may_affect || !routes.is_empty() {
            update_status(tx, &|route| {
                RouteVerdict::stored(route).filter(|_| !routes.contains(&entry_key(route)))
            });
        }
    } else if may_affect {
        reconcile_gateways(tx);
    }
}

/// Recomputes the status of all API gateways and routes.
pub(super) fn reconcile_gateways(tx: &mut Transaction<'_>) {
    if tx.store.apply_version >= GATEWAY_STATUS_VERSION {
        update_status(tx, &|_| None);
    }
}

/// Binds the routes to their gateways. A route without a `known` verdict is checked until this
/// write's budget for compiling discovery chains is spent, and is left pending after that.
pub(super) fn update_status(
    tx: &mut Transaction<'_>,
    known: &dyn Fn(&ConfigEntry) -> Option<RouteVerdict>,
) {
    let spent = ChainBudget::default();
    let budget = (tx.store.apply_version >= ROUTE_BUDGET_VERSION).then_some(&spent);
    let entries = config_validation::config_view(tx.store).with_budget(budget);
    let mut checker = RouteChecker::new(&entries);
    let updated = config_graph::bind_routes(&entries, tx.now(), &mut |route| {
        known(route).unwrap_or_else(|| {
            let verdict = checker.check(route);
            spent.check().map_or_else(|_| RouteVerdict::pending(tx.index()), |()| verdict)
        })
    });
    for entry in updated {
        put_row(tx, &entry_key(&entry), entry);
    }
}

pub(super) fn entry_tenancy(entry: &ConfigEntry) -> Tenancy {
    let tenancy = entry.tenancy();
    Tenancy { partition: tenancy.partition().clone(), namespace: tenancy.namespace().clone() }
}

pub(super) fn entry_key(entry: &ConfigEntry) -> Key {
    config_key(&entry_tenancy(entry), entry.kind(), entry.name())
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
