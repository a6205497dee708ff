//! The query for the hosts whose certificates proxies must refuse, here and at peers.

use std::sync::Arc;

use model::{PeerName, Str, acl::Required, join::DeniedHost, tenancy::DEFAULT};
use serde::{Deserialize, Serialize};

use super::{
    Filter, KeyListPolicy, StoreQuery,
    removals::{denials_in, live_denials},
};
use crate::{Key, Reader, Store};

/// The denied hosts of one cluster. They apply only to that cluster's certificates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DomainDenials {
    /// Local name of the peer; empty for this cluster.
    pub peer: PeerName,
    /// Sorted by host ID, and never empty.
    pub denials: Arc<Vec<DeniedHost>>,
}

/// Query for the denied hosts of this cluster, followed by those of a partition's peers. It needs
/// no permission, because every proxy needs it. It reveals the names of peers, and service hashes.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DeniedHosts {
    pub partition: Str,
}

impl StoreQuery for DeniedHosts {
    type Rows = Vec<DomainDenials>;

    const CACHEABLE: bool = true;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        let mut rows = Vec::new();
        // Include the hosts of all partitions, because a service can admit callers from any.
        let local: Vec<_> =
            denials_in(reader, &self.partition).iter().filter_map(DeniedHost::of).collect();
        if !local.is_empty() && reader.ca().is_some() {
            rows.push(DomainDenials { peer: PeerName::local(), denials: local.into() });
        }
        for (key, hosts) in reader.range(&reader.store.peer_removals, &Key::of(&[&self.partition]))
        {
            let Some(bundle) = reader.get(&reader.store.trust_bundles, key) else { continue };
            rows.push(DomainDenials { peer: bundle.peer_name.clone(), denials: Arc::clone(hosts) });
        }
        rows
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn filter(&self) -> Filter<Self> {
        Filter::none()
    }

    fn size(rows: &Self::Rows) -> usize {
        rows.iter().map(|row| row.denials.len()).sum()
    }
}

/// Returns the denied hosts that the peers of `partition` need, sorted by host ID.
pub fn denials_for_peers(store: &Store, partition: &str) -> Vec<DeniedHost> {
    let mut denials = live_denials(&Reader::new(store));
    // Only a token of the default partition can have permissions in another one.
    denials
        .retain(|it| &*it.partition == partition || (it.services.any && &*it.partition == DEFAULT));
    denials.iter().filter_map(DeniedHost::of).collect()
}
