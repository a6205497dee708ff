//! Command-line errors, worded as in Go's `flag` package.

use crate::{spelling::closest, strconv::quote};

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FlagError {
    /// The command has no such flag.
    #[error("flag provided but not defined: -{name}{}", suggestion_suffix(.suggestion))]
    Undefined {
        name: String,
        /// Name of a known flag with a similar spelling.
        suggestion: Option<String>,
    },
    /// The flag requires a value but is the last argument.
    #[error("flag needs an argument: -{0}")]
    MissingArgument(String),
    /// A malformed flag such as `---x` or `-=x`.
    #[error("bad flag syntax: {0}")]
    Syntax(String),
    /// A boolean flag with an invalid value.
    #[error("invalid boolean value {} for -{name}: {reason}", quote(.value))]
    InvalidBool { name: String, value: String, reason: String },
    /// A non-boolean flag with an invalid value.
    #[error("invalid value {} for flag -{name}: {reason}", quote(.value))]
    Value {
        name: String,
        value: String,
        /// Cause of the failure, such as `parse error` or `value out of range`.
        reason: String,
    },
}

impl FlagError {
    /// Creates an unknown-flag error, suggesting the closest name in `known`.
    pub fn undefined<'a>(name: &str, known: impl IntoIterator<Item = &'a str>) -> Self {
        let suggestion = closest(name, known).map(str::to_owned);
        Self::Undefined { name: name.to_owned(), suggestion }
    }
}

fn suggestion_suffix(suggestion: &Option<String>) -> String {
    suggestion
        .as_ref()
        .map_or_else(String::new, |suggestion| format!("; did you mean -{suggestion}?"))
}
