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
use wire::peerstream::replication_message::Request;

use crate::import::{LocalNames, decode_service, imported_name};

/// Maximum number of fingerprints in a subscription (1 MiB). Further services are resent.
const MAX_FINGERPRINTS: usize = 65_536;

/// A hash of the rows of one imported service.
pub(crate) type Fingerprint = [u8; 16];

/// A hash of a service's name. A collision only costs the exporter one fingerprint.
type NameHash = [u8; 4];

/// The fingerprints of the services that an importer stores.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredServices {
    fingerprints: BTreeSet<Fingerprint>,
    /// Empty if the importer's release sends no names. It may then store any service.
    names: BTreeSet<NameHash>,
}

impl StoredServices {
    /// Hashes the services imported from a peer. The time is proportional to their size.
    pub fn read(store: &Store, partition: &str, peer_name: &str) -> Self {
        let scope = Scope::peer(partition, peer_name);
        let mut stored = Self::default();
        for name in store.imported_names(partition, peer_name).iter().take(MAX_FINGERPRINTS) {
            stored.fingerprints.extend(stored_fingerprint(store, &scope, name));
            stored.names.insert(name_hash(name));
        }
        stored
    }

    pub(crate) fn decode(subscription: &Request) -> Self {
        Self {
            fingerprints: decode_hashes(&subscription.stored),
            names: decode_hashes(&subscription.stored_names),
        }
    }

    pub(crate) fn encode(&self, subscription: &mut Request) {
        subscription.stored = self.fingerprints.iter().flatten().copied().collect();
        subscription.stored_names = self.names.iter().flatten().copied().collect();
    }

    fn may_contain(&self, id: &str) -> bool {
        !self.fingerprints.is_empty()
            && (self.names.is_empty() || self.names.contains(&name_hash(&imported_name(id))))
    }

    /// Returns the payload's fingerprint if the importer stores the same rows.
    pub(crate) fn find(&self, id: &str, payload: &[u8]) -> Option<Fingerprint> {
        if payload.is_empty() || !self.may_contain(id) {
            return None;
        }
        let local = LocalNames { peer_name: Str::default(), partition: Str::default() };
        let service = decode_service(id, payload, &local).ok()?;
        fingerprint(&service.instances)
            .filter(|fingerprint| self.fingerprints.contains(fingerprint))
    }
}

fn decode_hashes<const N: usize>(bytes: &[u8]) -> BTreeSet<[u8; N]> {
    let (hashes, _incomplete) = bytes.as_chunks::<N>();
    hashes.iter().take(MAX_FINGERPRINTS).copied().collect()
}

fn name_hash(name: &QualifiedName) -> NameHash {
    let hash = Sha256::digest(format!("{}/{}", name.namespace, name.name.key()));
    hash.first_chunk().copied().unwrap_or_default()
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skips_services_that_the_importer_lacks_if_it_sends_names() {
        let stored = StoredServices {
            fingerprints: BTreeSet::from([[1; 16]]),
            names: BTreeSet::from([name_hash(&imported_name("web"))]),
        };
        let candidates = |subscription: &Request| {
            ["Web", "db"].map(|id| StoredServices::decode(subscription).may_contain(id))
        };
        let mut subscription = Request::default();
        assert_eq!(candidates(&subscription), [false, false]);
        stored.encode(&mut subscription);
        assert_eq!(candidates(&subscription), [true, false]);
        subscription.stored_names.clear();
        assert_eq!(candidates(&subscription), [true, true]);
    }
}
