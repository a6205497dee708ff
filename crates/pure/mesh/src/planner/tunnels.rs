//! A mesh gateway's part in tunnels: the hubs that it dials, or the sites that it accepts.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
};

use model::{
    NodeService, PeerName, Str,
    connect::MeshGatewayId,
    peering::{OUTBOUND_ONLY, StoredPeering, TUNNEL_PORT, is_outbound_only, tunnel_port},
    tenancy::{DEFAULT, default_name},
};
use state::{exports::gateway_registrations, query::PeeringList};

use super::{
    builder::Builder,
    gateway::{self, Bind, NamedChains},
    names,
    proxy_ref::LocalProxy,
    public_listener::handshake_timeout,
};
use crate::{
    inbound::peer_bundle,
    plan::{Direction, Hub, Listener, TunnelPeer, Tunnels},
    sidecar::{BindAddress, HostPort},
};

/// Start of the names of the listeners on both ends.
const LISTENER: &str = "tunnel";
/// Maximum number of a hub's addresses that a site dials. The hub chooses them.
const MAX_HUB_ADDRESSES: usize = 16;

/// Returns the reason that the gateway cannot honour its `outbound_only`. It must then close,
/// because it would otherwise bypass the HTTP proxy and look healthy without a tunnel.
pub(super) fn closed_reason(builder: &mut Builder<'_>, service: &NodeService) -> Option<String> {
    if !is_outbound_only(service) {
        let value = service.proxy.config.get(OUTBOUND_ONLY);
        if value.is_some_and(|it| *it != false && *it != "false" && !it.is_null()) {
            builder.warn(format!("{OUTBOUND_ONLY} has no effect: set it to true or false"));
        }
        return None;
    }
    let needed = if !builder.is_built_in {
        "the built-in gateway; use `consul connect proxy -gateway=mesh`"
    } else if &*builder.plan.tenancy.partition != DEFAULT {
        "a gateway in the default partition, which alone has tunnels; give this one a WAN address"
    } else {
        return None;
    };
    Some(format!("{OUTBOUND_ONLY} needs {needed}"))
}

/// Sets the plan's tunnels, if the gateway can hold any. Returns the address of the listener for
/// calls to sites, if it has one.
///
/// An outbound-only gateway moves each hub's `exports` into that hub's own table. `binds` are the
/// addresses that peers may reach.
pub(super) fn add(
    builder: &mut Builder<'_>,
    proxy: &LocalProxy,
    binds: &[Bind],
    exports: &mut BTreeMap<PeerName, NamedChains>,
    may_sign: bool,
) -> Option<Bind> {
    if !builder.is_built_in || &*builder.plan.tenancy.partition != DEFAULT {
        return None;
    }
    let service = &proxy.service;
    let is_site = is_outbound_only(service);
    let mut rows: Vec<Arc<StoredPeering>> =
        builder.reader.query_unfiltered(&PeeringList { partition: default_name() });
    rows.retain(|row| if is_site { row.dials_tunnel() } else { row.is_tunnelled() });
    if !may_sign {
        if is_site || !rows.is_empty() {
            builder.warn("the gateway holds no tunnels: its token needs mesh:write".to_owned());
        }
        return None;
    }
    let gateways = gateway_registrations(builder.reader, DEFAULT);
    let gateway_count = gateways.iter().filter(|it| !is_outbound_only(it)).count();
    let mut tunnels = Tunnels {
        gateway_count: u32::try_from(gateway_count).unwrap_or(u32::MAX),
        ..Tunnels::default()
    };
    let mut bind = None;
    if is_site {
        tunnels.hubs = rows.iter().filter_map(|row| hub(builder, service, row, exports)).collect();
    } else if !rows.is_empty() {
        match listener_address(proxy, binds) {
            Ok(address) => {
                tunnels.sites = rows.iter().filter_map(|row| other_end(builder, row)).collect();
                for site in &tunnels.sites {
                    let names = exports.get(&site.name).into_iter().flat_map(NamedChains::names);
                    tunnels.site_exports.insert(site.peering_id.clone(), names.cloned().collect());
                }
                bind = (!tunnels.sites.is_empty()).then(|| Bind { name: LISTENER.into(), address });
            }
            Err(problem) => builder.warn(format!("the gateway accepts no tunnels: {problem}")),
        }
    }
    tunnels.listener =
        bind.as_ref().map(|it| names::listener(&it.name, &BindAddress::Tcp(it.address.clone())));
    builder.plan.tunnels = Some(tunnels);
    bind
}

