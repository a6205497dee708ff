//! Cached list of the service names exported to one peer. The protocol always sends the whole list,
//! but only the names that may have changed are read from the store again.

use std::collections::{BTreeMap, BTreeSet};

use imbl::OrdSet;
use model::{ServiceName, Str, catalog::SIDECAR_SUFFIX};
use wire::fields::put_field;

use crate::{ExportSource, resource::ENTRIES_FIELD};

/// Maximum number of stale names that are tracked individually. Above this limit, the whole list is
/// read from the store again.
const MAX_STALE_NAMES: usize = 4_096;

/// The exported service names, as last read from the store. Payloads are sent only for services on
/// this list.
#[derive(Debug, Default)]
pub(super) struct ExportList {
    names: OrdSet<Str>,
    /// Index of `names` by lowercase name, which is the form used in change notifications.
    by_lowercase: BTreeMap<Str, Str>,
    /// Lowercase names of the services whose export status must be read again.
    stale: BTreeSet<Str>,
    all_stale: bool,
}

/// Result of re-reading the stale names.
#[derive(Debug)]
pub(super) struct ListRefresh {
    /// The refreshed names that are currently exported, in sorted order. Includes names that were
    /// already on the list.
    pub(super) listed: Vec<Str>,
    /// Names removed from the list, including those replaced by a different spelling.
    pub(super) removed: Vec<Str>,
    /// `true` if the list changed.
    pub(super) has_changed: bool,
}

impl ExportList {
    pub(super) const fn names(&self) -> &OrdSet<Str> {
        &self.names
    }

    /// Returns the name as it is spelled on the list, given its lowercase form.
    pub(super) fn listed_spelling(&self, folded: &str) -> Option<&Str> {
        self.by_lowercase.get(folded)
    }

    pub(super) fn is_stale(&self) -> bool {
        self.all_stale || !self.stale.is_empty()
    }

    /// Marks the given lowercase service names as stale, so that the next refresh re-reads them.
    pub(super) fn invalidate(&mut self, names: BTreeSet<Str>) {
        self.stale.extend(names);
        if self.all_stale || self.stale.len() > MAX_STALE_NAMES {
            self.invalidate_all();
        }
    }

    pub(super) fn invalidate_all(&mut self) {
        self.stale.clear();
        self.all_stale = true;
    }

    /// Re-reads the stale names from `source`.
    pub(super) fn refresh(&mut self, source: &dyn ExportSource) -> ListRefresh {
        let stale = std::mem::take(&mut self.stale);
        let (previous, found) = if std::mem::take(&mut self.all_stale) {
            (std::mem::take(&mut self.by_lowercase), source.services())
        } else {
            let previous = stale.iter().filter_map(|name| self.by_lowercase.remove_entry(name));
            (previous.collect(), source.services_among(&stale))
        };
        let current = by_lowercase(found);
        let sorted = |names: &BTreeMap<Str, Str>| names.values().cloned().collect::<BTreeSet<_>>();
        let (old, new) = (sorted(&previous), sorted(&current));
        let removed: Vec<Str> = old.difference(&new).cloned().collect();
        for name in &removed {
            self.names.remove(name);
        }
        self.names.extend(new.difference(&old).cloned());
        self.by_lowercase.extend(current);
        ListRefresh { has_changed: old != new, listed: new.into_iter().collect(), removed }
    }

    /// Returns the encoded ExportedServiceList.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut payload = Vec::new();
        self.names.iter().for_each(|name| put_field(&mut payload, ENTRIES_FIELD, name.as_bytes()));
        payload
    }
}

/// Indexes exported names by their lowercase form, dropping duplicates and proxy names.
///
/// Catalogs are case-insensitive, so the peer treats two spellings as one service, and withdrawing
/// one spelling would remove both. Names ending in `-sidecar-proxy` are dropped because exporting
/// such a name as a service would overwrite the peer's synthetic proxy with an empty instance list.
fn by_lowercase(names: Vec<Str>) -> BTreeMap<Str, Str> {
    let mut by_lowercase = BTreeMap::new();
    for name in names {
        let folded = ServiceName::of(&name).key();
        if !folded.ends_with(SIDECAR_SUFFIX) {
            let folded = if *folded == *name { name.clone() } else { folded.into() };
            by_lowercase.entry(folded).or_insert(name);
        }
    }
    by_lowercase
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stale_set_is_bounded() {
        let mut list = ExportList::default();
        for number in 0..3 * MAX_STALE_NAMES {
            list.invalidate([number.to_string().into()].into());
            assert!(list.is_stale() && list.stale.len() <= MAX_STALE_NAMES);
        }
        assert!(list.all_stale);
    }
}
