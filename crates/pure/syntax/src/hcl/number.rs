//! HCL number literals: decimal, hexadecimal (`0x1F`), octal (`0644`) and floating-point.

use serde_json::Number;

use super::{HclError, HclErrorKind, Position, cursor::Cursor, token::Kind};
use crate::strconv::apply_sign;

/// Magnitude below which a whole-valued float is stored as an integer. Both representations
/// serialize identically in this range.
const MAX_INTEGRAL_FLOAT: f64 = 1e15;

/// Returns `true` if `text` starts with a digit, optionally after `-` or `.`.
pub(super) fn starts_with_number(text: &str) -> bool {
    text.strip_prefix(['-', '.']).unwrap_or(text).starts_with(|c: char| c.is_ascii_digit())
}

/// Scans a number together with any adjacent letters, so that input such as `10s` produces a
/// specific error.
pub(super) fn scan(cursor: &mut Cursor<'_>) -> Result<Kind, HclError> {
    let position = cursor.position();
    let start = cursor.rest();
    let mut previous = cursor.bump();
    while let Some(next) = cursor.peek() {
        let is_exponent_sign = matches!(next, '+' | '-') && matches!(previous, Some('e' | 'E'));
        if !(next.is_alphanumeric() || next == '_' || next == '.' || is_exponent_sign) {
            break;
        }
        previous = cursor.bump();
    }
    value(cursor.consumed_since(start), position)
}

fn value(text: &str, position: Position) -> Result<Kind, HclError> {
    let error = |message: String| position.error(message);
    let (negative, magnitude) = match text.strip_prefix('-') {
        Some(magnitude) => (true, magnitude),
        None => (false, text),
    };
    if let Some(digits) = magnitude.strip_prefix("0x").or_else(|| magnitude.strip_prefix("0X")) {
        return parse_integer(negative, digits, 16, "illegal hexadecimal number").map_err(error);
    }
    if magnitude.bytes().all(|byte| byte.is_ascii_digit()) {
        return match magnitude.strip_prefix('0') {
            Some(digits) if !digits.is_empty() => {
                parse_integer(negative, digits, 8, "illegal octal number")
            }
            _ => parse_integer(negative, magnitude, 10, "illegal number"),
        }
        .map_err(error);
    }
    parse_float(text).ok_or_else(|| {
        error(format!("illegal number {text}: quote it if it has a unit"))
            .with_kind(HclErrorKind::NotAValue)
    })
}

fn parse_integer(
    negative: bool,
    digits: &str,
    radix: u32,
    error_message: &str,
) -> Result<Kind, String> {
    if digits.is_empty() || !digits.chars().all(|c| c.is_digit(radix)) {
        return Err(error_message.to_owned());
    }
    let magnitude = u64::from_str_radix(digits, radix).ok();
    magnitude
        .and_then(|magnitude| apply_sign(negative, magnitude))
        .map(|value| Kind::Integer(value.into()))
        .ok_or_else(|| "number out of range: it must fit in a signed 64-bit integer".to_owned())
}

fn parse_float(text: &str) -> Option<Kind> {
    let is_float_char = |c: char| c.is_ascii_digit() || matches!(c, '.' | 'e' | 'E' | '+' | '-');
    let value: f64 = text.chars().all(is_float_char).then(|| text.parse().ok())??;
    if value.fract() == 0.0 && value.abs() < MAX_INTEGRAL_FLOAT {
        return Some(Kind::Float((value as i64).into()));
    }
    Number::from_f64(value).map(Kind::Float)
}
