//! String and number literals in filter expressions, parsed as in Go.

use crate::escape::{self, Escaped};
use crate::strconv::apply_sign;

/// Returns `true` for a valid number literal: no leading zeros, and digits on both sides of a
/// decimal point.
pub(super) fn is_number(text: &str) -> bool {
    let magnitude = text.strip_prefix('-').unwrap_or(text);
    let (whole, fraction) = magnitude.split_once('.').unwrap_or((magnitude, "0"));
    let digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    digits(whole) && digits(fraction) && (whole == "0" || !whole.starts_with('0'))
}

/// Unescapes the contents of a double-quoted string. Returns `None` on a newline or an invalid
/// escape.
pub(super) fn unquote(contents: &str) -> Option<String> {
    let mut bytes = Vec::new();
    let mut rest = contents;
    while let Some(next) = rest.chars().next() {
        rest = rest.get(next.len_utf8()..)?;
        match next {
            '\n' => return None,
            '\\' => {
                let (escaped, length) = escape::decode_escape(rest).ok()?;
                rest = rest.get(length..)?;
                match escaped {
                    Escaped::Byte(byte) => bytes.push(byte),
                    Escaped::CodePoint(code) => {
                        escape::push_utf8(&mut bytes, char::from_u32(code)?)
                    }
                }
            }
            other => escape::push_utf8(&mut bytes, other),
        }
    }
    String::from_utf8(bytes).ok()
}

/// Parses an integer: decimal, `0x1f`, `0o17`, `017` or `0b11`, with optional underscores between
/// digits.
pub(super) fn parse_int(text: &str) -> Option<i64> {
    let (negative, magnitude) = match text.as_bytes().first()? {
        b'-' => (true, text.get(1..)?),
        b'+' => (false, text.get(1..)?),
        _ => (false, text),
    };
    let (radix, digits) = match magnitude.get(..2).map(str::to_ascii_lowercase).as_deref() {
        Some("0x") => (16, magnitude.get(2..)?),
        Some("0o") => (8, magnitude.get(2..)?),
        Some("0b") => (2, magnitude.get(2..)?),
        _ if magnitude.len() > 1 && magnitude.starts_with('0') => (8, magnitude.get(1..)?),
        _ => (10, magnitude),
    };
    // An underscore may appear between digits, or between a radix prefix and the first digit.
    let groups = if radix == 10 { digits } else { digits.strip_prefix('_').unwrap_or(digits) };
    let is_digits = |group: &str| !group.is_empty() && group.chars().all(|c| c.is_digit(radix));
    if !groups.split('_').all(is_digits) {
        return None;
    }
    apply_sign(negative, u64::from_str_radix(&groups.replace('_', ""), radix).ok()?)
}
