//! Fuzzes RFC 3339 timestamps (`syntax::gotime`).

use syntax::gotime::{GoTime, format_rfc3339, parse_rfc3339};

use crate::invariant;

/// Tokens that the mutator may insert.
pub const DICTIONARY: &[&str] = &[
    "2026-11-22T21:06:24Z",
    "0001-01-01T00:00:00Z",
    "9999-12-31T23:59:59",
    ".999999999",
    "+01:00",
    "-23:59",
    "Z",
    "-02-29",
    "-02-30",
    "T24:00:00",
    ":60",
];

/// Checks that a parsed timestamp round-trips through its text form.
///
/// # Panics
/// Panics if an invariant is violated.
pub fn run(data: &[u8]) {
    let Some(text) = invariant::as_utf8(data) else { return };
    match text.parse::<GoTime>() {
        Ok(time) => {
            assert_eq!(time.rfc3339().parse(), Ok(time));
            assert_eq!(GoTime::new(time.unix_seconds(), time.subsecond_nanos()), Some(time));
            assert!(!time.to_string().is_empty());
        }
        Err(error) => invariant::assert_one_line(&error.to_string(), data),
    }
    match parse_rfc3339(text) {
        Ok(nanoseconds) => {
            assert_eq!(parse_rfc3339(&format_rfc3339(nanoseconds)), Ok(nanoseconds));
        }
        Err(error) => invariant::assert_one_line(&error.to_string(), data),
    }
}
