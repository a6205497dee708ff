//! Decoding of text files: UTF-8 with or without a byte order mark, and UTF-16 as saved on Windows.
//! Other encodings are rejected by name, because guessing could corrupt data.
//!
//! ```
//! use syntax::text::decode;
//! assert_eq!(decode(b"\xef\xbb\xbf{}".to_vec()).unwrap(), "{}");
//! assert_eq!(decode(b"\xff\xfe{\0}\0".to_vec()).unwrap(), "{}");
//! let error = decode(b"a\ngr\xfcn".to_vec()).unwrap_err();
//! assert_eq!((error.line, error.column), (2, 3));
//! ```

use std::fmt::{self, Display};

/// An error for input that is not valid in any supported encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EncodingError {
    /// One-based line number.
    pub line: usize,
    /// One-based column, in characters.
    pub column: usize,
    /// The likely encoding of the input.
    encoding: Encoding,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Encoding {
    /// A single-byte encoding such as Latin-1 or Windows-1252.
    Latin1,
    Utf16,
    Utf32,
    /// Non-text data.
    Binary,
}

impl Display for EncodingError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.encoding {
            Encoding::Latin1 => {
                "invalid UTF-8, possibly Latin-1 or Windows-1252: save the text as UTF-8"
            }
            Encoding::Utf16 => "the text is invalid UTF-16 at this position: save it as UTF-8",
            Encoding::Utf32 => "the text is UTF-32: save it as UTF-8",
            Encoding::Binary => "invalid UTF-8: the content appears to be binary",
        })
    }
}

impl std::error::Error for EncodingError {}

/// Decodes bytes to a string, stripping any byte order mark.
///
/// # Errors
/// Reports the position of the first invalid sequence.
pub fn decode(bytes: Vec<u8>) -> Result<String, EncodingError> {
    let text = decode_bytes(bytes)?;
    // Convert classic Mac line endings; otherwise a line comment would extend to the end of the
    // file.
    let is_cr_only = text.contains('\r') && !text.contains('\n');
    Ok(if is_cr_only { text.replace('\r', "\n") } else { text })
}

fn decode_bytes(bytes: Vec<u8>) -> Result<String, EncodingError> {
    match bytes.as_slice() {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => {
            Err(EncodingError { line: 1, column: 1, encoding: Encoding::Utf32 })
        }
        [0xff, 0xfe, rest @ ..] => decode_utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => decode_utf16(rest, u16::from_be_bytes),
        // Detect UTF-16 without a byte order mark. All supported file formats start with an ASCII
        // character and contain no NUL, so a NUL in the first two bytes indicates UTF-16.
        [b' '..=b'~', 0, ..] => decode_utf16(&bytes, u16::from_le_bytes),
        [0, b' '..=b'~', ..] => decode_utf16(&bytes, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] => decode_utf8(rest.to_vec()),
        _ => decode_utf8(bytes),
    }
}

fn decode_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, EncodingError> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    let mut text = String::with_capacity(pairs.len());
    for character in char::decode_utf16(pairs.iter().map(|pair| unit(*pair))) {
        match character {
            Ok(character) => text.push(character),
            Err(_) => return Err(EncodingError::after_valid_prefix(&text, Encoding::Utf16)),
        }
    }
    if rest.is_empty() {
        Ok(text)
    } else {
        Err(EncodingError::after_valid_prefix(&text, Encoding::Utf16))
    }
}

fn decode_utf8(bytes: Vec<u8>) -> Result<String, EncodingError> {
    String::from_utf8(bytes).map_err(|error| {
        let (valid, invalid) = error.as_bytes().split_at(error.utf8_error().valid_up_to());
        let is_text = |byte: &u8| !byte.is_ascii_control() || byte.is_ascii_whitespace();
        let is_all_text = valid.iter().chain(invalid).all(is_text);
        let encoding = if is_all_text { Encoding::Latin1 } else { Encoding::Binary };
        EncodingError::after_valid_prefix(&String::from_utf8_lossy(valid), encoding)
    })
}

impl EncodingError {
    fn after_valid_prefix(valid: &str, encoding: Encoding) -> Self {
        let line = valid.rsplit('\n').next().unwrap_or_default();
        let breaks = valid.matches('\n').count();
        Self { line: breaks + 1, column: line.chars().count() + 1, encoding }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn decode_error(bytes: &[u8]) -> (usize, usize, String) {
        let error = decode(bytes.to_vec()).unwrap_err();
        (error.line, error.column, error.to_string())
    }

    #[test]
    fn converts_cr_only_line_endings() {
        assert_eq!(decode(b"# a\rb = 1\r".to_vec()).unwrap(), "# a\nb = 1\n");
        assert_eq!(decode(b"a\r\nb\rc".to_vec()).unwrap(), "a\r\nb\rc");
    }

    #[test]
    fn reports_unsupported_encoding_and_position() {
        let (line, column, text) = decode_error(b"x\n\xc3\xbc \xfc");
        assert_eq!((line, column), (2, 3));
        assert!(text.contains("possibly Latin-1 or Windows-1252"), "{text}");
        assert!(decode_error(b"\x7fELF\x02\xff").2.contains("appears to be binary"));
        assert!(decode_error(b"\xff\xfe\0\0x\0\0\0").2.contains("UTF-32"));
        let (line, column, text) = decode_error(b"\xff\xfea\0\n\0\x00\xd8");
        assert!((line, column) == (2, 1) && text.contains("invalid UTF-16"), "{text}");
        assert_eq!(
            decode_error(b"\xfe\xff\0a\0").1,
            2,
            "the input ends in the middle of a code unit"
        );
    }

    #[test]
    fn decodes_short_inputs() {
        for text in ["", "a", "é", "ab"] {
            assert_eq!(decode(text.as_bytes().to_vec()).unwrap(), text);
        }
    }

    proptest! {
        #[test]
        fn decodes_utf8_and_utf16_with_or_without_bom(text in "[ -~]?[^\u{0}\u{feff}\r]{0,20}") {
            let units = || text.encode_utf16();
            let little: Vec<u8> = units().flat_map(u16::to_le_bytes).collect();
            let big: Vec<u8> = units().flat_map(u16::to_be_bytes).collect();
            for encoded in [
                text.as_bytes().to_vec(),
                [b"\xef\xbb\xbf", text.as_bytes()].concat(),
                [b"\xff\xfe", &little[..]].concat(),
                [b"\xfe\xff", &big[..]].concat(),
            ] {
                prop_assert_eq!(decode(encoded).unwrap(), text.as_str());
            }
            if text.starts_with(|first: char| matches!(first, ' '..='~')) {
                prop_assert_eq!(decode(little).unwrap(), text.as_str());
                prop_assert_eq!(decode(big).unwrap(), text.as_str());
            }
        }

        #[test]
        fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..64)) {
            let _ = decode(bytes).map_err(|error| error.to_string());
        }
    }
}
