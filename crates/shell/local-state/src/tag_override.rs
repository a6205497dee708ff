//! Tag ownership for instances with `EnableTagOverride`.
//!
//! Registering with the agent writes the instance's tags to the catalog. The catalog's tags then
//! take precedence until the next registration. A restart or reload counts as a registration only
//! if the tags differ from those last written, which are recorded in the data directory.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::Path,
};

use model::{NodeService, Str, agent::ScopedId, catalog::Tags};

use crate::registry_files::replace_file;

/// Name of the file in the data directory that records the last synced tags.
const TAGS_FILE: &str = "registered-tags.json";

/// An entry in the tags file: namespace, service ID and tags.
type Record = (Str, Str, Tags);

/// Tag sync state of all instances with `EnableTagOverride`.
#[derive(Debug, Default)]
pub(crate) struct TagOverrides {
    /// Tags from the last registration written to the catalog.
    written: BTreeMap<ScopedId, Tags>,
    /// Registrations that have not reached the catalog yet, each with its registry version and
    /// tags.
    pending: BTreeMap<ScopedId, (u64, Tags)>,
    /// `true` if `written` differs from the file.
    is_dirty: bool,
}

impl TagOverrides {
    /// Loads the recorded tags. If the file is missing or unreadable, the catalog's tags take
    /// precedence.
    pub(crate) fn load(data_dir: &Path) -> Self {
        let path = data_dir.join(TAGS_FILE);
        let records: io::Result<Vec<Record>> = match fs::read(&path) {
            Ok(bytes) => serde_json::from_slice(&bytes).map_err(io::Error::from),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            Err(error) => Err(error),
        };
        let records = records.unwrap_or_else(|error| {
            tracing::warn!(%error, file = %path.display(), "ignoring unreadable file; services with EnableTagOverride keep the catalog's tags until they are registered again");
            Vec::new()
        });
        let entry = |(namespace, id, tags): Record| (ScopedId { namespace, id }, tags);
        Self { written: records.into_iter().map(entry).collect(), ..Self::default() }
    }

    /// Persists the content returned by [`Self::confirm`]. Performs blocking I/O.
    pub(crate) fn save(data_dir: &Path, text: &str) {
        if let Err(error) = replace_file(&data_dir.join(TAGS_FILE), text.as_bytes()) {
            tracing::warn!(%error, "failed to persist tags; a restart may reset the tags of services with EnableTagOverride");
        }
    }

    /// Records that `row` was added to the registry at `version`. `is_request` is `false` if an
    /// existing definition was only reloaded, at a restart or a configuration reload.
    pub(crate) fn register(&mut self, row: &NodeService, version: u64, is_request: bool) {
        let id = ScopedId::from_service(row);
        if !row.enable_tag_override {
            self.remove(&id);
            return;
        }
        let is_changed = self.written.get(&id).is_some_and(|tags| *tags != row.tags);
        if is_request || is_changed || self.is_pending(&id) {
            self.pending.insert(id, (version, row.tags.clone()));
        } else {
            self.is_dirty |= self.written.insert(id, row.tags.clone()).is_none();
        }
    }

    pub(crate) fn remove(&mut self, id: &ScopedId) {
        self.pending.remove(id);
        self.is_dirty |= self.written.remove(id).is_some();
    }

    /// Returns `true` if the tags of the instance's last registration have not been synced to the
    /// catalog yet.
    pub(crate) fn is_pending(&self, id: &ScopedId) -> bool {
        self.pending.contains_key(id)
    }

    pub(crate) fn pending_ids(&self) -> BTreeSet<ScopedId> {
        self.pending.keys().cloned().collect()
    }

    /// Marks the registrations up to `version` as synced, except those in `rejected`. Returns the
    /// new file content if it has changed.
    pub(crate) fn confirm(
        &mut self,
        version: u64,
        rejected: &BTreeSet<ScopedId>,
        exists: impl Fn(&ScopedId) -> bool,
    ) -> Option<String> {
        for (id, (registered_version, tags)) in std::mem::take(&mut self.pending) {
            if registered_version > version || rejected.contains(&id) {
                self.pending.insert(id, (registered_version, tags));
            } else if self.written.get(&id) != Some(&tags) {
                self.written.insert(id, tags);
                self.is_dirty = true;
            }
        }
        let count = self.written.len();
        self.written.retain(|id, _| exists(id));
        if !std::mem::take(&mut self.is_dirty) && self.written.len() == count {
            return None;
        }
        let records = self.written.iter().map(|(id, tags)| (&id.namespace, &id.id, tags));
        serde_json::to_string(&records.collect::<Vec<_>>()).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registration_stays_pending_until_synced() {
        let row =
            NodeService { enable_tag_override: true, ..NodeService::new("a".into(), "a".into()) };
        let id = ScopedId::in_default_namespace("a");
        let mut overrides = TagOverrides::default();
        overrides.register(&row, 5, true);
        overrides.confirm(4, &BTreeSet::new(), |_| true);
        overrides.confirm(5, &BTreeSet::from([id.clone()]), |_| true);
        assert!(overrides.is_pending(&id));
        assert!(overrides.confirm(5, &BTreeSet::new(), |_| true).is_some());
        assert!(!overrides.is_pending(&id));
        assert_eq!(
            overrides.confirm(6, &BTreeSet::new(), |_| true),
            None,
            "an unchanged state must not be written again"
        );
    }
}
