//! Duration parser.

use super::{DurationError, GoDuration, HOUR, MICROSECOND, MILLISECOND, MINUTE, SECOND};
use crate::strconv::apply_sign;

/// Absolute value of the most negative duration, in nanoseconds. It is one more than `i64::MAX`.
const MAX_MAGNITUDE: u64 = 1 << 63;

/// Parses an optional sign followed by one or more numbers with units, or a bare `0`.
///
/// Numbers may have a fraction (`1.5h`, `.5s`). Precision beyond nanoseconds is truncated.
pub fn parse(text: &str) -> Result<GoDuration, DurationError> {
    parse_with_units(text, unit_nanos)
}

/// Like [`parse`], but also accepts the unit `d` (24 hours), which Go does not have.
pub fn parse_with_days(text: &str) -> Result<GoDuration, DurationError> {
    parse_with_units(text, |name| if name == "d" { Some(24 * HOUR) } else { unit_nanos(name) })
}

fn parse_with_units(
    text: &str,
    unit_nanos: fn(&str) -> Option<u64>,
) -> Result<GoDuration, DurationError> {
    let invalid = || DurationError::Invalid(text.to_owned());
    let (negative, mut rest) = match text.as_bytes().first() {
        Some(b'-') => (true, &text[1..]),
        Some(b'+') => (false, &text[1..]),
        _ => (false, text),
    };
    if rest == "0" {
        return Ok(GoDuration::ZERO);
    }
    if rest.is_empty() {
        return Err(invalid());
    }
    let mut total = 0u64;
    while !rest.is_empty() {
        let number = Number::take(&mut rest).ok_or_else(invalid)?;
        let name = take_unit(&mut rest);
        if name.is_empty() {
            return Err(DurationError::MissingUnit(text.to_owned()));
        }
        let unit = unit_nanos(name).ok_or_else(|| DurationError::UnknownUnit {
            unit: name.to_owned(),
            text: text.to_owned(),
        })?;
        let part = number.to_nanos(unit).ok_or_else(invalid)?;
        total = total.checked_add(part).filter(|sum| *sum <= MAX_MAGNITUDE).ok_or_else(invalid)?;
    }
    apply_sign(negative, total).map(GoDuration).ok_or_else(invalid)
}

/// A decimal number, represented as `whole + fraction / scale`.
struct Number {
    whole: u64,
    fraction: u64,
    scale: f64,
}

impl Number {
    /// Consumes a number of the form `12`, `12.`, `12.34` or `.34`. Returns `None` if there is no
    /// digit or if the integer part overflows.
    fn take(rest: &mut &str) -> Option<Self> {
        let digits = take_digits(rest);
        let mut whole = 0u64;
        for digit in digits.bytes() {
            whole = whole.checked_mul(10)?.checked_add(u64::from(digit - b'0'))?;
            if whole > MAX_MAGNITUDE {
                return None;
            }
        }
        let mut number = Self { whole, fraction: 0, scale: 1.0 };
        if let Some(after) = rest.strip_prefix('.') {
            *rest = after;
            let decimals = take_digits(rest);
            if digits.is_empty() && decimals.is_empty() {
                return None;
            }
            number.push_fraction_digits(decimals);
        } else if digits.is_empty() {
            return None;
        }
        Some(number)
    }

    /// Appends fractional digits to the number. Digits that would overflow 63 bits are dropped,
    /// because they amount to less than a nanosecond in any unit.
    fn push_fraction_digits(&mut self, decimals: &str) {
        for digit in decimals.bytes() {
            let next = self.fraction.checked_mul(10);
            let next = next.and_then(|value| value.checked_add(u64::from(digit - b'0')));
            match next.filter(|value| *value <= MAX_MAGNITUDE) {
                Some(value) => self.fraction = value,
                None => return,
            }
            self.scale *= 10.0;
        }
    }

    /// Multiplies by `unit` nanoseconds. Returns `None` on overflow.
    ///
    /// The fraction is computed in `f64` to match Go bit for bit.
    fn to_nanos(&self, unit: u64) -> Option<u64> {
        let whole = self.whole.checked_mul(unit).filter(|value| *value <= MAX_MAGNITUDE)?;
        let part = (self.fraction as f64 * (unit as f64 / self.scale)) as u64;
        whole.checked_add(part).filter(|value| *value <= MAX_MAGNITUDE)
    }
}

fn take_digits<'a>(rest: &mut &'a str) -> &'a str {
    take_while(rest, |c| c.is_ascii_digit())
}

fn take_unit<'a>(rest: &mut &'a str) -> &'a str {
    take_while(rest, |c| c != '.' && !c.is_ascii_digit())
}

fn take_while<'a>(rest: &mut &'a str, predicate: impl Fn(char) -> bool) -> &'a str {
    let end = rest.find(|c| !predicate(c)).unwrap_or(rest.len());
    let (taken, after) = rest.split_at(end);
    *rest = after;
    taken
}

fn unit_nanos(name: &str) -> Option<u64> {
    Some(match name {
        "ns" => 1,
        // Accept both the micro sign (U+00B5) and the Greek letter mu (U+03BC), as Go does.
        "us" | "\u{b5}s" | "\u{3bc}s" => MICROSECOND,
        "ms" => MILLISECOND,
        "s" => SECOND,
        "m" => MINUTE,
        "h" => HOUR,
        _ => return None,
    })
}
