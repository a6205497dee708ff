//! The exact and prefix rules of one resource type, and their matching.

use std::{collections::BTreeMap, ops::Bound};

use super::{Access, Level};
use crate::{Str, name::unicode_key};

/// Exact-match and prefix rules for one resource type.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct LabelRules {
    exact: BTreeMap<Str, Level>,
    prefix: BTreeMap<Str, Level>,
}

impl LabelRules {
    /// Adds a rule. On a duplicate label, the level with higher precedence wins.
    pub(super) fn add(&mut self, is_prefix: bool, label: &Str, level: Level) {
        let rules = if is_prefix { &mut self.prefix } else { &mut self.exact };
        rules.entry(label.clone()).and_modify(|old| *old = level.max(*old)).or_insert(level);
    }

    /// Adds a rule. On a duplicate label, the more restrictive level wins.
    pub(super) fn add_restrictive(&mut self, is_prefix: bool, label: &Str, level: Level) {
        let rules = if is_prefix { &mut self.prefix } else { &mut self.exact };
        rules
            .entry(label.clone())
            .and_modify(|old| *old = level.most_restrictive(*old))
            .or_insert(level);
    }

    /// Adds a rule unless the label already has one.
    pub(super) fn add_if_absent(&mut self, is_prefix: bool, label: &Str, level: Level) {
        let rules = if is_prefix { &mut self.prefix } else { &mut self.exact };
        rules.entry(label.clone()).or_insert(level);
    }

    /// Adds all rules of another rule set.
    pub(super) fn add_all(&mut self, other: &Self) {
        other.rules().for_each(|(is_prefix, label, level)| self.add(is_prefix, label, level));
    }

    /// Returns the level of the rule with exactly this label.
    pub(super) fn get(&self, is_prefix: bool, label: &str) -> Option<Level> {
        let rules = if is_prefix { &self.prefix } else { &self.exact };
        rules.get(label).copied()
    }

    /// Iterates over the rules as `(is_prefix, label, level)`.
    pub(super) fn rules(&self) -> impl Iterator<Item = (bool, &Str, Level)> {
        let exact = self.exact.iter().map(|(label, level)| (false, label, *level));
        exact.chain(self.prefix.iter().map(|(label, level)| (true, label, *level)))
    }

    /// Returns the rules with lowercased labels. On collisions, the more restrictive level wins.
    pub(super) fn lowercased(&self) -> Self {
        let mut lowercased = Self::default();
        for (is_prefix, label, level) in self.rules() {
            let lower = unicode_key(label);
            // Reuse the label's allocation if the label is already lowercase.
            let lower = if *lower == **label { label.clone() } else { lower.into() };
            lowercased.add_restrictive(is_prefix, &lower, level);
        }
        lowercased
    }

    /// Returns the access level for `name`. An exact rule takes precedence over prefix rules, and a
    /// longer prefix over a shorter one, regardless of their levels.
    pub(super) fn level_for(&self, name: &str) -> Option<Level> {
        self.exact.get(name).copied().or_else(|| self.longest_prefix_level(name))
    }

    /// Returns the level of the longest prefix match.
    fn longest_prefix_level(&self, name: &str) -> Option<Level> {
        let mut upper_bound = name;
        loop {
            let range = (Bound::Unbounded, Bound::Included(upper_bound));
            let (label, level) = self.prefix.range::<str, _>(range).next_back()?;
            if name.starts_with(&**label) {
                return Some(*level);
            }
            // `label` is not a prefix of `name`. Any matching label must be a prefix of their
            // common prefix, so continue the search from there.
            let common = name.bytes().zip(label.bytes()).take_while(|(a, b)| a == b).count();
            let common = (0..=common).rev().find(|end| name.is_char_boundary(*end))?;
            upper_bound = name.get(..common)?;
        }
    }

    fn levels(&self) -> impl Iterator<Item = Level> {
        self.exact.values().chain(self.prefix.values()).copied()
    }

    /// Decides whether `access` is granted on at least one name.
    pub(super) fn decide_any(&self, access: Access) -> Option<bool> {
        if self.levels().any(|level| level.grants(access)) {
            Some(true)
        } else {
            self.prefix.get("").map(|_| false)
        }
    }

    /// Decides whether `access` is granted on every possible name.
    pub(super) fn decide_every(&self, access: Access) -> Option<bool> {
        if self.levels().all(|level| level.grants(access)) {
            self.prefix.get("").map(|_| true)
        } else {
            Some(false)
        }
    }

    /// Decides whether `access` is granted on all names under `prefix`. Access is denied if any
    /// rule under the prefix denies it.
    pub(super) fn decide_prefix(&self, prefix: &str, access: Access) -> Option<bool> {
        let longest_prefix_level =
            self.longest_prefix_level(prefix).map(|level| level.grants(access));
        let denies = |rules: &BTreeMap<Str, Level>| {
            rules
                .range::<str, _>((Bound::Included(prefix), Bound::Unbounded))
                .take_while(|(label, _)| label.starts_with(prefix))
                .any(|(_, level)| !level.grants(access))
        };
        if denies(&self.exact) || denies(&self.prefix) { Some(false) } else { longest_prefix_level }
    }
}
