//! Finds the peers that have the CA of this cluster or of another peer, as the datacenters of a
//! former WAN federation do. Only the datacenter in a SPIFFE ID tells such clusters apart.

use std::{collections::BTreeMap, sync::Arc};

use model::{
    Scope, Str,
    peering::{FormerPeer, TrustBundle},
};

use crate::{
    Key, Reader, Store,
    apply::former_peers::{has_trusted_root, normalize_datacenter},
    keys::node_key,
    restore::server_nodes,
};

/// The peerings with one trust domain, in all local partitions.
#[derive(Debug)]
pub struct SharedCa {
    /// `true` if the trust domain is this cluster's.
    pub is_local: bool,
    /// Each peer's bundle, and its datacenter in lowercase, which is empty if unknown or invalid.
    pub peers: Vec<(Arc<TrustBundle>, Str)>,
    /// The clusters whose peerings have ended, and that have the key of a root that is trusted.
    pub former: Vec<Arc<FormerPeer>>,
}

impl SharedCa {
    /// Returns the trust domains that are used more than once, regardless of ACLs.
    pub fn read_all(reader: &Reader<'_>) -> Vec<Self> {
        let mut domains = BTreeMap::<String, Vec<&Arc<TrustBundle>>>::new();
        for (_, bundle) in reader.range(&reader.store.trust_bundles, &Key::of(&[])) {
            domains.entry(bundle.trust_domain.to_ascii_lowercase()).or_default().push(bundle);
        }
        let mut former = BTreeMap::<String, Vec<Arc<FormerPeer>>>::new();
        for (_, peer) in reader.range(&reader.store.former_peers, &Key::of(&[])) {
            if has_trusted_root(reader.store, peer) {
                domains.entry(peer.trust_domain.to_string()).or_default();
                former.entry(peer.trust_domain.to_string()).or_default().push(Arc::clone(peer));
            }
        }
        let local = reader.ca().map(|ca| ca.trust_domain().to_ascii_lowercase());
        let with_datacenter = |bundle: &Arc<TrustBundle>| {
            let row = reader.peering(&bundle.partition, &bundle.peer_name)?;
            Some((Arc::clone(bundle), normalize_datacenter(&row.peering.remote.datacenter)))
        };
        let shared = domains.into_iter().filter_map(|(domain, bundles)| {
            let mut former = former.remove(&domain).unwrap_or_default();
            let is_local = Some(domain) == local;
            if !is_local && bundles.len() + former.len() < 2 {
                return None;
            }
            let peers: Vec<_> = bundles.into_iter().filter_map(with_datacenter).collect();
            // A cluster that has peered again is not a former peer.
            former.retain(|it| peers.iter().all(|(_, datacenter)| *datacenter != it.datacenter));
            Some(Self { is_local, peers, former })
        });
        shared.collect()
    }

    /// Returns `true` if several clusters use this trust domain, and `false` if it only appears in
    /// several peerings with the same remote datacenter.
    pub fn spans_clusters(&self) -> bool {
        self.is_local
            || !self.former.is_empty()
            || self.peers.windows(2).any(|pair| pair[0].1 != pair[1].1)
    }
}

/// Returns the datacenter in which the servers have registered themselves.
pub fn local_datacenter(store: &Store) -> Option<Str> {
    let names = server_nodes(store);
    let nodes = names.iter().filter_map(|name| store.nodes.get(&node_key(&Scope::default(), name)));
    nodes.map(|node| node.datacenter.clone()).find(|datacenter| !datacenter.is_empty())
}
