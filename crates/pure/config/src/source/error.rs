//! Errors in a configuration source.

use std::fmt;

use syntax::{
    hcl::{HclError, Position},
    multierror::format_errors,
};

/// An error in a configuration source. Displays as `failed to parse server.hcl: …`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("failed to parse {source_name}: {problem}")]
pub struct SourceError {
    /// File name. `-hcl` fragments are named `flags-0.hcl`, `flags-1.hcl` and so on.
    pub source_name: String,
    pub problem: SourceProblem,
}

/// The cause of a [`SourceError`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SourceProblem {
    /// Invalid HCL or JSON.
    #[error("{0}")]
    Syntax(HclError),
    /// All keys that are unknown or have a value of the wrong type.
    #[error("{}", format_errors(.0))]
    Keys(Vec<KeyProblem>),
}

/// An error in a single key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyProblem {
    Unknown {
        /// Dotted path of the key.
        path: String,
        /// Source position, if known.
        position: Option<Position>,
        /// The most similar valid key, if one is within an edit distance of two.
        suggestion: Option<String>,
    },
    /// The value has the wrong type for the key.
    WrongType {
        /// Dotted path of the key.
        path: String,
        /// Expected type, with its indefinite article ("a string").
        expected: &'static str,
        /// Actual type, with its indefinite article ("a number").
        found: &'static str,
        /// Source position, if known.
        position: Option<Position>,
    },
}

/// Prints Consul's message, then the position and suggestion in parentheses. Quoted keys may
/// contain any character, so they are escaped to keep each error on one line.
impl fmt::Display for KeyProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (position, suggestion) = match self {
            Self::Unknown { path, position, suggestion } => {
                write!(f, "invalid config key {}", path.escape_debug())?;
                (position, suggestion.as_deref())
            }
            Self::WrongType { path, expected, found, position } => {
                write!(f, "{} must be {expected}, not {found}", path.escape_debug())?;
                (position, None)
            }
        };
        match (position, suggestion) {
            (Some(position), Some(suggestion)) => {
                write!(f, " ({position}; did you mean {suggestion}?)")
            }
            (Some(position), None) => write!(f, " ({position})"),
            (None, Some(suggestion)) => write!(f, " (did you mean {suggestion}?)"),
            (None, None) => Ok(()),
        }
    }
}
