//! Freshness proofs, which verify that an importer's data matches the peer's exports.
//!
//! Both sides hash the wire encoding of each resource and XOR the digests together. Equal results
//! show that no resource is missing, extra or outdated.

use std::collections::{BTreeMap, BTreeSet};

use model::QualifiedName;
use sha2::{Digest as _, Sha256};
use wire::peerstream::replication_message::Proof;

use crate::{PeerList, Resource, pruning::Pruning};

/// Maximum number of tracked services that have no instances. Such services use no storage, so no
/// other limit bounds how many of them a peer can send.
const MAX_EMPTY_SERVICES: usize = 65_536;

/// Digest of one resource, or the XOR of several.
pub(crate) type Digest = u128;

/// Digest of a service without instances. The importer stores nothing for such a service, so its
/// digest is zero and does not change the XOR of all digests.
const EMPTY_DIGEST: Digest = 0;

/// Computes the digest of one resource.
pub(crate) fn digest(resource: Resource, id: &str, payload: &[u8]) -> Digest {
    if resource == Resource::ExportedService && payload.is_empty() {
        return EMPTY_DIGEST;
    }
    let mut hasher = Sha256::new();
    for part in [resource.url(), id] {
        hasher.update(part);
        hasher.update([0]);
    }
    hasher.update(payload);
    let hash: [u8; 32] = hasher.finalize().into();
    hash.first_chunk().map_or(EMPTY_DIGEST, |bytes| Digest::from_be_bytes(*bytes))
}

/// Per-resource digests with an incrementally maintained XOR of all of them.
#[derive(Debug)]
pub(crate) struct DigestSet<K> {
    /// Digest of each resource. A `None` value means that the peer's copy is unknown, for example
    /// after a NACK.
    rows: BTreeMap<K, Option<Digest>>,
    sum: Digest,
    unknown_count: usize,
}

impl<K> Default for DigestSet<K> {
    fn default() -> Self {
        Self { rows: BTreeMap::new(), sum: EMPTY_DIGEST, unknown_count: 0 }
    }
}

impl<K: Ord> DigestSet<K> {
    pub(crate) fn get(&self, key: &K) -> Option<Option<Digest>> {
        self.rows.get(key).copied()
    }

    pub(crate) fn contains(&self, key: &K) -> bool {
        self.rows.contains_key(key)
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &K> {
        self.rows.keys()
    }

    pub(crate) fn put(&mut self, key: K, digest: Option<Digest>) {
        self.update_sum(digest, true);
        if let Some(old) = self.rows.insert(key, digest) {
            self.update_sum(old, false);
        }
    }

    /// Removes `key` and returns `true` if it was present.
    pub(crate) fn remove(&mut self, key: &K) -> bool {
        let old = self.rows.remove(key);
        if let Some(old) = old {
            self.update_sum(old, false);
        }
        old.is_some()
    }

    /// Returns the XOR of all digests, or `None` if any is unknown.
    pub(crate) const fn sum(&self) -> Option<Digest> {
        if self.unknown_count == 0 { Some(self.sum) } else { None }
    }

    const fn update_sum(&mut self, digest: Option<Digest>, is_added: bool) {
        match digest {
            Some(digest) => self.sum ^= digest,
            None if is_added => self.unknown_count += 1,
            None => self.unknown_count -= 1,
        }
    }
}

pub(crate) fn build_proof(index: u64, digest: Digest, request_number: u64) -> Proof {
    Proof { index, digest: digest.to_be_bytes().to_vec(), answers: request_number }
}

/// Case-insensitive key of a resource whose digest is part of a freshness proof.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ProofKey {
    /// A service or synthetic proxy, identified by its lowercased name.
    Service(QualifiedName),
    /// A resource type that has a single instance per stream, such as the trust bundle.
    Singleton(Resource),
}

impl ProofKey {
    pub(crate) const fn service(&self) -> Option<&QualifiedName> {
        match self {
            Self::Service(name) => Some(name),
            Self::Singleton(_) => None,
        }
    }
}

/// Digests of the latest version of each resource imported on a stream.
#[derive(Debug, Default)]
pub(crate) struct ImportedDigests {
    digests: DigestSet<ProofKey>,
    /// Services received without instances.
    empty: BTreeSet<QualifiedName>,
    pruning: Pruning,
    /// Listed services that have not been imported.
    missing: BTreeSet<QualifiedName>,
}

impl ImportedDigests {
    /// Records a committed resource.
    pub(crate) fn put(&mut self, resource: ProofKey, digest: Digest) {
        let ProofKey::Service(name) = &resource else {
            return self.digests.put(resource, Some(digest));
        };
        self.pruning.record_import(name);
        self.missing.remove(name);
        if digest != EMPTY_DIGEST {
            self.empty.remove(name);
            return self.digests.put(resource, Some(digest));
        }
        self.digests.remove(&resource);
        if self.empty.len() < MAX_EMPTY_SERVICES
            && let ProofKey::Service(name) = resource
        {
            self.empty.insert(name);
        }
    }

    /// Records that the latest version of a resource was rejected, so any stored copy is outdated.
    pub(crate) fn invalidate(&mut self, resource: &ProofKey) {
        self.digests.remove(resource);
        match resource {
            ProofKey::Service(name) => {
                self.empty.remove(name);
                if self.pruning.list().is_some_and(|list| list.contains(name)) {
                    self.missing.insert(name.clone());
                }
            }
            ProofKey::Singleton(Resource::ExportedServiceList) => self.pruning = Pruning::default(),
            ProofKey::Singleton(_) => {}
        }
    }

