//! Reallocates virtual IPs after a config entry change, an upgrade or a restore, and rewrites the
//! instances that carry them as tagged addresses.

use std::sync::Arc;

use model::{
    ConfigEntry, NodeService, Scope, catalog::TERMINATING_GATEWAY, mesh::discovery_chain::ServiceId,
};

use super::{
    catalog,
    transaction::Transaction,
    virtual_addresses::{self, id_of, spoken_of},
};
use crate::{
    Key,
    apply_version::VIRTUAL_ADDRESSES,
    keys::{destination, instance_of_name_index, name_prefix},
};

/// Updates virtual IPs after a config entry changes from `before` to `now`; `None` means absent.
pub(super) fn follow_entry(
    tx: &mut Transaction<'_>,
    before: Option<&ConfigEntry>,
    now: Option<&ConfigEntry>,
) {
    if tx.store.apply_version < VIRTUAL_ADDRESSES {
        return;
    }
    let Some(entry) = now.or(before) else { return };
    let id = id_of(entry);
    for service in now.into_iter().flat_map(spoken_of) {
        virtual_addresses::address_of_ours(tx, &service);
    }
    if entry.kind() == TERMINATING_GATEWAY {
        retag(tx, &Scope::local(&id.tenancy.partition), &id);
    }
    for ServiceId { tenancy, name } in before.into_iter().flat_map(spoken_of) {
        let scope = Scope::local(&tenancy.partition);
        virtual_addresses::free_virtual_address(tx, &scope, &tenancy.namespace, &name);
    }
}

/// Rewrites a service's instances to refresh their tagged addresses.
fn retag(tx: &mut Transaction<'_>, scope: &Scope, ServiceId { tenancy, name }: &ServiceId) {
    let prefix = name_prefix(scope, &tenancy.namespace, name);
    let instances = tx.store.services_by_name.range(&prefix);
    let rows = instances.filter_map(|(key, _)| {
        let instance = instance_of_name_index(key)?;
        let row = tx.store.services.get(&instance)?.clone();
        Some((instance, row))
    });
    let rows: Vec<(Key, Arc<NodeService>)> = rows.collect();
    write_again(tx, rows);
}

fn write_again(tx: &mut Transaction<'_>, rows: Vec<(Key, Arc<NodeService>)>) {
    for (key, row) in rows {
        let Some([partition, peer, node, ..]) = key.parts_exact::<5>() else { continue };
        let scope = Scope { partition: partition.into(), peer: peer.into() };
        catalog::put_service(tx, &scope, &node, NodeService::clone(&row));
    }
}

/// Allocates all missing virtual IPs, after an upgrade or a restore.
pub(super) fn draw_all_virtual_addresses(tx: &mut Transaction<'_>) {
    if tx.store.apply_version < VIRTUAL_ADDRESSES {
        return;
    }
    let is_tagged = |service: &NodeService| {
        destination(service).is_some() || &*service.kind == TERMINATING_GATEWAY
    };
    let rows = tx.store.services.rows.iter().filter(|(_, row)| is_tagged(&row.value));
    let rows = rows.map(|(key, row)| (key.clone(), row.value.clone())).collect();
    write_again(tx, rows);
    let entries = tx.store.config.rows.iter().map(|(_, row)| row.value.clone());
    for service in entries.collect::<Vec<_>>().iter().flat_map(|entry| spoken_of(entry)) {
        virtual_addresses::address_of_ours(tx, &service);
    }
}
