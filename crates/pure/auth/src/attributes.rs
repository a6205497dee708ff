//! Identity attributes, used by binding rule selectors and name interpolation.

use std::collections::BTreeMap;

use serde_json::Value;
use syntax::filter::{Field, Filter, FilterError};

/// Attributes of an authenticated caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attributes {
    /// The document that selectors are evaluated against.
    pub(super) selector_document: Value,
    /// Schema of the fields that selectors may reference.
    pub(super) fields: &'static [Field],
    /// Scalar attributes, keyed by their `${…}` variable name.
    pub(super) values: BTreeMap<String, String>,
}

impl Attributes {
    pub(super) fn empty() -> Self {
        Self { selector_document: Value::Null, fields: &[], values: BTreeMap::new() }
    }

    /// Returns `true` if `selector` matches. An unparsable selector, such as one stored by a later
    /// release, never matches.
    pub(super) fn matches_selector(&self, selector: &str) -> bool {
        Filter::new(selector, self.fields)
            .is_ok_and(|filter| filter.with_strict_missing_keys().matches(&self.selector_document))
    }

    /// Validates a selector before it is stored.
    pub(super) fn check_selector(&self, selector: &str) -> Result<(), FilterError> {
        Filter::new(selector, self.fields).map(drop)
    }

    /// Replaces the value of every `${…}` variable with the placeholder `fake`, so that templates
    /// can be validated without a real login.
    pub(super) fn with_placeholder_values(mut self) -> Self {
        self.values.values_mut().for_each(|value| "fake".clone_into(value));
        self
    }
}
