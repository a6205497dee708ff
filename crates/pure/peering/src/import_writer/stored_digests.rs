//! Maintains the digests of the stored services of a peer that sends deltas.
//!
//! The digests are computed from the store, not from the stream, so they reveal a lost write. They
//! also reveal side effects: services share node rows and instance IDs, so an update that was
//! overtaken can revert rows of a service that is already acknowledged. Such a service has
//! *diverged*, and no proof is valid until it matches again.

use std::collections::{BTreeMap, BTreeSet};

use model::{NodeName, QualifiedName, Scope, Str};
use state::feed::{InstanceGroup, node_and_id};
use state::{ImportedService, Key, Store, imports};

use crate::PeerList;
use crate::delta::{RangeDigests, RangeSet, instance_hash, key_hash};
use crate::import::{ServiceDelta, qualified_name};
use crate::link::DeltaMismatch;
use crate::proof::Digest;

/// Maximum number of diverged services that are reported at a time.
const MAX_REPORTED: usize = 256;

/// The digests of one peer's stored services, keyed by lowercase service name.
#[derive(Debug)]
pub(super) struct StoredDigests {
    scope: Scope,
    services: BTreeMap<QualifiedName, StoredService>,
    /// Services that may have changed since the last [`Self::poll_diverged`].
    affected: BTreeSet<QualifiedName>,
    diverged: BTreeSet<QualifiedName>,
    reported: Vec<QualifiedName>,
}

#[derive(Debug, Default)]
struct StoredService {
    /// Store index at which `hashes` was read.
    cursor: Option<u64>,
    hashes: BTreeMap<Key, Digest>,
    digest: Digest,
    /// Digest of the version that was acknowledged to the peer, or `None` if the last delta did not
    /// match, which the peer learns from its NACK.
    expected: Option<Digest>,
}

impl StoredService {
    fn keys(&self) -> impl Iterator<Item = ((String, String), Digest)> {
        self.hashes.iter().filter_map(|(key, hash)| Some((node_and_id(key)?, *hash)))
    }

    fn encode_ranges(&self, bits: u32) -> Vec<u8> {
        let Some(mut ranges) = RangeDigests::new(bits) else { return Vec::new() };
        for ((node, id), hash) in self.keys() {
            ranges.add(key_hash(&node, &id), hash);
        }
        ranges.encode()
    }
}

impl StoredDigests {
    pub(super) const fn new(scope: Scope) -> Self {
        Self {
            scope,
            services: BTreeMap::new(),
            affected: BTreeSet::new(),
            diverged: BTreeSet::new(),
            reported: Vec::new(),
        }
    }

    /// Returns the node and ID of the service's stored instances in `ranges`.
    pub(super) fn keys_in(
        &mut self,
        name: &QualifiedName,
        ranges: &RangeSet,
        store: &Store,
    ) -> Vec<(NodeName, Str)> {
        let keys = self.read(name, store).keys().map(|(key, _)| key);
        keys.filter(|(node, id)| ranges.contains(key_hash(node, id)))
            .map(|(node, id)| (node.into(), id.into()))
            .collect()
    }

    /// Records the services that writing `upserts` may change. Call this before the write, because
    /// it takes the current digest of an untracked service as the expected one.
    pub(super) fn watch_side_effects(&mut self, upserts: &ImportedService, store: &Store) {
        for name in imports::affected_services(store, &self.scope, upserts) {
            if !self.services.contains_key(&name) {
                let stored = self.read(&name, store);
                stored.expected = Some(stored.digest);
            }
            self.affected.insert(name);
        }
    }

    /// Records that a whole service was written in full.
    pub(super) fn expect(&mut self, service: &ImportedService) {
        let name = qualified_name(service).case_folded();
        let digest = service.instances.iter().map(instance_hash).fold(0, Digest::wrapping_add);
        self.services.entry(name.clone()).or_default().expected = Some(digest);
        self.affected.insert(name);
    }

    /// Compares the store with the digest in a delta that was written.
    pub(super) fn verify(&mut self, delta: &ServiceDelta, store: &Store) -> Option<DeltaMismatch> {
        let name = qualified_name(&delta.upserts).case_folded();
        self.affected.insert(name.clone());
        let stored = self.read(&name, store);
        stored.expected = (stored.digest == delta.after).then_some(delta.after);
        stored.expected.is_none().then(|| DeltaMismatch {
            stored_instances: stored.hashes.len() as u64,
            ranges: delta.compare.then(|| stored.encode_ranges(delta.range_bits)),
            withheld: None,
        })
    }

    pub(super) fn remove(&mut self, name: &QualifiedName) {
        self.services.remove(name);
        self.affected.remove(name);
        self.diverged.remove(name);
    }

    /// Removes the diverged services that `list` omits. They may have no rows left to remove.
    pub(super) fn retain_listed(&mut self, list: &PeerList) {
        let unlisted: Vec<_> =
            self.diverged.iter().filter(|name| !list.retains(name)).cloned().collect();
        for name in &unlisted {
            self.remove(name);
        }
    }

    /// Returns the diverged services, if they differ from the last result.
    pub(super) fn poll_diverged(&mut self, store: &Store) -> Option<Vec<QualifiedName>> {
        for name in std::mem::take(&mut self.affected) {
            let stored = self.read(&name, store);
            if stored.expected.is_some_and(|expected| expected != stored.digest) {
                self.diverged.insert(name);
            } else if stored.hashes.is_empty() {
                self.remove(&name);
            } else {
                self.diverged.remove(&name);
            }
        }
        let names = self.diverged.iter().take(MAX_REPORTED);
        if names.clone().eq(&self.reported) {
            return None;
        }
        self.reported = names.cloned().collect();
        Some(self.reported.clone())
    }

    /// Hashes the instances that changed since the service was last read.
    fn read(&mut self, name: &QualifiedName, store: &Store) -> &mut StoredService {
        let group = InstanceGroup::named(&self.scope, &name.namespace, &name.name);
        let stored = self.services.entry(name.clone()).or_default();
        let cursor = stored.cursor.replace(store.index());
        if cursor == stored.cursor {
            return stored;
        }
        let changed = cursor.and_then(|cursor| group.changes_since(store, cursor));
        if changed.is_none() {
            stored.hashes.clear();
            stored.digest = 0;
        }
        for key in changed.unwrap_or_else(|| group.keys(store)) {
            let new = group.instance(store, &key).as_ref().map(instance_hash);
            let old = match new {
                Some(hash) => stored.hashes.insert(key, hash),
                None => stored.hashes.remove(&key),
            };
            stored.digest =
                stored.digest.wrapping_sub(old.unwrap_or(0)).wrapping_add(new.unwrap_or(0));
        }
        stored
    }
}
