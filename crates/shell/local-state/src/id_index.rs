//! Finds the local IDs that share a catalog row, because they differ only in case.

use std::collections::BTreeMap;

use model::agent::ScopedId;

/// The IDs of services or of checks, by their lowercase form.
#[derive(Debug, Default)]
pub(crate) struct IdIndex(BTreeMap<ScopedId, Vec<ScopedId>>);

impl IdIndex {
    pub(crate) fn insert(&mut self, id: &ScopedId) {
        let ids = self.0.entry(key(id)).or_insert_with(|| vec![id.clone()]);
        if let Err(position) = ids.binary_search(id) {
            ids.insert(position, id.clone());
        }
    }

    pub(crate) fn remove(&mut self, id: &ScopedId) {
        let key = key(id);
        let Some(ids) = self.0.get_mut(&key) else { return };
        ids.retain(|other| other != id);
        if ids.is_empty() {
            self.0.remove(&key);
        }
    }

    /// Returns the IDs that equal `id` ignoring case.
    pub(crate) fn matching(&self, id: &ScopedId) -> &[ScopedId] {
        self.0.get(&key(id)).map(Vec::as_slice).unwrap_or_default()
    }

    /// Returns `true` if another ID has the catalog row of `id`.
    pub(crate) fn has_collision(&self, id: &ScopedId) -> bool {
        self.matching(id).iter().any(|other| other != id)
    }
}

fn key(id: &ScopedId) -> ScopedId {
    ScopedId { namespace: id.namespace.clone(), id: id.id.to_lowercase().into() }
}
