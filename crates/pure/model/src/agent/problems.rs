//! Several problems in one text, in the list form that clients of the official build know.

use syntax::multierror::format_errors;

/// Problems found together. Prints `N errors occurred:` and one line each; never empty.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", format_errors(.0))]
pub struct Several(Vec<String>);

impl Several {
    /// `Err` when there are problems.
    ///
    /// # Errors
    /// All of them.
    pub(super) fn unless_empty(problems: Vec<String>) -> Result<(), Self> {
        if problems.is_empty() { Ok(()) } else { Err(Self(problems)) }
    }

    /// The problems, in the order they were found.
    pub fn texts(&self) -> &[String] {
        &self.0
    }
}
