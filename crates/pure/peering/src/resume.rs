//! Lets a new stream skip the services that the importer already stores
//! (docs/internals/peering-protocol.md, "Resuming").
//!
//! A fingerprint hashes a service's catalog rows, not its payload. The importer can therefore
//! compute it from its replicated store on any leader, and a match proves that importing the
//! payload would change nothing. If two versions hash differently, the service is merely resent.

use std::collections::BTreeSet;

use model::{CheckServiceNode, HealthCheck, Node, NodeService, QualifiedName, Scope, Str};
use sha2::{Digest as _, Sha256};
use state::{Store, feed::InstanceGroup};

use crate::import::{LocalNames, decode_service};

/// Maximum number of fingerprints in a subscription (1 MiB). Further services are resent.
const MAX_FINGERPRINTS: usize = 65_536;

/// A hash of the rows of one imported service.
pub(crate) type Fingerprint = [u8; 16];

/// The fingerprints of the services that an importer stores.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredServices(BTreeSet<Fingerprint>);

impl StoredServices {
    /// Hashes the services imported from a peer. The time is proportional to their size.
    pub fn read(store: &Store, partition: &str, peer_name: &str) -> Self {
        let scope = Scope::peer(partition, peer_name);
        let names = store.imported_names(partition, peer_name).into_iter().take(MAX_FINGERPRINTS);
        Self(names.filter_map(|name| stored_fingerprint(store, &scope, &name)).collect())
    }

    pub(crate) fn decode(bytes: &[u8]) -> Self {
        let (fingerprints, _incomplete) = bytes.as_chunks();
        Self(fingerprints.iter().take(MAX_FINGERPRINTS).copied().collect())
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        self.0.iter().flatten().copied().collect()
    }

    /// Returns the payload's fingerprint if the importer stores the same rows.
    pub(crate) fn find(&self, id: &str, payload: &[u8]) -> Option<Fingerprint> {
        if self.0.is_empty() || payload.is_empty() {
            return None;
        }
        let local = LocalNames { peer_name: Str::default(), partition: Str::default() };
        let service = decode_service(id, payload, &local).ok()?;
        fingerprint(&service.instances).filter(|fingerprint| self.0.contains(fingerprint))
    }
}

pub(crate) fn stored_fingerprint(
    store: &Store,
    scope: &Scope,
    name: &QualifiedName,
) -> Option<Fingerprint> {
    let group = InstanceGroup::named(scope, &name.namespace, &name.name);
    let stored = group.keys(store).into_iter().filter_map(|key| group.instance(store, &key));
    fingerprint(&stored.collect::<Vec<_>>())
}

/// Hashes instances in their given order, without the fields that the importer assigns.
fn fingerprint(instances: &[CheckServiceNode]) -> Option<Fingerprint> {
    let (mut hasher, mut buffer) = (Sha256::new(), Vec::new());
    for instance in instances {
        let mut node = Node::clone(&instance.node);
        (node.partition, node.peer_name, node.create_index, node.modify_index) = Default::default();
        let mut service = NodeService::clone(&instance.service);
        (service.partition, service.peer_name, service.create_index, service.modify_index) =
            Default::default();
        if service.tagged_addresses.contains_key(model::catalog::VIRTUAL_IP_TAG) {
            service.tagged_addresses.remove(model::catalog::VIRTUAL_IP_TAG);
        }
        let checks = instance.checks.iter().map(|check| {
            let mut check = HealthCheck::clone(check);
            (check.partition, check.peer_name, check.create_index, check.modify_index) =
                Default::default();
            // The store copies these from the service.
            (check.service_name, check.service_tags) = Default::default();
            check
        });
        buffer.clear();
        let rows = (node, service, checks.collect::<Vec<_>>());
        rmp_serde::encode::write_named(&mut buffer, &rows).ok()?;
        hasher.update(&buffer);
    }
    hasher.finalize().first_chunk().copied()
}
