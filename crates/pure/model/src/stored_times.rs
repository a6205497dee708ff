//! Serde adapters for durations and timestamps that use the same representation in JSON and
//! MessagePack.
//!
//! [`crate::ConfigEntry`] is an internally tagged enum. Serde buffers such values and then reports
//! them as human-readable regardless of the format, so no field of an entry may depend on
//! `is_human_readable`.

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};
use syntax::{duration::GoDuration, gotime};

use crate::Timestamp;

/// Serializes a duration as a Go duration string, such as `15s`.
pub(crate) mod duration_text {
    use super::*;

    pub(crate) fn serialize<S: Serializer>(
        duration: &GoDuration,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.collect_str(duration)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<GoDuration, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}

/// Serializes a duration as nanoseconds.
pub(super) mod nanoseconds {
    use super::*;

    pub(crate) fn serialize<S: Serializer>(
        duration: &GoDuration,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        duration.0.serialize(serializer)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<GoDuration, D::Error> {
        i64::deserialize(deserializer).map(GoDuration)
    }
}

/// Serializes an optional duration as nanoseconds.
pub(super) mod optional_nanoseconds {
    use super::*;

    pub(crate) fn serialize<S: Serializer>(
        duration: &Option<GoDuration>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        duration.map(|duration| duration.0).serialize(serializer)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<GoDuration>, D::Error> {
        Ok(Option::<i64>::deserialize(deserializer)?.map(GoDuration))
    }
}

/// Serializes an optional timestamp as an RFC 3339 string.
pub(super) mod optional_time_text {
    use super::*;

    pub(crate) fn serialize<S: Serializer>(
        time: &Option<Timestamp>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        time.map(|time| gotime::format_rfc3339(time.0)).serialize(serializer)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<Timestamp>, D::Error> {
        let text = Option::<String>::deserialize(deserializer)?;
        text.map(|text| gotime::parse_rfc3339(&text).map(Timestamp).map_err(D::Error::custom))
            .transpose()
    }
}
