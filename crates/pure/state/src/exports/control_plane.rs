//! The peering connections that pass through mesh gateways (`PeerThroughMeshGateways`).

use std::collections::BTreeMap;

use model::{
    Str,
    config_entry::{Entries, Mesh},
    peering::PeerRoute,
    tenancy::{ALL_PARTITIONS, DEFAULT},
};

use crate::{Key, Reader};

impl Reader<'_> {
    /// Returns `true` if the servers peer through mesh gateways. The servers belong to the default
    /// partition, so its `mesh` entry and its gateways apply to the peerings of all partitions.
    pub fn peers_through_gateways(&self) -> bool {
        self.mesh(DEFAULT).is_some_and(Mesh::peer_through_mesh_gateways)
    }

    /// Returns the routes that the default partition's mesh gateways provide for the servers,
    /// sorted by server name. There is one per name: that of a secret exchange in progress, else of
    /// the most recently changed peering, else of a deleted peering that has yet to notify its
    /// peer.
    pub fn peer_routes(&self) -> Vec<PeerRoute> {
        if !self.peers_through_gateways() {
            return Vec::new();
        }
        let everything = Key::of(&[]);
        let deleted = self.range(&self.store.farewells, &everything).into_iter();
        let deleted = deleted.filter_map(|(_, tombstone)| tombstone.row.gateway_route());
        let mut peerings = self.peerings(ALL_PARTITIONS);
        peerings.retain(|row| row.peering.state.is_live());
        peerings.sort_by_key(|row| row.peering.modify_index);
        let live = peerings.iter().filter_map(|row| row.gateway_route());
        let pending = self.range(&self.store.pending_routes, &everything).into_iter();
        let pending = pending.map(|(_, route)| PeerRoute::clone(route));
        let mut routes: BTreeMap<Str, PeerRoute> = BTreeMap::new();
        for route in deleted.chain(live).chain(pending) {
            routes.insert(route.server_name.clone(), route);
        }
        if let Some(ca) = self.ca() {
            let own = format!(".{}", ca.trust_domain().to_lowercase());
            routes.retain(|name, _| !name.ends_with(&own));
        }
        routes.into_values().collect()
    }
}
