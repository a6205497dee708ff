//! Reallocates virtual IPs after a config entry change, an upgrade or a restore, and rewrites the
//! instances that carry them as tagged addresses.

use std::sync::Arc;

use model::{
    ConfigEntry, NodeService, Scope, ServiceKind,
    config_entry::{EntryKind, TerminatingGateway},
    mesh::discovery_chain::ServiceId,
};

use super::{
    catalog,
    transaction::Transaction,
    virtual_addresses::{self, entry_service_id, referenced_services},
};
use crate::{
    Key,
    apply_version::VIRTUAL_IPS_VERSION,
    keys::{mesh_destination, name_prefix, service_key_from_name_index},
};

/// Updates virtual IPs after a config entry changes from `before` to `now`; `None` means absent.
pub(super) fn on_config_change(
    tx: &mut Transaction<'_>,
    before: Option<&ConfigEntry>,
    now: Option<&ConfigEntry>,
) {
    if tx.store.apply_version < VIRTUAL_IPS_VERSION {
        return;
    }
    let Some(entry) = now.or(before) else { return };
    let id = entry_service_id(entry);
    for service in now.into_iter().flat_map(referenced_services) {
        virtual_addresses::get_or_allocate_local(tx, &service);
    }
    if entry.kind() == TerminatingGateway::KIND {
        refresh_tagged_addresses(tx, &Scope::local(&id.tenancy.partition), &id);
    }
    for ServiceId { tenancy, name } in before.into_iter().flat_map(referenced_services) {
        let scope = Scope::local(&tenancy.partition);
        virtual_addresses::free_virtual_address(tx, &scope, &tenancy.namespace, &name);
    }
}

/// Rewrites a service's instances to refresh their tagged addresses.
fn refresh_tagged_addresses(
    tx: &mut Transaction<'_>,
    scope: &Scope,
    ServiceId { tenancy, name }: &ServiceId,
) {
    let prefix = name_prefix(scope, &tenancy.namespace, name);
    let instances = tx.store.services_by_name.range(&prefix);
    let rows = instances.filter_map(|(key, _)| {
        let instance = service_key_from_name_index(key)?;
        let row = tx.store.services.get(&instance)?.clone();
        Some((instance, row))
    });
    let rows: Vec<(Key, Arc<NodeService>)> = rows.collect();
    rewrite_instances(tx, rows);
}

fn rewrite_instances(tx: &mut Transaction<'_>, rows: Vec<(Key, Arc<NodeService>)>) {
    for (key, row) in rows {
        let Some([partition, peer, node, ..]) = key.parts_exact::<5>() else { continue };
        let scope = Scope { partition: partition.into(), peer: peer.into() };
        catalog::put_service(tx, &scope, &node, NodeService::clone(&row));
    }
}

/// Allocates all missing virtual IPs, after an upgrade or a restore.
pub(super) fn allocate_all(tx: &mut Transaction<'_>) {
    if tx.store.apply_version < VIRTUAL_IPS_VERSION {
        return;
    }
    let is_tagged = |service: &NodeService| {
        mesh_destination(service).is_some() || service.kind == ServiceKind::TerminatingGateway
    };
    let rows = tx.store.services.rows.iter().filter(|(_, row)| is_tagged(&row.value));
    let rows = rows.map(|(key, row)| (key.clone(), row.value.clone())).collect();
    rewrite_instances(tx, rows);
    let entries = tx.store.config.rows.iter().map(|(_, row)| row.value.clone());
    for service in entries.collect::<Vec<_>>().iter().flat_map(|entry| referenced_services(entry)) {
        virtual_addresses::get_or_allocate_local(tx, &service);
    }
}
