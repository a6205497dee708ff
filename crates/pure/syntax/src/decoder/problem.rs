//! What is wrong with one key of an input. No value is repeated but durations: it may be a token.

use std::{borrow::Cow, str::FromStr};

use serde_json::Value;

use crate::{duration::DurationError, multierror::format_errors, sanitize::escaped};

/// What is wrong with one key of an input.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    /// A key that means nothing here.
    #[error("invalid config key \"{}\"{}", escaped(.path), proposed(.meant))]
    Unknown {
        /// Where it stands, as the user spelled it.
        path: String,
        /// The official name of a key that is spelled nearly so.
        meant: Option<&'static str>,
    },
    /// A value of the wrong kind.
    #[error("{}expected {expected}, got {got}", named(.path))]
    Kind {
        /// Where it stands, such as `Services[0].Name`; empty for the whole.
        path: String,
        /// What would be right.
        expected: &'static str,
        /// What stands there.
        got: Cow<'static, str>,
    },
    /// A text that is no duration.
    #[error("\"{}\": {cause}", escaped(.path))]
    Duration {
        /// Where it stands.
        path: String,
        /// In Go's words, which clients match.
        cause: DurationError,
    },
    /// The same field in two spellings with different values.
    #[error(
        "\"{}\" and \"{}\" are the same setting, and are set to different values",
        escaped(.first),
        escaped(.second)
    )]
    Twice {
        /// One spelling.
        first: String,
        /// The other.
        second: String,
    },
    /// A field of a newer Consul release is set.
    #[error("\"{}\" is not supported; remove it", escaped(.path))]
    Unsupported {
        /// The field's path.
        path: String,
    },
}

/// A path before what is said of it.
fn named(path: &str) -> String {
    if path.is_empty() { String::new() } else { format!("\"{}\" ", escaped(path)) }
}

/// What may have been meant, behind what is wrong.
fn proposed(meant: &Option<&str>) -> String {
    meant.map_or_else(String::new, |meant| format!("; did you mean {meant}?"))
}

impl Problem {
    /// The value at `path` is not `expected`.
    pub fn kind(path: &str, expected: &'static str, value: &Value) -> Self {
        let got = match value {
            Value::Null => "null",
            Value::Bool(_) => "a boolean",
            Value::Number(_) => "a number",
            Value::String(_) => "a string",
            Value::Array(_) => "a list",
            Value::Object(_) => "an object",
        };
        Self::Kind { path: path.to_owned(), expected, got: got.into() }
    }

    /// The value at `path` is no `N`. A number is shown: it can be no secret.
    pub(crate) fn number<N: FromStr>(path: &str, value: &Value) -> Self {
        match (Self::kind(path, kind_of_number::<N>(), value), value) {
            (Self::Kind { path, expected, .. }, Value::Number(number)) => {
                Self::Kind { path, expected, got: number.to_string().into() }
            }
            (problem, _) => problem,
        }
    }
}

/// What `N` takes, in words. The type is asked, since it may be a wrapper of a number.
fn kind_of_number<N: FromStr>() -> &'static str {
    let takes = |text: &str| text.parse::<N>().is_ok();
    match () {
        () if takes("0.5") => "a number",
        () if takes("4294967296") => "a whole number",
        () if takes("-1") => "a whole number from -2147483648 to 2147483647",
        () if takes("65536") => "a number from 0 to 4294967295",
        () => "a number from 0 to 65535",
    }
}

/// Several problems of one input, as the official build prints them.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", format_errors(.0))]
pub struct Problems(pub Vec<Problem>);
