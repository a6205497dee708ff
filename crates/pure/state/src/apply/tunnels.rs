//! Records the tunnels between mesh gateways, and derives the peers that can be called through
//! them. Reads then depend on one row for each peer, instead of on every gateway and its checks.

use std::{collections::BTreeSet, sync::Arc};

use model::{
    CheckServiceNode, CheckStatus, Scope, ServiceKind, Str,
    peering::{StoredPeering, TunnelRole, is_outbound_only},
    tenancy::DEFAULT,
};

use super::{
    peering::{get_by_id, put_peering},
    transaction::Transaction,
};
use crate::{
    Command, Key, Reader, Reply, Store, TableId, Touched,
    apply_version::{MIXED_GATEWAYS_VERSION, TUNNELS_VERSION},
    command::GatewayId,
    keys::kind_prefix,
};

pub(super) fn put(
    tx: &mut Transaction<'_>,
    gateway: &GatewayId,
    peerings: &Option<BTreeSet<Str>>,
) -> Reply {
    let key = gateway.key();
    if tx.store.services_by_kind.get(&key).is_none() {
        return Reply::Bool(false);
    }
    match peerings {
        Some(peerings) => tx.put(|store| &mut store.gateway_tunnels, key, peerings.clone()),
        None => drop(tx.remove(|store| &mut store.gateway_tunnels, &key)),
    }
    Reply::Bool(true)
}

pub(super) fn put_dialer(tx: &mut Transaction<'_>, id: &Str, is_site: bool) -> Reply {
    let row = get_by_id(tx.store, id).ok().filter(|row| !row.is_dialer());
    let Some(row) = row.filter(|row| &*row.peering.partition == DEFAULT) else {
        return Reply::Bool(false);
    };
    set_role(tx, &row, is_site.then_some(TunnelRole::Hub));
    Reply::Bool(true)
}

/// Updates the rows that depend on those that `command` has `touched`, and returns them.
pub(super) fn derive(store: &mut Store, command: &Command, touched: &[Touched]) -> Vec<Touched> {
    let keys = affected_peerings(store, command, touched);
    if keys.is_empty() {
        return Vec::new();
    }
    let gateways = Reader::index_only(store).mesh_gateways(DEFAULT);
    let holders: Vec<_> = gateways.iter().filter_map(|it| usable_tunnels(store, it)).collect();
    let is_site = gateways.iter().all(|gateway| is_outbound_only(&gateway.service));
    // Nothing shows that a hub can reach a new gateway, so adding one must not end the tunnels.
    let keeps_tunnels = store.apply_version >= MIXED_GATEWAYS_VERSION
        && gateways.iter().any(|gateway| is_outbound_only(&gateway.service));
    let mut tx = Transaction::new(store);
    for key in keys {
        let row = tx.store.peerings.get(&key).cloned();
        // A site keeps its role while it has no gateway. The hub would otherwise dial the site's
        // sidecars, and show them as healthy.
        if let Some(row) = &row
            && !gateways.is_empty()
            && row.is_dialer()
            && row.admits_calls()
            && !(keeps_tunnels && row.dials_tunnel())
        {
            set_role(&mut tx, row, is_site.then_some(TunnelRole::Site));
        }
        let Some(row) = row.filter(|row| row.is_tunnelled()) else {
            tx.remove(|store| &mut store.peer_tunnels, &key);
            continue;
        };
        let holding = holders.iter().filter(|(_, peerings)| peerings.contains(&row.peering.id));
        let holding: Vec<Key> = holding.map(|(gateway, _)| gateway.clone()).collect();
        if tx.store.peer_tunnels.get(&key).is_none_or(|stored| **stored != holding) {
            tx.put(|store| &mut store.peer_tunnels, key, holding);
        }
    }
    tx.touched
}

/// Returns the keys of the default partition's peerings whose tunnels may have changed.
fn affected_peerings(store: &Store, command: &Command, touched: &[Touched]) -> BTreeSet<Key> {
    if store.apply_version < TUNNELS_VERSION || store.peerings.is_unused() {
        return BTreeSet::new();
    }
    let changes_gateways = |row: &Touched| match row.table {
        TableId::GatewayTunnels | TableId::UnverifiedGateways => true,
        TableId::KindGroups => row.key == kind_prefix(&Scope::default(), &ServiceKind::MeshGateway),
        _ => false,
    };
    let peerings = touched.iter().filter(|row| row.table == TableId::Peerings);
    let mut keys: BTreeSet<Key> = peerings.map(|row| row.key.clone()).collect();
    if matches!(command, Command::Restore { .. } | Command::RaiseApplyVersion { .. })
        || touched.iter().any(changes_gateways)
    {
        keys.extend(store.peerings.rows.keys().chain(store.peer_tunnels.rows.keys()).cloned());
    }
    if !keys.is_empty() {
        let partition = Key::of(&[DEFAULT]);
        keys.retain(|key| key.starts_with(&partition));
    }
    keys
}

/// Returns a gateway's key and the peerings whose tunnels it holds, unless it is critical.
fn usable_tunnels(store: &Store, gateway: &CheckServiceNode) -> Option<(Key, Arc<BTreeSet<Str>>)> {
    let CheckServiceNode { node, service, .. } = gateway;
    let key = GatewayId::of(&node.partition, &node.node, service)?.key();
    let peerings = Arc::clone(store.gateway_tunnels.get(&key)?);
    (gateway.status() < CheckStatus::Critical).then_some((key, peerings))
}

fn set_role(tx: &mut Transaction<'_>, row: &StoredPeering, tunnel: Option<TunnelRole>) {
    if row.tunnel != tunnel {
        put_peering(tx, StoredPeering { tunnel, ..row.clone() });
    }
}
