//! A single configured or default value, and its origin.

use std::fmt;
use std::sync::Arc;

use serde_json::Value;
use syntax::hcl::Position;

use crate::discovery;
use crate::key::Key;

/// The value of one key.
#[derive(Clone)]
pub struct Setting {
    pub key: &'static Key,
    /// Dotted path of the setting. It equals `key.path` unless that path ends in the wildcard `*`.
    pub path: String,
    /// The value, normalized to `key.kind`; never null.
    pub value: Value,
    pub origin: Origin,
}

impl Setting {
    /// Returns the value without the cloud credentials that a list of join addresses may hold.
    pub(crate) fn redacted_value(&self) -> Value {
        let redact = |item: &Value| match item.as_str() {
            Some(text) => discovery::redact(text).into(),
            None => item.clone(),
        };
        match &self.value {
            Value::Array(items) => items.iter().map(redact).collect(),
            other => other.clone(),
        }
    }
}

/// The source of a value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Origin {
    /// The default from the key table.
    Default,
    /// The dev mode default from the key table.
    DevDefault,
    /// A command-line flag. Holds its name without the dash.
    Flag(&'static str),
    /// A configuration file or `-hcl` fragment.
    Text {
        /// File name. `-hcl` fragments are named `flags-0.hcl`, `flags-1.hcl` and so on.
        name: Arc<str>,
        /// Position of the key, if known.
        position: Option<Position>,
    },
}

impl Origin {
    /// Returns `true` if the value was set explicitly rather than defaulted.
    pub(crate) fn is_explicit(&self) -> bool {
        match self {
            Self::Default | Self::DevDefault => false,
            Self::Flag(_) | Self::Text { .. } => true,
        }
    }
}

/// Formats as `-http-port`, `server.hcl line 3` or `the default`.
impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => f.write_str("the default"),
            Self::DevDefault => f.write_str("the -dev default"),
            Self::Flag(name) => write!(f, "-{name}"),
            Self::Text { name, position: Some(position) } => {
                write!(f, "{name} line {}", position.line)
            }
            Self::Text { name, position: None } => f.write_str(name),
        }
    }
}

/// Compares path and value, ignoring the origin.
impl PartialEq for Setting {
    fn eq(&self, other: &Self) -> bool {
        self.path == other.path && self.value == other.value
    }
}

/// Formats the setting, redacting a value that may be a secret.
impl fmt::Debug for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.key.is_secret() {
            write!(f, "{} = (hidden)", self.path)
        } else {
            write!(f, "{} = {}", self.path, self.redacted_value())
        }
    }
}

/// Merges `later` into `earlier`. Lists are concatenated, maps are merged by key, and other values
/// are replaced.
pub(crate) fn combine(earlier: &mut Value, later: Value) {
    match (earlier, later) {
        (Value::Array(earlier), Value::Array(later)) => earlier.extend(later),
        (Value::Object(earlier), Value::Object(later)) => earlier.extend(later),
        (earlier, later) => *earlier = later,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys;

    #[test]
    fn debug_hides_secrets() {
        let setting = |path: &str, value: &str| Setting {
            key: keys::find(path).unwrap(),
            path: path.into(),
            value: value.into(),
            origin: Origin::Default,
        };
        assert_eq!(format!("{:?}", setting("datacenter", "dc1")), r#"datacenter = "dc1""#);
        assert_eq!(format!("{:?}", setting("encrypt", "c2VjcmV0")), "encrypt = (hidden)");
    }
}
