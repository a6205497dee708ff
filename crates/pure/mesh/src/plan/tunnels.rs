//! The tunnels of a built-in mesh gateway, through which a *hub* calls a *site* that accepts no
//! connections.
//!
//! ```text
//! sidecar ─► hub: `Tunnels::listener` ─► `Transport::Tunnel` ═══► site: `Hub::exports` ─► sidecar
//! ```
//!
//! Earlier releases ignore these fields. What remains of the plan then reaches no site and serves
//! no export.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::LazyLock,
};

use model::{PeerName, Str, tenancy::default_name};
use serde::{Deserialize, Serialize};

use super::{Identity, listener::Listener};
use crate::sidecar::HostPort;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Tunnels {
    /// Number of gateways that sites may meet. Some may be down, or unable to hold a tunnel.
    pub gateway_count: u32,
    /// The peers that an outbound-only gateway dials.
    pub hubs: Vec<Hub>,
    /// The peers whose tunnels the gateway accepts on its ordinary listeners.
    pub sites: Vec<TunnelPeer>,
    /// The server names of the exports to each of `sites`, by peering ID. A forward tunnel reaches
    /// only these, and a site without an entry gets none.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub site_exports: BTreeMap<Str, BTreeSet<Str>>,
    /// Name of the only listener that forwards to `sites`. `None` if there are none.
    pub listener: Option<Str>,
}

/// The other end of a tunnel. Its roots are the [`upstream_bundle`](crate::Trust::upstream_bundle)
/// of its name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TunnelPeer {
    pub name: PeerName,
    /// The local ID of the peering.
    pub peering_id: Str,
    /// `HUB-PEERING-ID.tunnel.HUB-TRUST-DOMAIN`, in lowercase.
    pub server_name: Str,
    /// The only URI that the other end's certificate may have.
    pub spiffe_id: Str,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Hub {
    pub peer: TunnelPeer,
    /// Never empty.
    pub addresses: Vec<HostPort>,
    /// The filter chains of the exports to this peer, and no others. Its address is never bound.
    pub exports: Listener,
}

impl Tunnels {
    /// Returns the identity that both ends present. Only default partitions have tunnels.
    pub fn identity() -> &'static Identity {
        static GATEWAY: LazyLock<Identity> =
            LazyLock::new(|| Identity::MeshGateway { partition: default_name() });
        &GATEWAY
    }

    pub(super) fn has_peers(&self) -> bool {
        !(self.hubs.is_empty() && self.sites.is_empty())
    }
}
