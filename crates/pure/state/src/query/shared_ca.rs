//! Finds the peers that have the CA of this cluster or of another peer, as the datacenters of a
//! former WAN federation do. Only the datacenter in a SPIFFE ID tells such clusters apart.

use std::{collections::BTreeMap, sync::Arc};

use model::{Scope, Str, peering::TrustBundle};

use crate::{Key, Reader, Store, keys::node_key, restore::server_nodes};

/// Maximum length of a peer's datacenter name, which becomes part of regular expressions.
const MAX_DATACENTER_BYTES: usize = 128;

/// The peerings with one trust domain, in all local partitions.
#[derive(Debug)]
pub struct SharedCa {
    /// `true` if the trust domain is this cluster's.
    pub is_local: bool,
    /// Each peer's bundle, and its datacenter in lowercase, which is empty if unknown or invalid.
    pub peers: Vec<(Arc<TrustBundle>, Str)>,
}

impl SharedCa {
    /// Returns the trust domains that are used more than once, regardless of ACLs.
    pub fn read_all(reader: &Reader<'_>) -> Vec<Self> {
        let mut domains = BTreeMap::<String, Vec<&Arc<TrustBundle>>>::new();
        for (_, bundle) in reader.range(&reader.store.trust_bundles, &Key::of(&[])) {
            domains.entry(bundle.trust_domain.to_ascii_lowercase()).or_default().push(bundle);
        }
        let local = reader.ca().map(|ca| ca.trust_domain().to_ascii_lowercase());
        let with_datacenter = |bundle: &Arc<TrustBundle>| {
            let row = reader.peering(&bundle.partition, &bundle.peer_name)?;
            Some((Arc::clone(bundle), normalize(&row.peering.remote.datacenter)))
        };
        let shared = domains.into_iter().filter_map(|(domain, bundles)| {
            let is_local = Some(domain) == local;
            (is_local || bundles.len() > 1).then(|| Self {
                is_local,
                peers: bundles.into_iter().filter_map(with_datacenter).collect(),
            })
        });
        shared.collect()
    }

    /// Returns `true` if several clusters use this trust domain, and `false` if it only appears in
    /// several peerings with the same remote datacenter.
    pub fn spans_clusters(&self) -> bool {
        self.is_local || self.peers.windows(2).any(|pair| pair[0].1 != pair[1].1)
    }
}

fn normalize(datacenter: &str) -> Str {
    let is_valid = datacenter.len() <= MAX_DATACENTER_BYTES
        && datacenter.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    if is_valid { datacenter.to_ascii_lowercase().into() } else { Str::default() }
}

/// Returns the datacenter in which the servers have registered themselves.
pub fn local_datacenter(store: &Store) -> Option<Str> {
    let names = server_nodes(store);
    let nodes = names.iter().filter_map(|name| store.nodes.get(&node_key(&Scope::default(), name)));
    nodes.map(|node| node.datacenter.clone()).find(|datacenter| !datacenter.is_empty())
}
