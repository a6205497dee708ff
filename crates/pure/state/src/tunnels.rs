//! Reads the tunnels through which a hub calls its sites.

use std::collections::BTreeSet;

use model::{
    CheckServiceNode, CheckStatus, Scope, Str, Tenancy,
    peering::{
        GatewayTunnels, StoredPeering, TunnelProblem, TunnelRole, TunnelSummary, is_outbound_only,
    },
    tenancy::DEFAULT,
};

use crate::{
    GatewayId, Key, Reader, Store, keys::scope_prefix, query::LeaderView,
    tunnel_check::missing_since,
};

/// Returns `true` if a local gateway is healthy and holds a tunnel of the peering. A blocking query
/// wakes only for the tunnels of that peering.
pub fn holds_tunnel(reader: &Reader<'_>, gateway: &CheckServiceNode, peering_id: &str) -> bool {
    let peering = reader.get(&reader.store.peerings_by_id, &Key::of(&[peering_id]));
    let holders = peering.and_then(|key| reader.get(&reader.store.peer_tunnels, key));
    holders.zip(gateway_key(gateway)).is_some_and(|(holders, key)| holders.contains(&key))
}

/// Returns `true` if `scope` is imported from a site that cannot be called.
pub fn lacks_tunnel(reader: &Reader<'_>, scope: &Scope) -> bool {
    missing_since(reader, &scope_prefix(scope)).is_some()
}

/// Removes the local gateways that carry no calls of the peering: a site reaches its hub, and is
/// reached by it, only through the outbound-only ones.
pub fn retain_carriers(row: &StoredPeering, gateways: &mut Vec<CheckServiceNode>) {
    let is_outbound = |gateway: &CheckServiceNode| is_outbound_only(&gateway.service);
    if matches!(row.tunnel, Some(TunnelRole::Site | TunnelRole::OneWay))
        && gateways.iter().any(is_outbound)
    {
        gateways.retain(is_outbound);
    }
}

pub fn has_outbound_gateway(reader: &Reader<'_>) -> bool {
    reader.mesh_gateways(DEFAULT).iter().any(|gateway| is_outbound_only(&gateway.service))
}

fn gateway_key(CheckServiceNode { node, service, .. }: &CheckServiceNode) -> Option<Key> {
    Some(GatewayId::of(&node.partition, &node.node, service)?.key())
}

/// Returns `true` if a site could open a tunnel to the addresses in a token of this partition.
pub fn accepts_tunnels(reader: &Reader<'_>, partition: &str) -> bool {
    let is_capable = |gateway: &CheckServiceNode| {
        let row =
            gateway_key(gateway).and_then(|it| reader.get(&reader.store.gateway_tunnels, &it));
        row.is_some() && !is_outbound_only(&gateway.service)
    };
    partition == DEFAULT
        && reader.peers_through_gateways()
        && reader.mesh_gateways(partition).iter().any(is_capable)
}

pub fn is_registered(store: &Store, gateway: &GatewayId) -> bool {
    store.services_by_kind.get(&gateway.key()).is_some()
}

/// Returns the IDs of the peerings whose tunnels a gateway has reported.
pub fn reported<'s>(store: &'s Store, gateway: &GatewayId) -> Option<&'s BTreeSet<Str>> {
    store.gateway_tunnels.get(&gateway.key()).map(|row| &**row)
}

/// Returns the gateways that have reported their tunnels, with their names in lowercase.
pub fn reporting_gateways(store: &Store) -> Vec<GatewayId> {
    let gateway = |key: &Key| {
        let [partition, _, _, namespace, service, node, id] = key.parts_exact::<7>()?;
        let tenancy = Tenancy { partition: partition.into(), namespace: namespace.into() };
        Some(GatewayId { tenancy, service: service.into(), node: node.into(), id: id.into() })
    };
    store.gateway_tunnels.rows.keys().filter_map(gateway).collect()
}

/// Describes the tunnels of a peering that has its live state. The result is not filtered by ACLs.
pub fn summary(
    reader: &Reader<'_>,
    leader: &dyn LeaderView,
    row: &StoredPeering,
) -> Option<TunnelSummary> {
    let role = row.tunnel.filter(|_| row.peering.state.is_live())?;
    if role == TunnelRole::OneWay {
        return Some(TunnelSummary { role, problem: None, gateways: Vec::new() });
    }
    let id = &row.peering.id;
    let describe = |gateway: &CheckServiceNode| {
        let report = leader.proxy_status(gateway).filter(|report| !report.is_expired);
        let tunnels = report.as_ref().map_or(&[][..], |report| &report.status.tunnels[..]);
        let position = tunnels.binary_search_by(|status| status.peering_id.cmp(id));
        let status = position.ok().and_then(|position| tunnels.get(position)).cloned();
        let is_used = if role == TunnelRole::Hub {
            holds_tunnel(reader, gateway, id)
        } else {
            gateway.status() < CheckStatus::Critical
                && status.as_ref().is_some_and(|status| status.tunnels > 0)
        };
        let node = gateway.node.node.clone();
        GatewayTunnels { node, id: gateway.service.effective_id().clone(), is_used, status }
    };
    let mut gateways = reader.mesh_gateways(DEFAULT);
    retain_carriers(row, &mut gateways);
    let gateways: Vec<_> = gateways.iter().map(describe).collect();
    let problem = match role {
        _ if row.live.as_ref().is_some_and(|live| live.peer_rejects_tunnel) => {
            Some(TunnelProblem::PeerUnsupported)
        }
        _ if gateways.iter().any(|gateway| gateway.is_used) => None,
        _ if gateways.is_empty() => Some(TunnelProblem::NoCapableGateway),
        TunnelRole::Hub if !accepts_tunnels(reader, DEFAULT) => {
            Some(TunnelProblem::NoCapableGateway)
        }
        TunnelRole::Site if gateways.iter().all(|gateway| gateway.status.is_none()) => {
            Some(TunnelProblem::Unknown)
        }
        _ => Some(TunnelProblem::NoTunnel),
    };
    Some(TunnelSummary { role, problem, gateways })
}
