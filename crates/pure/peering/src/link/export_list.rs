//! The names that we export to one peer. Only those that may have changed are read from the store
//! again; the others cost just their bytes in the list, which the protocol wants whole.

use std::collections::{BTreeMap, BTreeSet};

use imbl::OrdSet;
use model::{Str, catalog::SIDECAR_SUFFIX};
use wire::fields::put_field;

use crate::{ExportSource, resource::ENTRIES};

/// Most names that wait to be read again. Beyond it they are forgotten, and all are read.
const MAX_STALE: usize = 4_096;

/// The names as they were last read. Nothing is sent for others.
#[derive(Debug, Default)]
pub(super) struct ExportList {
    names: OrdSet<Str>,
    /// The same by their lower-case form, which changes are told in.
    by_fold: BTreeMap<Str, Str>,
    /// Names to read again, in lower case.
    stale: BTreeSet<Str>,
    all_are_stale: bool,
}

/// What a reading found of the names that it looked at.
#[derive(Debug)]
pub(super) struct Reading {
    /// Names that are on the list, new or not; sorted.
    pub(super) listed: Vec<Str>,
    /// Names that have left it, if only for another spelling.
    pub(super) gone: Vec<Str>,
    /// The list is not what it was.
    pub(super) has_changed: bool,
}

impl ExportList {
    pub(super) const fn names(&self) -> &OrdSet<Str> {
        &self.names
    }

    /// How a name in lower case is spelled on the list.
    pub(super) fn spelling(&self, folded: &str) -> Option<&Str> {
        self.by_fold.get(folded)
    }

    pub(super) fn is_stale(&self) -> bool {
        self.all_are_stale || !self.stale.is_empty()
    }

    /// These names, in lower case, may have changed.
    pub(super) fn invalidate(&mut self, names: BTreeSet<Str>) {
        self.stale.extend(names);
        if self.all_are_stale || self.stale.len() > MAX_STALE {
            self.invalidate_all();
        }
    }

    pub(super) fn invalidate_all(&mut self) {
        self.stale.clear();
        self.all_are_stale = true;
    }

    /// Reads the names again that may have changed.
    pub(super) fn read(&mut self, source: &dyn ExportSource) -> Reading {
        let stale = std::mem::take(&mut self.stale);
        let (before, found) = if std::mem::take(&mut self.all_are_stale) {
            (std::mem::take(&mut self.by_fold), source.services())
        } else {
            let before = stale.iter().filter_map(|name| self.by_fold.remove_entry(name));
            (before.collect(), source.services_among(&stale))
        };
        let now = by_fold(found);
        let sorted = |names: &BTreeMap<Str, Str>| names.values().cloned().collect::<BTreeSet<_>>();
        let (old, new) = (sorted(&before), sorted(&now));
        let gone: Vec<Str> = old.difference(&new).cloned().collect();
        for name in &gone {
            self.names.remove(name);
        }
        self.names.extend(new.difference(&old).cloned());
        self.by_fold.extend(now);
        Reading { has_changed: old != new, listed: new.into_iter().collect(), gone }
    }

    /// The encoded ExportedServiceList.
    pub(super) fn payload(&self) -> Vec<u8> {
        let mut payload = Vec::new();
        self.names.iter().for_each(|name| put_field(&mut payload, ENTRIES, name.as_bytes()));
        payload
    }
}

/// Each service once, by its name in lower case: stores know no case, so two spellings are one
/// service to the peer, and withdrawing the one would take the other along. Names of synthetic
/// proxies are left out: as services they have no instances to send, and would empty the proxies
/// that the peer has under these names.
fn by_fold(names: Vec<Str>) -> BTreeMap<Str, Str> {
    let mut by_fold = BTreeMap::new();
    for name in names {
        let folded = name.to_lowercase();
        if !folded.ends_with(SIDECAR_SUFFIX) {
            let folded = if *folded == *name { name.clone() } else { folded.into() };
            by_fold.entry(folded).or_insert(name);
        }
    }
    by_fold
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_do_not_pile_up_while_nothing_can_be_sent() {
        let mut list = ExportList::default();
        for number in 0..3 * MAX_STALE {
            list.invalidate([number.to_string().into()].into());
            assert!(list.is_stale() && list.stale.len() <= MAX_STALE);
        }
        assert!(list.all_are_stale);
    }
}
