//! The addresses of the local mesh gateways, for peering through them
//! (docs/internals/peering-protocol.md, "Peering through mesh gateways").

use model::{CheckServiceNode, CheckStatus, Str, peering::Finding, tenancy::DEFAULT};
use state::{Reader, Store};

/// Consul's error, followed by the fix.
pub(super) const NO_GATEWAY_MESSAGE: &str = "servers are configured to PeerThroughMeshGateways, but no mesh gateway instances are registered; start one with `consul connect proxy -gateway=mesh -register`, or unset Peering.PeerThroughMeshGateways in the mesh config entry";

/// Returns the default partition's mesh gateways, or `None` unless the servers peer through them.
fn control_plane_gateways(store: &Store) -> Option<Vec<CheckServiceNode>> {
    let reader = Reader::new(store);
    reader.peers_through_gateways().then(|| reader.mesh_gateways(DEFAULT))
}

/// Returns the sorted WAN addresses that peers dial in place of the servers, or `None` if they dial
/// the servers. Health is ignored, because a disconnected peer would never learn of a recovery.
pub(super) fn advertised_addresses(store: &Store) -> Option<Vec<String>> {
    let gateways = control_plane_gateways(store)?;
    let mut addresses: Vec<String> = gateways.iter().filter_map(wan_address).collect();
    addresses.sort();
    addresses.dedup();
    Some(addresses)
}

/// Returns the addresses of the gateways to dial peers through, healthy ones first. Empty unless
/// the servers peer through gateways.
pub(super) fn local_addresses(store: &Store) -> Vec<Str> {
    let mut gateways = control_plane_gateways(store).unwrap_or_default();
    gateways.sort_by_key(|gateway| gateway.status() >= CheckStatus::Critical);
    gateways.iter().filter_map(lan_address).map(Str::from).collect()
}

/// Attributes a transport failure at a local gateway's address to that gateway, since the peer's
/// servers are not at that address. Findings about the peer's certificate or response are kept.
pub(super) fn through_gateway(finding: Finding, reason: &str) -> Finding {
    match finding {
        Finding::ConnectionRefused { address }
        | Finding::ConnectTimeout { address }
        | Finding::Unreachable { address, .. }
        | Finding::NoSuchHost { address, .. }
        | Finding::PeeringUnsupported { address, .. } => {
            Finding::LocalGatewayFailed { address, reason: reason.to_owned() }
        }
        other => other,
    }
}

fn lan_address(CheckServiceNode { node, service, .. }: &CheckServiceNode) -> Option<String> {
    let host = if service.address.is_empty() { &node.address } else { &service.address };
    host_and_port(host, service.port)
}

fn wan_address(gateway: &CheckServiceNode) -> Option<String> {
    let CheckServiceNode { node, service, .. } = gateway;
    let tagged = service.tagged_addresses.get("wan");
    let port = tagged.map(|wan| wan.port).filter(|port| *port != 0).unwrap_or(service.port);
    let hosts = [
        tagged.map(|wan| &wan.address),
        Some(&service.address),
        node.tagged_addresses.get("wan"),
        Some(&node.address),
    ];
    host_and_port(hosts.into_iter().flatten().find(|host| !host.is_empty())?, port)
}

fn host_and_port(host: &str, port: u16) -> Option<String> {
    (port != 0 && !host.is_empty()).then(|| match host.contains(':') {
        true => format!("[{host}]:{port}"),
        false => format!("{host}:{port}"),
    })
}
