//! Escapes that denote one code point: `\n`, `\x41`, `\x{e9}`, `\101`, `\.`.

use super::PatternError;

const INVALID_ESCAPE: PatternError = PatternError::Syntax("invalid escape sequence");

/// Decodes the escape after a backslash. Returns the code point, which may be a surrogate, and the
/// remaining input.
pub(super) fn parse_escape(text: &str) -> Result<(u32, &str), PatternError> {
    let mut chars = text.chars();
    let first = chars.next().ok_or(PatternError::Syntax("the pattern ends with a backslash"))?;
    let rest = chars.as_str();
    let simple = match first {
        '0'..='7' => return parse_octal(text).ok_or(INVALID_ESCAPE),
        'x' => return parse_hex(rest).ok_or(INVALID_ESCAPE),
        'a' => '\x07',
        'f' => '\x0c',
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        'v' => '\x0b',
        other if other.is_ascii() && !other.is_ascii_alphanumeric() => other,
        _ => return Err(INVALID_ESCAPE),
    };
    Ok((simple.into(), rest))
}

fn parse_octal(text: &str) -> Option<(u32, &str)> {
    let length = text.bytes().take(3).take_while(|byte| matches!(byte, b'0'..=b'7')).count();
    let (digits, rest) = text.split_at_checked(length)?;
    // A single digit other than 0 would be a backreference, which Go does not support.
    if length == 1 && digits != "0" {
        return None;
    }
    Some((u32::from_str_radix(digits, 8).ok()?, rest))
}

fn parse_hex(text: &str) -> Option<(u32, &str)> {
    let (digits, rest) = match text.strip_prefix('{') {
        Some(braced) => braced.split_once('}')?,
        None => text.split_at_checked(2)?,
    };
    // Check the digits explicitly, because `from_str_radix` also accepts a leading sign.
    let is_number = digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    let value = u32::from_str_radix(digits, 16).ok()?;
    (is_number && value <= char::MAX.into()).then_some((value, rest))
}
