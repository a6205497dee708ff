//! Go-compatible timestamp formatting and parsing: RFC 3339 with nanoseconds, and the `time.Time`
//! string form. The `time` crate supplies the calendar. Its parser is not used, because it accepts
//! text that Go rejects, such as leap seconds and a lowercase `t`.

mod calendar;
mod rfc3339;

use std::{fmt, str::FromStr};

use calendar::SECONDS_PER_DAY;

const NANOS_PER_SECOND: i64 = 1_000_000_000;

/// A UTC timestamp with nanosecond precision, in the years 0 to 9999 (the range of RFC 3339).
///
/// The default is Go's zero time, the start of year 1, which Consul's JSON uses for "never".
/// `Display` matches Go's `time.Time.String()`, and `FromStr` parses RFC 3339.
///
/// ```
/// use syntax::gotime::GoTime;
/// let sent = GoTime::from_unix_nanos(1_795_381_584_558_750_372);
/// assert_eq!(sent.to_string(), "2026-11-22 21:06:24.558750372 +0000 UTC");
/// assert_eq!(sent.rfc3339(), "2026-11-22T21:06:24.558750372Z");
/// assert_eq!("2026-11-22T22:06:24.558750372+01:00".parse(), Ok(sent));
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GoTime {
    seconds: i64,
    nanoseconds: u32,
}

impl GoTime {
    /// Go's zero time, `0001-01-01T00:00:00Z`.
    pub const ZERO: Self = Self { seconds: -62_135_596_800, nanoseconds: 0 };

    /// Creates an instant from seconds since the Unix epoch and a nanosecond part.
    ///
    /// Returns `None` outside the years 0 to 9999, or if `nanoseconds` is 10^9 or more.
    pub fn new(seconds: i64, nanoseconds: u32) -> Option<Self> {
        let in_range = (calendar::FIRST_SECOND..=calendar::LAST_SECOND).contains(&seconds);
        let overflows_second = i64::from(nanoseconds) >= NANOS_PER_SECOND;
        (in_range && !overflows_second).then_some(Self { seconds, nanoseconds })
    }

    /// Creates a timestamp from nanoseconds since the Unix epoch. An `i64` covers the years 1677 to
    /// 2262.
    pub const fn from_unix_nanos(nanoseconds: i64) -> Self {
        Self {
            seconds: nanoseconds.div_euclid(NANOS_PER_SECOND),
            nanoseconds: nanoseconds.rem_euclid(NANOS_PER_SECOND) as u32,
        }
    }

    /// Returns the nanoseconds since the Unix epoch, or `None` outside the years 1677 to 2262, such
    /// as for [`Self::ZERO`].
    pub fn unix_nanos(self) -> Option<i64> {
        let total = i128::from(self.seconds) * i128::from(NANOS_PER_SECOND);
        i64::try_from(total + i128::from(self.nanoseconds)).ok()
    }

    /// Returns the whole seconds since the Unix epoch, rounded down.
    pub const fn unix_seconds(self) -> i64 {
        self.seconds
    }

    /// Returns the fractional part, in nanoseconds.
    pub const fn subsecond_nanos(self) -> u32 {
        self.nanoseconds
    }

    /// Formats as RFC 3339 in UTC, without trailing fractional zeros: `2026-11-22T21:06:24.5Z`.
    pub fn rfc3339(self) -> String {
        let (date, clock) = self.format_date_and_time();
        format!("{date}T{clock}Z")
    }

    fn format_date_and_time(self) -> (String, String) {
        let date = calendar::from_days(self.seconds.div_euclid(SECONDS_PER_DAY));
        let second = self.seconds.rem_euclid(SECONDS_PER_DAY);
        let hours = second / 3600;
        let minutes = second % 3600 / 60;
        let seconds = second % 60;
        let mut clock = format!("{hours:02}:{minutes:02}:{seconds:02}");
        if self.nanoseconds > 0 {
            let decimals = format!(".{:09}", self.nanoseconds);
            clock.push_str(decimals.trim_end_matches('0'));
        }
        (format!("{:04}-{:02}-{:02}", date.year(), u8::from(date.month()), date.day()), clock)
    }
}

impl Default for GoTime {
    fn default() -> Self {
        Self::ZERO
    }
}

impl fmt::Display for GoTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (date, clock) = self.format_date_and_time();
        write!(f, "{date} {clock} +0000 UTC")
    }
}

impl FromStr for GoTime {
    type Err = TimeError;

    fn from_str(text: &str) -> Result<Self, TimeError> {
        rfc3339::parse(text)
    }
}

/// A timestamp parse error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TimeError {
    /// The text is not in RFC 3339 format.
    #[error("invalid time {0:?}: expected an RFC 3339 timestamp such as 2026-11-22T21:06:24Z")]
    Syntax(String),
    /// A date, time or offset component is out of range.
    #[error("invalid time {text:?}: {part} out of range")]
    OutOfRange {
        /// Name of the component, such as `month` or `day`.
        part: &'static str,
        text: String,
    },
}

/// Formats nanoseconds since the Unix epoch as RFC 3339 in UTC: `2026-11-22T21:06:24.558750372Z`.
pub fn format_rfc3339(unix_nanos: i64) -> String {
    GoTime::from_unix_nanos(unix_nanos).rfc3339()
}

/// Parses an RFC 3339 timestamp into nanoseconds since the Unix epoch.
///
/// Fails if the result does not fit in an `i64`, which covers the years 1677 to 2262. Go's zero
/// time is outside that range, so parse a [`GoTime`] instead if the input may be the zero time.
pub fn parse_rfc3339(text: &str) -> Result<i64, TimeError> {
    text.parse::<GoTime>()?
        .unix_nanos()
        .ok_or_else(|| TimeError::OutOfRange { part: "year", text: text.to_owned() })
}

#[cfg(test)]
mod tests;
