//! Tunnels, through which a *hub* calls a *site* that accepts no connections.
//!
//! The site's gateway dials the hub's, and both prove their identity with mutual TLS. The roles
//! then reverse: the hub is the HTTP/2 client, and opens a `CONNECT` stream for each connection.
//! The site's own calls take a *forward* tunnel, in which the site is the client.
//! See `docs/internals/tunnels.md`.
//!
//! A [`Peering`] holds the state of its tunnels under one lock, and decides which of them may carry
//! calls. The task of each tunnel follows that decision.

mod credentials;
mod failure;
mod forward;
mod hub;
mod peering;
mod site;
mod tunnel;

use std::{collections::HashMap, sync::Arc};

use model::{PeerName, Str};
use parking_lot::RwLock;

pub(crate) use self::{
    credentials::Credentials,
    peering::{Peering, Role, Settings},
    site::{OnStream, SiteDialer},
};

/// The peerings whose tunnels a hub accepts.
#[derive(Debug, Default)]
pub(crate) struct Sites(RwLock<Index>);

#[derive(Debug, Default)]
struct Index {
    by_id: HashMap<Str, Arc<Peering>>,
    by_server_name: HashMap<Str, Arc<Peering>>,
}

impl Sites {
    pub(crate) fn replace<'p>(&self, sites: impl Iterator<Item = &'p Arc<Peering>>) {
        let mut index = Index::default();
        for site in sites {
            let peer = &site.settings().credentials.peer;
            index.by_id.insert(peer.peering_id.clone(), Arc::clone(site));
            index.by_server_name.insert(peer.server_name.clone(), Arc::clone(site));
        }
        *self.0.write() = index;
    }

    pub(crate) fn by_id(&self, peering_id: &str) -> Option<Arc<Peering>> {
        self.0.read().by_id.get(peering_id).cloned()
    }

    pub(crate) fn by_server_name(&self, name: &str) -> Option<Arc<Peering>> {
        self.0.read().by_server_name.get(name).cloned()
    }
}

/// The peerings whose hubs a site dials.
#[derive(Debug, Default)]
pub(crate) struct Hubs(RwLock<HashMap<PeerName, Arc<Peering>>>);

impl Hubs {
    pub(crate) fn replace<'p>(&self, hubs: impl Iterator<Item = &'p Arc<Peering>>) {
        let by_name = hubs.map(|it| (it.settings().credentials.peer.name.folded(), Arc::clone(it)));
        *self.0.write() = by_name.collect();
    }

    pub(crate) fn by_name(&self, peer: &PeerName) -> Option<Arc<Peering>> {
        self.0.read().get(&peer.folded()).cloned()
    }
}
