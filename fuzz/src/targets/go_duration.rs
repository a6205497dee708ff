//! Fuzzes Go durations such as `1m30s` (`syntax::duration`).

use syntax::duration::GoDuration;

use crate::invariant;

/// Tokens that the mutator may insert.
pub const DICTIONARY: &[&str] = &[
    "ns",
    "us",
    "µs",
    "μs",
    "ms",
    "s",
    "m",
    "h",
    "d",
    "+",
    "-",
    ".",
    "1.5",
    "0",
    "9223372036854775807",
    "9223372036.854775807",
    "0.3333333333333333333",
    "2562047",
];

/// Checks that a parsed duration round-trips through its text form.
///
/// # Panics
/// Panics if an invariant is violated.
pub fn run(data: &[u8]) {
    let Some(text) = invariant::as_utf8(data) else { return };
    match text.parse::<GoDuration>() {
        Ok(duration) => {
            let printed = duration.to_string();
            assert!(printed.len() <= 32, "{printed}");
            assert_eq!(printed.parse(), Ok(duration), "{printed}");
            assert_eq!(duration.to_std().is_none(), duration < GoDuration::ZERO);
        }
        Err(error) => invariant::assert_one_line(&error.to_string(), data),
    }
}