    /// Records a committed exported-service list: drops the digests of services that are no longer
    /// listed, and updates the set of listed services that have not arrived yet.
    pub(crate) fn apply_list(&mut self, list: &PeerList) {
        for name in self.pruning.advance(list).unwrap_or_else(|| self.all_names(list)) {
            let key = ProofKey::Service(name.clone());
            if !list.retains(&name) {
                self.digests.remove(&key);
                self.empty.remove(&name);
            }
            let is_imported = self.digests.contains(&key) || self.empty.contains(&name);
            if !is_imported && list.contains(&name) {
                self.missing.insert(name);
            } else {
                self.missing.remove(&name);
            }
        }
    }

    /// Returns every name that is tracked or on `list`.
    fn all_names(&self, list: &PeerList) -> BTreeSet<QualifiedName> {
        let tracked = self.digests.keys().filter_map(|resource| match resource {
            ProofKey::Service(name) => Some(name),
            ProofKey::Singleton(_) => None,
        });
        tracked.chain(&self.empty).chain(&self.missing).chain(list.names()).cloned().collect()
    }

    /// Returns `true` if the peer's list and every service on it have been imported.
    pub(crate) fn is_complete(&self) -> bool {
        self.pruning.list().is_some() && self.missing.is_empty()
    }

    /// Returns `true` if the digest in the peer's freshness proof equals the combined digest of the
    /// imported resources.
    pub(crate) fn matches_proof(&self, proof: &Proof) -> bool {
        self.digests.sum().is_some_and(|sum| proof.digest == sum.to_be_bytes())
    }
}

#[cfg(test)]
impl ImportedDigests {
    /// Returns the number of tracked names.
    pub(crate) fn tracked_count(&self) -> usize {
        self.digests.keys().count() + self.empty.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn service_digest(id: &str, payload: &[u8]) -> Digest {
        digest(Resource::ExportedService, id, payload)
    }

    fn service_key(name: &str) -> ProofKey {
        ProofKey::Service(QualifiedName::in_default_namespace(name))
    }

    fn list(names: &[&str]) -> PeerList {
        names.iter().map(|name| QualifiedName::in_default_namespace(name)).collect()
    }

    fn digests_from_payloads(all: &[(&str, &[u8])]) -> ImportedDigests {
        let mut imported = ImportedDigests::default();
        for (id, payload) in all {
            imported.put(service_key(id), service_digest(id, payload));
        }
        imported
    }

    #[test]
    fn digest_detects_differences_and_ignores_order() {
        let all = [service_digest("web", b"1"), service_digest("api", b"2")];
        let proof = build_proof(7, all[1] ^ all[0], 0);
        assert!(digests_from_payloads(&[("web", b"1"), ("api", b"2")]).matches_proof(&proof));
        for other in [
            &[("web", b"1".as_slice())][..],
            &[("web", b"2"), ("api", b"1")],
            &[("web", b"1"), ("api", b"2"), ("db", b"3")],
            &[("web", b"1"), ("api", b"3")],
        ] {
            assert!(!digests_from_payloads(other).matches_proof(&proof), "{other:?}");
        }
    }

    #[test]
    fn empty_service_has_zero_digest_but_counts_as_received() {
        let mut imported = digests_from_payloads(&[("web", b"")]);
        assert!(imported.matches_proof(&build_proof(1, EMPTY_DIGEST, 0)));
        assert!(!imported.is_complete(), "no list yet");
        imported.apply_list(&list(&["web"]));
        assert!(imported.is_complete());
        imported.apply_list(&list(&["web", "api"]));
        assert!(!imported.is_complete());
        imported.apply_list(&list(&["Web"]));
        assert!(imported.is_complete(), "the missing service is no longer listed");
    }

    #[test]
    fn tracking_of_empty_services_is_bounded() {
        let mut imported = digests_from_payloads(&[("web", b"1")]);
        let empty = |imported: &mut ImportedDigests, name: String| {
            imported.put(service_key(&name), EMPTY_DIGEST);
        };
        (0..2 * MAX_EMPTY_SERVICES).for_each(|number| empty(&mut imported, number.to_string()));
        assert_eq!(imported.tracked_count(), MAX_EMPTY_SERVICES + 1);
        empty(&mut imported, "web".to_owned());
        imported.put(service_key("api"), service_digest("api", b"2"));
        assert!(imported.matches_proof(&build_proof(1, service_digest("api", b"2"), 0)));
    }

    #[test]
    fn tracking_of_emptied_services_is_bounded() {
        let mut imported = ImportedDigests::default();
        for number in 0..2 * MAX_EMPTY_SERVICES {
            let name = number.to_string();
            let digest = service_digest(&name, b"1");
            imported.put(service_key(&name), digest);
            imported.put(service_key(&name), EMPTY_DIGEST);
        }
        assert_eq!(imported.tracked_count(), MAX_EMPTY_SERVICES);
        assert!(imported.matches_proof(&build_proof(1, EMPTY_DIGEST, 0)));
    }

    #[test]
    fn unlisting_a_service_drops_its_proxy() {
        let mut imported =
            digests_from_payloads(&[("web", b"1"), ("web-sidecar-proxy", b"2"), ("api", b"3")]);
        imported.apply_list(&list(&["api"]));
        assert!(imported.matches_proof(&build_proof(1, service_digest("api", b"3"), 0)));
    }
}
