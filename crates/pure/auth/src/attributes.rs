//! What an auth method knows about a caller, for selectors and for names that are made of it.

use std::collections::BTreeMap;

use serde_json::Value;
use syntax::filter::{Field, Filter, FilterError};

/// Facts about a caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attributes {
    /// The facts as selectors see them.
    pub(super) selectable: Value,
    /// Which facts selectors may name.
    pub(super) fields: &'static [Field],
    /// The single facts by their names in `${…}`.
    pub(super) values: BTreeMap<String, String>,
}

impl Attributes {
    /// No facts at all.
    pub(super) fn none() -> Self {
        Self { selectable: Value::Null, fields: &[], values: BTreeMap::new() }
    }

    /// Whether a selector describes the caller. One that cannot be read, as a later release may
    /// have stored it, describes nobody.
    pub(super) fn match_selector(&self, selector: &str) -> bool {
        Filter::new(selector, self.fields)
            .is_ok_and(|filter| filter.requiring_matched_keys().matches(&self.selectable))
    }

    /// Checks a selector before it is stored.
    ///
    /// # Errors
    /// What cannot be read in it.
    pub(super) fn check_selector(&self, selector: &str) -> Result<(), FilterError> {
        Filter::new(selector, self.fields).map(drop)
    }

    /// The same facts with `fake` in place of each value.
    pub(super) fn faked(mut self) -> Self {
        self.values.values_mut().for_each(|value| "fake".clone_into(value));
        self
    }
}
