//! Which imported services a new list may remove. After one list only what it keeps is held, so the
//! next one decides just about the names that differ, and about those that came unlisted between.

use std::collections::BTreeSet;

use model::QualifiedName;

use crate::{PeerList, identity::proxy_of};

/// Most names that are followed one by one. Beyond it the next list is compared with everything.
const MAX_NAMES: usize = 4_096;

/// Follows the lists of one stream, for somebody who holds services by their
/// [folded](QualifiedName::folded) names. After a removal has failed, a new `Pruning` is needed.
#[derive(Debug, Default)]
pub(crate) struct Pruning {
    list: Option<PeerList>,
    /// Services that came since and that the list does not keep.
    unlisted: BTreeSet<QualifiedName>,
}

impl Pruning {
    /// The last list.
    pub(crate) const fn list(&self) -> Option<&PeerList> {
        self.list.as_ref()
    }

    /// A service has come.
    pub(crate) fn hold(&mut self, folded: &QualifiedName) {
        if self.unlisted.len() <= MAX_NAMES && self.list().is_some_and(|list| !list.keeps(folded)) {
            self.unlisted.insert(folded.clone());
        }
    }

    /// Takes the next list. Returns the names that it may add or remove; `None` if that may be any.
    pub(crate) fn advance(&mut self, list: &PeerList) -> Option<BTreeSet<QualifiedName>> {
        let mut names = std::mem::take(&mut self.unlisted);
        let before = self.list.replace(list.clone())?;
        for name in before.difference(list) {
            if names.len() > MAX_NAMES {
                break;
            }
            names.extend([name.clone(), proxy_of(name)]);
        }
        (names.len() <= MAX_NAMES).then_some(names)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numbered(count: usize) -> impl Iterator<Item = QualifiedName> {
        (0..count).map(|number| QualifiedName::plain(&number.to_string()))
    }

    #[test]
    fn only_the_first_list_is_about_everything() {
        let mut pruning = Pruning::default();
        assert_eq!(pruning.advance(&numbered(1_000).collect()), None);
        for name in ["7", "7-sidecar-proxy", "unlisted"] {
            pruning.hold(&QualifiedName::plain(name));
        }
        let shorter = numbered(999).collect();
        let expected = ["999", "999-sidecar-proxy", "unlisted"].map(QualifiedName::plain);
        assert_eq!(pruning.advance(&shorter), Some(expected.into()));
        assert_eq!(pruning.advance(&shorter), Some([].into()));
    }

    #[test]
    fn instead_of_very_many_names_everything_is_looked_at() {
        let (mut pruning, empty) = (Pruning::default(), PeerList::default());
        pruning.advance(&empty);
        numbered(2 * MAX_NAMES).for_each(|name| pruning.hold(&name));
        assert_eq!(pruning.unlisted.len(), MAX_NAMES + 1);
        assert_eq!(pruning.advance(&empty), None);
        assert_eq!(pruning.advance(&numbered(MAX_NAMES).collect()), None);
    }
}
