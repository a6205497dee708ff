//! A single difference between a response recorded from Consul and the actual response.

use std::fmt;

use crate::names::NameSet;

/// A difference between the recorded and the actual response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Difference {
    /// The part of the response that differs, such as `status`, `header x-cache`,
    /// `body.Nodes[0].ID`, `exit`, `stdout` or `dns answer`.
    pub(crate) location: String,
    change: Change,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Change {
    Changed(String, String),
    Missing(String),
    Extra(String),
}

impl Difference {
    /// Translates the names in `location` to name set A, because the table of known differences is
    /// written with those names.
    pub(crate) fn translate_to_set_a(mut self, names: NameSet) -> Self {
        self.location = names.translate_back(&self.location);
        self
    }

    /// Creates a difference for a changed value.
    pub(crate) fn changed(location: &str, golden: &str, actual: &str) -> Self {
        Self {
            location: location.to_owned(),
            change: Change::Changed(golden.to_owned(), actual.to_owned()),
        }
    }

    /// Creates a difference for a value that only the recording has.
    pub(crate) fn missing(location: &str, golden: &str) -> Self {
        Self { location: location.to_owned(), change: Change::Missing(golden.to_owned()) }
    }

    /// Creates a difference for a value that only the actual response has.
    pub(crate) fn extra(location: &str, actual: &str) -> Self {
        Self { location: location.to_owned(), change: Change::Extra(actual.to_owned()) }
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let location = &self.location;
        match &self.change {
            Change::Changed(golden, actual) => write!(f, "{location}: {golden} became {actual}"),
            Change::Missing(golden) => write!(f, "{location}: {golden} is missing"),
            Change::Extra(actual) => write!(f, "{location}: {actual} is new"),
        }
    }
}
