//! Timestamps as plain values. This crate never reads a clock; callers supply the time.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};
use syntax::gotime;

/// A UTC instant in nanoseconds since the Unix epoch. Serialized as RFC 3339 in JSON and as an
/// integer in MessagePack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Timestamp(pub i64);

impl Timestamp {
    /// Creates a timestamp from milliseconds since the Unix epoch.
    pub const fn from_millis(milliseconds: u64) -> Self {
        Self((milliseconds as i64).saturating_mul(1_000_000))
    }
}

/// Formats as RFC 3339, in UTC.
impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&gotime::format_rfc3339(self.0))
    }
}

impl Serialize for Timestamp {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.collect_str(self)
        } else {
            serializer.serialize_i64(self.0)
        }
    }
}

impl<'de> Deserialize<'de> for Timestamp {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            let text = String::deserialize(deserializer)?;
            gotime::parse_rfc3339(&text).map(Self).map_err(D::Error::custom)
        } else {
            i64::deserialize(deserializer).map(Self)
        }
    }
}
