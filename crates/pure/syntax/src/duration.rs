//! Go-compatible parsing and formatting of durations such as `1h15m30.918s`.

mod read;

use std::{fmt, str::FromStr, time::Duration};

pub use read::{parse, parse_with_days};

const MICROSECOND: u64 = 1_000;
const MILLISECOND: u64 = 1_000_000;
const SECOND: u64 = 1_000_000_000;
const MINUTE: u64 = 60 * SECOND;
const HOUR: u64 = 60 * MINUTE;

/// A signed span of time in nanoseconds, at most about 292 years (Go's `time.Duration`).
///
/// ```
/// use syntax::duration::GoDuration;
/// let wait: GoDuration = "1m30s".parse()?;
/// assert_eq!(wait, GoDuration(90_000_000_000));
/// assert_eq!(wait.to_string(), "1m30s");
/// # Ok::<(), syntax::duration::DurationError>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct GoDuration(pub i64);

impl GoDuration {
    /// The zero duration, formatted as `0s`.
    pub const ZERO: Self = Self(0);

    /// Creates a duration from seconds, saturating on overflow.
    pub const fn from_secs(seconds: i64) -> Self {
        Self(seconds.saturating_mul(SECOND as i64))
    }

    /// Creates a duration from milliseconds, saturating on overflow.
    pub const fn from_millis(milliseconds: i64) -> Self {
        Self(milliseconds.saturating_mul(MILLISECOND as i64))
    }

    /// Converts to a standard duration. Returns `None` if negative.
    pub fn to_std(self) -> Option<Duration> {
        u64::try_from(self.0).ok().map(Duration::from_nanos)
    }

    /// Converts from a standard duration, saturating at about 292 years.
    pub fn from_std(duration: Duration) -> Self {
        Self(i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX))
    }
}

/// A duration parse error. The messages match Go's, because clients display them and depend on the
/// wording.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DurationError {
    /// Malformed input, or a value that exceeds about 292 years.
    #[error("time: invalid duration {0:?}")]
    Invalid(String),
    /// A number without a unit, such as `10`.
    #[error("time: missing unit in duration {0:?}")]
    MissingUnit(String),
    /// A unit other than `ns`, `us`, `µs`, `ms`, `s`, `m` and `h`.
    #[error("time: unknown unit {unit:?} in duration {text:?}")]
    UnknownUnit { unit: String, text: String },
}

impl FromStr for GoDuration {
    type Err = DurationError;

    fn from_str(text: &str) -> Result<Self, DurationError> {
        parse(text)
    }
}

impl fmt::Display for GoDuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let magnitude = self.0.unsigned_abs();
        let mut text = String::new();
        if self.0 < 0 {
            text.push('-');
        }
        match magnitude {
            0 => text.push_str("0s"),
            _ if magnitude < MICROSECOND => push_decimal(&mut text, magnitude, 1, "ns"),
            _ if magnitude < MILLISECOND => {
                push_decimal(&mut text, magnitude, MICROSECOND, "\u{b5}s")
            }
            _ if magnitude < SECOND => push_decimal(&mut text, magnitude, MILLISECOND, "ms"),
            _ => push_hours_minutes_seconds(&mut text, magnitude),
        }
        f.pad(&text)
    }
}

/// Appends `magnitude` in hours, minutes and seconds, omitting leading units that are zero.
fn push_hours_minutes_seconds(text: &mut String, magnitude: u64) {
    let hours = magnitude / HOUR;
    let minutes = magnitude % HOUR / MINUTE;
    if hours > 0 {
        text.push_str(&format!("{hours}h"));
    }
    if hours > 0 || minutes > 0 {
        text.push_str(&format!("{minutes}m"));
    }
    push_decimal(text, magnitude % MINUTE, SECOND, "s");
}

/// Appends `magnitude / unit` with as many decimal places as needed, followed by the unit's name.
fn push_decimal(text: &mut String, magnitude: u64, unit: u64, name: &str) {
    text.push_str(&(magnitude / unit).to_string());
    let digits = unit.ilog10() as usize;
    if !magnitude.is_multiple_of(unit) {
        let fraction = format!("{:0digits$}", magnitude % unit);
        text.push('.');
        text.push_str(fraction.trim_end_matches('0'));
    }
    text.push_str(name);
}

#[cfg(test)]
mod tests;
