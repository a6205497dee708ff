//! The HTML-safe escaping that Go's JSON encoder applies by default.

use memchr::{memchr, memchr3};

/// Escapes `<`, `>`, `&`, U+2028 and U+2029 in serialized JSON, as Go's encoder does. These
/// characters can occur only inside JSON strings, so the text does not need to be parsed.
pub fn escape_html(bytes: Vec<u8>) -> Vec<u8> {
    // Go also escapes U+2028 and U+2029, whose UTF-8 encodings start with 0xe2.
    let found = [memchr3(b'<', b'>', b'&', &bytes), memchr(0xe2, &bytes)];
    let Some(first) = found.into_iter().flatten().min() else { return bytes };
    let mut result = Vec::with_capacity(bytes.len() + 64);
    let (plain, mut rest) = bytes.split_at(first);
    result.extend_from_slice(plain);
    while let Some((byte, tail)) = rest.split_first() {
        let (replacement, length): (&[u8], usize) = match (byte, tail) {
            (b'<', _) => (b"\\u003c", 1),
            (b'>', _) => (b"\\u003e", 1),
            (b'&', _) => (b"\\u0026", 1),
            (0xe2, [0x80, 0xa8, ..]) => (b"\\u2028", 3),
            (0xe2, [0x80, 0xa9, ..]) => (b"\\u2029", 3),
            _ => (std::slice::from_ref(byte), 1),
        };
        result.extend_from_slice(replacement);
        rest = rest.get(length..).unwrap_or_default();
    }
    result
}
