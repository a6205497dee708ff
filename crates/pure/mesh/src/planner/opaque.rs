//! Readers for the opaque `Config` of a proxy or an upstream. Like Consul, they accept numbers and
//! flags that are written as strings.

use std::time::Duration;

use model::Str;
use serde_json::{Map, Value};

pub(super) type Config = Map<String, Value>;

/// Returns `None` for an empty string too.
pub(super) fn text(config: &Config, key: &str) -> Option<Str> {
    config.get(key)?.as_str().filter(|text| !text.is_empty()).map(Str::from)
}

pub(super) fn number<N: TryFrom<u64>>(config: &Config, key: &str) -> Option<N> {
    let number = match config.get(key)? {
        Value::String(text) => text.trim().parse().ok()?,
        // Go's encoders may write an integer as `5000.0`.
        value => value.as_u64().or_else(|| {
            value.as_f64().filter(|number| *number >= 0.0).map(|number| number as u64)
        })?,
    };
    N::try_from(number).ok()
}

/// Reads a duration in milliseconds, which may be zero. It is capped at 49 days, because Envoy
/// rejects durations that overflow its timers.
pub(super) fn millis(config: &Config, key: &str) -> Option<Duration> {
    number::<u64>(config, key).map(|millis| Duration::from_millis(millis.min(u32::MAX.into())))
}

/// Like [`millis`], for a timeout that cannot be disabled: zero selects the default.
pub(super) fn positive_millis(config: &Config, key: &str) -> Option<Duration> {
    millis(config, key).filter(|duration| !duration.is_zero())
}
