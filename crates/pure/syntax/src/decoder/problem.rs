//! Decoding errors. String values may be secrets, so the messages never quote them, except for
//! invalid durations.

use std::{borrow::Cow, str::FromStr};

use serde_json::Value;

use crate::{duration::DurationError, multierror::format_errors, sanitize::escaped};

/// A decoding error for one key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    /// An unknown key.
    #[error("invalid config key \"{}\"{}", escaped(.path), format_suggestion(.suggestion))]
    UnknownKey {
        /// Path of the key, as the user spelled it.
        path: String,
        /// A known key with a similar spelling.
        suggestion: Option<&'static str>,
    },
    /// A type mismatch.
    #[error("{}expected {expected}, got {got}", format_path_prefix(.path))]
    TypeMismatch {
        /// Path such as `Services[0].Name`. Empty for the root.
        path: String,
        expected: &'static str,
        got: Cow<'static, str>,
    },
    /// An invalid duration string.
    #[error("\"{}\": {cause}", escaped(.path))]
    Duration {
        path: String,
        /// The parse error. Its message matches Go's, because clients depend on the wording.
        cause: DurationError,
    },
    /// A field is set under two spellings with different values.
    #[error(
        "\"{}\" and \"{}\" are the same setting, and are set to different values",
        escaped(.first),
        escaped(.second)
    )]
    Conflict { first: String, second: String },
    /// The input sets a field that newer Consul releases define but Proconsul does not support.
    #[error("\"{}\" is not supported; remove it", escaped(.path))]
    Unsupported { path: String },
}

/// Formats `path` as a quoted prefix for an error message. Returns an empty string for the root.
fn format_path_prefix(path: &str) -> String {
    if path.is_empty() { String::new() } else { format!("\"{}\" ", escaped(path)) }
}

/// Formats a "did you mean" suffix.
fn format_suggestion(suggestion: &Option<&str>) -> String {
    suggestion.map_or_else(String::new, |suggestion| format!("; did you mean {suggestion}?"))
}

impl Problem {
    /// Creates a type mismatch error for the value at `path`.
    pub fn type_mismatch(path: &str, expected: &'static str, value: &Value) -> Self {
        let got = match value {
            Value::Null => "null",
            Value::Bool(_) => "a boolean",
            Value::Number(_) => "a number",
            Value::String(_) => "a string",
            Value::Array(_) => "a list",
            Value::Object(_) => "an object",
        };
        Self::TypeMismatch { path: path.to_owned(), expected, got: got.into() }
    }

    /// Creates a type mismatch error for a value that is not a valid `N`. A numeric value is
    /// included in the message, since it cannot be a secret.
    pub(crate) fn invalid_number<N: FromStr>(path: &str, value: &Value) -> Self {
        match (Self::type_mismatch(path, describe_number::<N>(), value), value) {
            (Self::TypeMismatch { path, expected, .. }, Value::Number(number)) => {
                Self::TypeMismatch { path, expected, got: number.to_string().into() }
            }
            (problem, _) => problem,
        }
    }
}

/// Describes the range of numbers that `N` accepts, for an error message. The range is found by
/// parsing sample values, because `N` may be a newtype.
fn describe_number<N: FromStr>() -> &'static str {
    let accepts = |text: &str| text.parse::<N>().is_ok();
    match () {
        () if accepts("0.5") => "a number",
        () if accepts("4294967296") => "a whole number",
        () if accepts("-1") => "a whole number from -2147483648 to 2147483647",
        () if accepts("65536") => "a number from 0 to 4294967295",
        () => "a number from 0 to 65535",
    }
}

/// Multiple decoding errors, displayed in Consul's list format.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", format_errors(.0))]
pub struct Problems(pub Vec<Problem>);
