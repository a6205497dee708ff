//! The addresses of the local mesh gateways, for peering through them
//! (docs/internals/peering-protocol.md, "Peering through mesh gateways").

use model::{
    CheckServiceNode, CheckStatus, Str,
    peering::{Finding, announced_address, is_outbound_only},
    tenancy::DEFAULT,
};
use state::{Reader, Store};
use troubleshoot::peerings::NO_GATEWAY_WARNING;

/// The gateway addresses that one stream has advertised.
///
/// Once the last gateway is deregistered, the stream advertises the servers. Its peer may have no
/// route to them, so it also keeps the gateways' addresses, at which a replacement may appear.
#[derive(Debug, Default)]
pub(super) struct AdvertisedGateways {
    /// Index of the store that was last read.
    index: u64,
    latest: Vec<String>,
    is_missing: bool,
}

impl AdvertisedGateways {
    /// Returns the addresses to advertise in addition to those in `store`.
    pub(super) fn former(&mut self, store: &Store, peer: &str) -> &[String] {
        if std::mem::replace(&mut self.index, store.index()) != store.index() {
            let was_missing = std::mem::replace(&mut self.is_missing, is_missing(store));
            if !self.is_missing {
                self.latest = advertised_addresses(store).unwrap_or_default();
            } else if !was_missing {
                tracing::warn!(peer_name = %peer, "{NO_GATEWAY_WARNING}");
            }
        }
        if self.is_missing { &self.latest } else { &[] }
    }
}

/// Returns `true` if the servers should peer through mesh gateways, but none has an address.
pub(super) fn is_missing(store: &Store) -> bool {
    Reader::new(store).peers_through_gateways() && advertised_addresses(store).is_none()
}

/// Returns the default partition's mesh gateways, or `None` unless the servers peer through them.
fn control_plane_gateways(store: &Store) -> Option<Vec<CheckServiceNode>> {
    let reader = Reader::new(store);
    reader.peers_through_gateways().then(|| reader.mesh_gateways(DEFAULT))
}

/// Returns the sorted WAN and announced addresses that peers dial in place of the servers, or
/// `None` if they dial the servers. Health is ignored, because a disconnected peer would never
/// learn of a recovery.
pub(super) fn advertised_addresses(store: &Store) -> Option<Vec<String>> {
    let mut gateways = control_plane_gateways(store)?;
    // A site keeps its addresses here, so that its gateways do not count as missing. It only dials,
    // and so never sends them.
    if gateways.iter().any(|gateway| !is_outbound_only(&gateway.service)) {
        gateways.retain(|gateway| !is_outbound_only(&gateway.service));
    }
    let mut addresses: Vec<String> = gateways.iter().filter_map(wan_address).collect();
    let announced = gateways.iter().filter_map(|gateway| announced_address(&gateway.service));
    addresses.extend(announced.map(str::to_owned));
    addresses.sort();
    addresses.dedup();
    (!addresses.is_empty()).then_some(addresses)
}

/// Returns the addresses of the gateways to dial peers through, healthy ones first. Empty unless
/// the servers peer through gateways.
pub(super) fn local_addresses(store: &Store) -> Vec<Str> {
    let mut gateways = control_plane_gateways(store).unwrap_or_default();
    // Only an outbound-only gateway has the forward proxy that the way to a hub may need.
    gateways.sort_by_key(|gateway| {
        (gateway.status() >= CheckStatus::Critical, !is_outbound_only(&gateway.service))
    });
    gateways.iter().filter_map(lan_address).map(Str::from).collect()
}

/// Returns `true` if the servers must not fall back to a peer's own addresses. An outbound-only
/// cluster's firewall and forward proxy are set up for its gateways alone.
pub(super) fn are_only_route(store: &Store) -> bool {
    state::exports::is_outbound_only(&Reader::new(store), DEFAULT)
}

/// Returns `true` if this one of the [`local_addresses`] belongs to an outbound-only gateway.
pub(super) fn is_outbound_at(store: &Store, address: &str) -> bool {
    control_plane_gateways(store).unwrap_or_default().iter().any(|gateway| {
        is_outbound_only(&gateway.service) && lan_address(gateway).as_deref() == Some(address)
    })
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
    (port != 0 && !host.is_empty()).then(|| {
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    })
}
