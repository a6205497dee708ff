//! The query for the versions of a config entry.

use model::{
    Caller, Indexed, Str, Tenancy,
    acl::Required,
    change::Action,
    config_entry::{
        difference::differences,
        history::{EntryHistory, EntryVersion, SavedVersion},
        permissions::{required_to_delete, required_to_read, required_to_write},
    },
};
use serde::{Deserialize, Serialize};

use super::{KeyListPolicy, LeaderView, Query, is_allowed};
use crate::{Reader, apply::config_history::is_recording, keys::config_key};

/// Query for the current and the saved versions of a config entry.
///
/// It requires the permission to write any entry of this kind and name, which is the same after a
/// deletion. A saved version whose content requires more is hidden from a reader who lacks that.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct ConfigHistoryGet {
    pub tenancy: Tenancy,
    pub kind: Str,
    pub name: Str,
    /// If `true`, the result has only the differences, which suffice for display.
    pub omit_entries: bool,
}

impl ConfigHistoryGet {
    /// Includes the permission to read, because `mesh:write` alone can write a gateway's entry
    /// without reading it.
    fn required(&self) -> Required {
        let Self { tenancy, kind, name, .. } = self;
        Required::All(vec![
            required_to_delete(tenancy, kind, name),
            required_to_read(tenancy, kind, name),
        ])
    }

    /// Runs the query. Returns `None` if the reader lacks the required permissions.
    pub fn select(&self, reader: &Reader<'_>) -> Option<EntryHistory> {
        let key = config_key(&self.tenancy, &self.kind, &self.name);
        let saved = reader.get(&reader.store.config_history, &key).map(|it| &**it);
        let entry = reader.get(&reader.store.config, &key);
        if !allows(reader, &self.required()) {
            return None;
        }
        let is_hidden = |version: &SavedVersion| {
            let required = version.entry.as_ref().map(|it| required_to_write(&self.tenancy, it));
            required.is_some_and(|required| !allows(reader, &required))
        };
        let current = SavedVersion::current(saved, entry.cloned());
        let earlier = saved.iter().flat_map(|saved| &saved.versions);
        let all = earlier.map(|it| (it, is_hidden(it))).chain(current.iter().map(|it| (it, false)));
        let mut versions = Vec::new();
        let mut visible_previous: Option<&SavedVersion> = None;
        for (version, hidden) in all {
            reader.mark_filtered(hidden);
            let action = version.action();
            let is_comparable = visible_previous.is_some() || action == Action::Created;
            let before = visible_previous.and_then(|it| it.entry.as_deref());
            versions.push(EntryVersion {
                version: version.index,
                time: version.time,
                action,
                entry: version.entry.clone().filter(|_| !hidden && !self.omit_entries),
                hidden,
                differences: (is_comparable && !hidden)
                    .then(|| differences(before, version.entry.as_deref())),
            });
            visible_previous = (!hidden).then_some(version);
        }
        versions.reverse();
        let modify_index = entry.map_or(0, |entry| entry.indexes().1);
        Some(EntryHistory { recording: is_recording(reader.store), modify_index, versions })
    }
}

fn allows(reader: &Reader<'_>, required: &Required) -> bool {
    is_allowed(reader, |acl| required.is_met(&Caller::ANONYMOUS, &|it| acl.allows(it)))
}

impl Query for ConfigHistoryGet {
    type Output = EntryHistory;

    fn run(&self, reader: &Reader<'_>, _: &dyn LeaderView) -> EntryHistory {
        self.select(reader).unwrap_or_default()
    }

    fn required_permissions(&self, _: KeyListPolicy) -> Required {
        self.required()
    }

    fn is_filtered(&self) -> bool {
        true
    }

    fn is_cacheable(&self) -> bool {
        false
    }

    fn row_count(output: &EntryHistory) -> usize {
        output.versions.len()
    }
}
