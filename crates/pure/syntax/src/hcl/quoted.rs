//! Quoted HCL strings: backslash escapes, and `${…}` interpolations, which are copied verbatim.

use super::{HclError, cursor::Cursor};
use crate::escape::{self, Escaped};

/// Parses a string from its opening to its closing quote.
///
/// Inside `${…}`, braces nest, quotes and newlines do not end the string, and escapes are validated
/// but not decoded.
pub(super) fn parse(cursor: &mut Cursor<'_>) -> Result<String, HclError> {
    let start = cursor.position();
    cursor.bump();
    let mut bytes = Vec::new();
    let mut braces = 0usize;
    loop {
        let position = cursor.position();
        let rest = cursor.rest();
        match cursor.bump() {
            None => return Err(position.error("literal not terminated")),
            Some('\n') if braces == 0 => return Err(position.error("literal not terminated")),
            Some('"') if braces == 0 => break,
            Some('$') if braces == 0 && cursor.eat('{') => {
                braces = 1;
                bytes.extend_from_slice(b"${");
                continue;
            }
            Some('{') if braces > 0 => braces += 1,
            Some('}') if braces > 0 => braces -= 1,
            Some('\\') => {
                let before = bytes.len();
                unescape(cursor, &mut bytes)?;
                if braces == 0 {
                    continue;
                }
                bytes.truncate(before);
            }
            Some(_) => {}
        }
        bytes.extend_from_slice(cursor.consumed_since(rest).as_bytes());
    }
    String::from_utf8(bytes)
        .map_err(|_| start.error("the escapes in this string do not form valid UTF-8"))
}

/// Decodes the escape after a backslash and appends it to `bytes`.
fn unescape(cursor: &mut Cursor<'_>, bytes: &mut Vec<u8>) -> Result<(), HclError> {
    const ILLEGAL_ESCAPE: &str = "illegal char escape";
    let start = cursor.position();
    let (escaped, length) = escape::decode_escape(cursor.rest()).map_err(|valid_len| {
        (0..valid_len).for_each(|_| _ = cursor.bump());
        cursor.error(ILLEGAL_ESCAPE)
    })?;
    (0..length).for_each(|_| _ = cursor.bump());
    match escaped {
        Escaped::Byte(byte) => bytes.push(byte),
        Escaped::CodePoint(0xD800..0xE000) => escape::push_utf8(bytes, char::REPLACEMENT_CHARACTER),
        Escaped::CodePoint(code) => {
            escape::push_utf8(
                bytes,
                char::from_u32(code).ok_or_else(|| start.error(ILLEGAL_ESCAPE))?,
            );
        }
    }
    Ok(())
}
