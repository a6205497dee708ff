//! The export of mesh gateways that accept no connections from peers.

use std::sync::Arc;

use model::{
    CheckServiceNode, HealthCheck,
    peering::{TUNNEL_CHECK_ID, UNREACHABLE_HOST, is_outbound_only},
};
use state::{Reader, query::PeeringGet, tunnels::retain_carriers};

/// Returns the gateways that the synthetic proxies for `peer` are built from. The address of an
/// outbound-only gateway is replaced, because in the peer's network it may belong to another host.
pub(crate) fn exported_gateways(
    reader: &Reader<'_>,
    partition: &str,
    peer: &str,
    mut gateways: Vec<CheckServiceNode>,
) -> Vec<CheckServiceNode> {
    let row = reader.store().query(&PeeringGet { partition: partition.into(), name: peer.into() });
    if let Some(row) = &row {
        retain_carriers(row, &mut gateways);
    }
    if gateways.iter().any(|gateway| !is_outbound_only(&gateway.service)) {
        gateways.retain(|gateway| !is_outbound_only(&gateway.service));
        return gateways;
    }
    let has_tunnels = row.is_some_and(|row| row.dials_tunnel());
    for gateway in &mut gateways {
        let service = Arc::make_mut(&mut gateway.service);
        service.address = UNREACHABLE_HOST.into();
        service.tagged_addresses.clear();
        // A peer that dialed this cluster gets no tunnel, so it cannot call the gateway at all.
        if !has_tunnels {
            let check = HealthCheck::new(gateway.node.node.clone(), TUNNEL_CHECK_ID.into());
            gateway.checks.push(Arc::new(check));
        }
    }
    gateways
}
