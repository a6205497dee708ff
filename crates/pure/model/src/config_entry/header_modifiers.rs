//! Header modifications that a proxy applies to requests or responses.

use std::collections::BTreeMap;

use super::settings::settings;
use crate::{Str, shape::is_zero};

settings! {
    /// Headers to add, set or remove.
    pub struct HeaderModifiers {
        /// Headers to append, keeping existing values.
        add: BTreeMap<Str, Str> as "Add" unless "is_zero",
        /// Headers to set, replacing existing values.
        set: BTreeMap<Str, Str> as "Set" unless "is_zero",
        /// Names of headers to remove.
        remove: Vec<Str> as "Remove" unless "is_zero",
    }
}

impl HeaderModifiers {
    /// Returns the total number of modifications.
    pub(crate) fn count(&self) -> usize {
        self.add.len() + self.set.len() + self.remove.len()
    }

    /// Merges two sets of header modifications. If both modify the same header, the value in
    /// `later` wins.
    pub fn merged(first: Option<&Self>, later: Option<&Self>) -> Option<Self> {
        let is_non_empty = |changes: &&Self| **changes != Self::default();
        let first = first.filter(is_non_empty);
        let later = later.filter(is_non_empty);
        let (Some(first), Some(later)) = (first, later) else { return first.or(later).cloned() };
        let mut merged = first.clone();
        let pairs = |pairs: &BTreeMap<Str, Str>| pairs.clone().into_iter();
        merged.add.extend(pairs(&later.add));
        merged.set.extend(pairs(&later.set));
        let additional = later.remove.iter().filter(|name| !first.remove.contains(name));
        merged.remove.extend(additional.cloned());
        Some(merged)
    }
}
