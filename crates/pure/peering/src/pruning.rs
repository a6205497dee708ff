//! Determines which imported services a new service list can affect.
//!
//! Applying a list removes every service that the list does not retain. The next list can therefore
//! affect only two groups: names that differ between the two lists, and unlisted services that were
//! received in between.

use std::collections::BTreeSet;

use model::QualifiedName;

use crate::{PeerList, identity::qualified_proxy_name};

/// Maximum number of affected names that are tracked individually. Above this limit, the next
/// service list is compared with all imported services.
const MAX_TRACKED_NAMES: usize = 4_096;

/// Tracks the differences between the successive service lists of one stream, using lowercased
/// names. If removing a service fails, the caller must replace this value with a new `Pruning`.
#[derive(Debug, Default)]
pub(crate) struct Pruning {
    list: Option<PeerList>,
    /// Services received since the last list that are neither on that list nor proxies of a listed
    /// service.
    unlisted: BTreeSet<QualifiedName>,
}

impl Pruning {
    pub(crate) const fn list(&self) -> Option<&PeerList> {
        self.list.as_ref()
    }

    /// Records that a service was received.
    pub(crate) fn record_import(&mut self, folded: &QualifiedName) {
        if self.unlisted.len() <= MAX_TRACKED_NAMES
            && self.list().is_some_and(|list| !list.retains(folded))
        {
            self.unlisted.insert(folded.clone());
        }
    }

    /// Replaces the current service list and returns the names that the new list may add or remove,
    /// or `None` if any name may be affected.
    pub(crate) fn advance(&mut self, list: &PeerList) -> Option<BTreeSet<QualifiedName>> {
        let mut names = std::mem::take(&mut self.unlisted);
        let previous = self.list.replace(list.clone())?;
        for name in previous.difference(list) {
            if names.len() > MAX_TRACKED_NAMES {
                break;
            }
            names.extend([name.clone(), qualified_proxy_name(name)]);
        }
        (names.len() <= MAX_TRACKED_NAMES).then_some(names)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numbered_names(count: usize) -> impl Iterator<Item = QualifiedName> {
        (0..count).map(|number| QualifiedName::in_default_namespace(&number.to_string()))
    }

    #[test]
    fn only_first_list_requires_full_comparison() {
        let mut pruning = Pruning::default();
        assert_eq!(pruning.advance(&numbered_names(1_000).collect()), None);
        for name in ["7", "7-sidecar-proxy", "unlisted"] {
            pruning.record_import(&QualifiedName::in_default_namespace(name));
        }
        let shorter = numbered_names(999).collect();
        let expected =
            ["999", "999-sidecar-proxy", "unlisted"].map(QualifiedName::in_default_namespace);
        assert_eq!(pruning.advance(&shorter), Some(expected.into()));
        assert_eq!(pruning.advance(&shorter), Some([].into()));
    }

    #[test]
    fn falls_back_to_full_comparison_above_limit() {
        let (mut pruning, empty) = (Pruning::default(), PeerList::default());
        pruning.advance(&empty);
        numbered_names(2 * MAX_TRACKED_NAMES).for_each(|name| pruning.record_import(&name));
        assert_eq!(pruning.unlisted.len(), MAX_TRACKED_NAMES + 1);
        assert_eq!(pruning.advance(&empty), None);
        assert_eq!(pruning.advance(&numbered_names(MAX_TRACKED_NAMES).collect()), None);
    }
}