/// The server names that a gateway outside the default partition leaves to the sites.
///
/// Another peer could export such a name with a hub's separate listener as its address, and so open
/// that listener to the public. Addresses cannot be checked instead, because they may be host
/// names.
pub(super) struct SiteNames {
    suffixes: BTreeSet<String>,
}

impl SiteNames {
    pub(super) fn read(builder: &Builder<'_>) -> Self {
        // Within the default partition, each server name already has one owner.
        if &*builder.plan.tenancy.partition == DEFAULT {
            return Self { suffixes: BTreeSet::new() };
        }
        let rows = builder.reader.query_unfiltered(&PeeringList { partition: default_name() });
        let suffixes = rows.iter().filter(|row| row.is_tunnelled()).filter_map(|row| {
            let peering = &row.peering;
            let bundle = peer_bundle(builder.reader, &peering.partition, &peering.name).ok()?;
            Some(format!(".external.{}", bundle.trust_domain).to_ascii_lowercase())
        });
        Self { suffixes: suffixes.collect() }
    }

    /// Tries every suffix of the lowercase `name`, because one trust domain can end in another.
    pub(super) fn contains(&self, name: &str) -> bool {
        name.match_indices('.').any(|(start, _)| self.suffixes.contains(name.split_at(start).1))
    }
}

/// Returns the address at which sidecars call sites. It authenticates no caller, so it must not
/// share a port with the listeners that peers reach.
fn listener_address(proxy: &LocalProxy, binds: &[Bind]) -> Result<HostPort, String> {
    let address = proxy.node.address.clone();
    if !address.parse::<IpAddr>().is_ok_and(|ip| !ip.is_unspecified()) {
        return Err(format!("its node's address {address:?} must be an IP address of its host"));
    }
    let is_free = |port: &u16| binds.iter().all(|bind| bind.address.port != *port);
    match tunnel_port(&proxy.service).filter(is_free) {
        Some(port) => Ok(HostPort { address, port }),
        None => Err(format!("set {TUNNEL_PORT} to a port that its other listeners do not use")),
    }
}

fn hub(
    builder: &mut Builder<'_>,
    service: &NodeService,
    row: &StoredPeering,
    exports: &mut BTreeMap<PeerName, NamedChains>,
) -> Option<Hub> {
    let peer = other_end(builder, row)?;
    let mut addresses: Vec<HostPort> =
        row.dial_addresses().iter().filter_map(|it| gateway::parse_address(it)).collect();
    addresses.sort();
    addresses.dedup();
    addresses.truncate(MAX_HUB_ADDRESSES);
    if addresses.is_empty() {
        builder.warn(format!("peer {} gets no tunnel: it has no valid address", peer.name));
        return None;
    }
    let exports = Listener {
        name: format!("{LISTENER}:{}", peer.name).into(),
        address: BindAddress::Tcp(HostPort { address: Str::default(), port: 0 }),
        direction: Direction::Unspecified,
        filter_chains: exports.remove(&peer.name).unwrap_or_default().into_vec(),
        handshake_timeout: handshake_timeout(&service.proxy),
        balances_connections: false,
    };
    Some(Hub { peer, addresses, exports })
}

/// Returns `None` until the peer has sent its CA roots.
fn other_end(builder: &mut Builder<'_>, row: &StoredPeering) -> Option<TunnelPeer> {
    let peering = &row.peering;
    let bundle = builder.peer_bundle(&peering.partition, &peering.name).ok()?;
    let server_name = if row.dials_tunnel() {
        format!("{}.tunnel.{}", peering.peer_id, bundle.trust_domain)
    } else {
        format!("{}.tunnel.{}", peering.id, builder.plan.trust.local.trust_domain)
    };
    let gateway = MeshGatewayId {
        host: bundle.trust_domain.to_ascii_lowercase().into(),
        partition: default_name(),
        datacenter: peering.remote.datacenter.clone(),
    };
    if gateway.datacenter.is_empty() || !gateway::is_exact_server_name(&server_name) {
        builder.warn(format!(
            "peer {} gets no tunnel: its datacenter or ID is invalid; establish the peering again",
            peering.name
        ));
        return None;
    }
    Some(TunnelPeer {
        name: peering.name.clone(),
        peering_id: peering.id.clone(),
        server_name: server_name.to_ascii_lowercase().into(),
        spiffe_id: gateway.uri().into(),
    })
}
