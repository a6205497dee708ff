//! Caches some instances that a quota withheld, to replace the ones that later deltas remove.
//!
//! While a peering exceeds its quota, the capacity that a removal frees is available only to the
//! same update. Without this cache, a deploy that adds each new instance before it removes an old
//! one would have all additions withheld, and leave the service without instances.

use std::collections::BTreeMap;

use model::{CheckServiceNode, QualifiedName, Scope};
use state::{ImportedService, Store, imports};

use crate::PeerList;
use crate::import::{InstanceKey, ServiceDelta, instance_key, qualified_name};

/// Maximum number of cached instances of one service.
const MAX_INSTANCES: usize = 256;
/// Maximum size of all cached instances of a stream, in bytes.
const MAX_BYTES: usize = 4 * 1024 * 1024;

#[derive(Debug, Default)]
pub(super) struct Replacements {
    /// Instances by lowercase service name. No entry is empty.
    services: BTreeMap<QualifiedName, BTreeMap<InstanceKey, CheckServiceNode>>,
    bytes: usize,
}

impl Replacements {
    /// Caches the instances of a written update that did not reach the store.
    pub(super) fn insert(&mut self, upserts: &ImportedService, store: &Store, scope: &Scope) {
        let name = qualified_name(upserts).case_folded();
        let cached = self.services.get(&name).map_or(0, BTreeMap::len);
        let absent =
            upserts.instances.iter().filter(|row| !imports::has_instance(store, scope, row));
        for row in absent.take(MAX_INSTANCES.saturating_sub(cached)) {
            let bytes = row.approximate_bytes();
            if self.bytes + bytes <= MAX_BYTES {
                let key = instance_key(&row.node.node, &row.service.id);
                let old = self.services.entry(name.clone()).or_default().insert(key, row.clone());
                self.bytes = self.bytes + bytes - old.map_or(0, |old| old.approximate_bytes());
            }
        }
    }

    /// Drops the cached instances that `delta` updates or removes. Then moves one cached instance
    /// into `delta` for each instance that it removes.
    pub(super) fn add_to(&mut self, name: &QualifiedName, delta: &mut ServiceDelta) {
        if delta.before.is_none() {
            return self.remove(name);
        }
        let Some(rows) = self.services.get_mut(name) else { return };
        let upserted = delta.upserts.instances.iter().map(|row| (&row.node.node, &row.service.id));
        for (node, id) in delta.removed.iter().map(|(node, id)| (node, id)).chain(upserted) {
            let outdated = rows.remove(&instance_key(node, id));
            self.bytes -= outdated.map_or(0, |row| row.approximate_bytes());
        }
        for (_, row) in std::iter::from_fn(|| rows.pop_first()).take(delta.removed.len()) {
            self.bytes -= row.approximate_bytes();
            delta.upserts.instances.push(row);
        }
        if rows.is_empty() {
            self.services.remove(name);
        }
    }

    pub(super) fn remove(&mut self, name: &QualifiedName) {
        let rows = self.services.remove(name).unwrap_or_default();
        self.bytes -= rows.values().map(CheckServiceNode::approximate_bytes).sum::<usize>();
    }

    pub(super) fn retain_listed(&mut self, list: &PeerList) {
        let unlisted: Vec<_> =
            self.services.keys().filter(|name| !list.retains(name)).cloned().collect();
        for name in &unlisted {
            self.remove(name);
        }
    }
}
