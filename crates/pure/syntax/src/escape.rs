//! Go string literal escapes, shared by the HCL and filter parsers.

/// A decoded escape sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Escaped {
    /// A single byte, not necessarily valid UTF-8: `\x41`, `\101`, `\n`.
    Byte(u8),
    /// A code point, not necessarily a valid `char`: `\u00e9`, `\U0001F600`.
    CodePoint(u32),
}

/// Decodes the escape sequence that follows a backslash. Returns the decoded value and the length
/// of the sequence in bytes.
///
/// On error, returns the offset of the first invalid character.
pub(crate) fn decode_escape(text: &str) -> Result<(Escaped, usize), usize> {
    let simple = |to_byte_escape| Ok((Escaped::Byte(to_byte_escape), 1));
    match text.as_bytes().first().ok_or(0usize)? {
        b'a' => simple(0x07),
        b'b' => simple(0x08),
        b'f' => simple(0x0c),
        b'n' => simple(b'\n'),
        b'r' => simple(b'\r'),
        b't' => simple(b'\t'),
        b'v' => simple(0x0b),
        b'\\' => simple(b'\\'),
        b'"' => simple(b'"'),
        b'0'..=b'7' => Ok((to_byte_escape(parse_digits(text, 0, 3, 8)?)?, 3)),
        b'x' => Ok((to_byte_escape(parse_digits(text, 1, 2, 16)?)?, 3)),
        b'u' => Ok((Escaped::CodePoint(parse_digits(text, 1, 4, 16)?), 5)),
        b'U' => Ok((Escaped::CodePoint(parse_digits(text, 1, 8, 16)?), 9)),
        _ => Err(0),
    }
}

/// Appends a character as UTF-8.
pub(crate) fn push_utf8(bytes: &mut Vec<u8>, character: char) {
    bytes.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
}

fn to_byte_escape(value: u32) -> Result<Escaped, usize> {
    u8::try_from(value).map(Escaped::Byte).map_err(|_| 0)
}

/// Parses exactly `count` digits, starting at offset `skip`.
fn parse_digits(text: &str, skip: usize, count: usize, radix: u32) -> Result<u32, usize> {
    let mut characters = text.chars().skip(skip);
    (0..count).try_fold(0, |value, index| {
        let digit = characters.next().and_then(|c| c.to_digit(radix));
        Ok(value * radix + digit.ok_or(skip + index)?)
    })
}
