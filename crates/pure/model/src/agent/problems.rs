//! Multiple errors formatted as one message, in the list format that Consul uses.

use syntax::multierror::format_errors;

/// A non-empty list of errors. Displays as `N errors occurred:`, followed by one line per error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", format_errors(.0))]
pub struct MultiError(Vec<String>);

impl MultiError {
    /// Returns an error containing all `problems`, or `Ok` if there are none.
    pub(super) fn check(problems: Vec<String>) -> Result<(), Self> {
        if problems.is_empty() { Ok(()) } else { Err(Self(problems)) }
    }

    /// Returns the messages in the order they were found.
    pub fn messages(&self) -> &[String] {
        &self.0
    }
}
