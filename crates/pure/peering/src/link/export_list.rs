//! Cached list of the service names exported to one peer. The protocol always sends the whole list,
//! but only the names that may have changed are read from the store again.

use std::collections::{BTreeMap, BTreeSet};

use imbl::OrdSet;
use model::{ServiceName, Str, catalog::SIDECAR_SUFFIX};
use wire::fields::put_field;

use crate::import::MAX_NAME_LEN;
use crate::truncate::truncate_untrusted;
use crate::{ExportSource, Listing, resource::ENTRIES_FIELD};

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
    /// Lowercase names of the exports that are left out, because the peer could not use them.
    omitted: BTreeSet<Str>,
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

    /// Describes the exports that are left out of the list.
    pub(super) fn problem(&self) -> Option<String> {
        let first = truncate_untrusted(self.omitted.first()?);
        Some(format!(
            "{} of the exported services cannot be sent, because a name is longer than \
             {MAX_NAME_LEN} bytes or has slashes that would read as a namespace; rename or \
             unexport them, starting with {first:?}",
            self.omitted.len()
        ))
    }

    /// Re-reads the stale names from `source`. `limits_names` is `true` for a Proconsul peer, which
    /// imports no long name, and up to release 0.6 rejects the whole list for one.
    pub(super) fn refresh(&mut self, source: &dyn ExportSource, limits_names: bool) -> ListRefresh {
        let stale = std::mem::take(&mut self.stale);
        let (previous, Listing { mut names, ambiguous }) = if std::mem::take(&mut self.all_stale) {
            self.omitted.clear();
            (std::mem::take(&mut self.by_lowercase), source.listing(None))
        } else {
            for name in &stale {
                self.omitted.remove(name);
            }
            let previous = stale.iter().filter_map(|name| self.by_lowercase.remove_entry(name));
            (previous.collect(), source.listing(Some(&stale)))
        };
        let too_long = names.extract_if(.., |name| limits_names && name.len() > MAX_NAME_LEN);
        let omitted = too_long.chain(ambiguous);
        self.omitted.extend(omitted.map(|name| Str::from(ServiceName::of(&name).folded())));
        let current = by_lowercase(names);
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
