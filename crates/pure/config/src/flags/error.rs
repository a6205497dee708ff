//! Command-line errors, with the same messages as in Consul.

use std::num::{IntErrorKind, ParseIntError};

use syntax::flags::FlagError;
use syntax::strconv::quote;

/// An error in the arguments of `consul agent`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ArgsError {
    #[error(transparent)]
    Flag(#[from] FlagError),
    /// `-config-format` is neither `hcl` nor `json`.
    #[error("config: -config-format must be either 'hcl' or 'json'")]
    ConfigFormat,
    /// Unexpected positional arguments.
    #[error("Unexpected extra arguments: [{}]", .0.join(" "))]
    ExtraArguments(Vec<String>),
}

impl ArgsError {
    /// Returns the startup error message that the agent prints after `==> `.
    pub fn startup_line(&self) -> String {
        match self {
            Self::Flag(error) => format!("error parsing flags: {error}"),
            Self::ConfigFormat | Self::ExtraArguments(_) => self.to_string(),
        }
    }
}

/// Builds the error for an integer flag whose value is malformed or out of range.
pub(super) fn invalid_integer_error(flag: &str, raw: &str, error: &ParseIntError) -> FlagError {
    let cause = match error.kind() {
        IntErrorKind::PosOverflow | IntErrorKind::NegOverflow => "value out of range",
        _ => "invalid syntax",
    };
    let reason = strconv_error("Atoi", raw, cause);
    FlagError::Value { name: flag.to_owned(), value: raw.to_owned(), reason }
}

/// Formats a parse error like Go's `strconv` package.
pub(super) fn strconv_error(function: &str, raw: &str, cause: &str) -> String {
    format!("strconv.{function}: parsing {}: {cause}", quote(raw))
}
