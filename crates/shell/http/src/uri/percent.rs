//! Percent-encoding for URL paths and query strings (RFC 3986, 2.1).

use std::borrow::Cow;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// The characters to percent-encode in a query string: all except the unreserved characters (RFC
/// 3986, 2.3) and the space. A space is encoded as `+` instead.
const QUERY_ENCODE_SET: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b' ');

/// A percent-decoding error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum EscapeError {
    /// `%` without two hexadecimal digits after it.
    #[error("invalid URL escape: % must be followed by two hexadecimal digits")]
    MissingHexDigits,
    /// The decoded bytes are not valid UTF-8.
    #[error("invalid URL escape: the escaped bytes are not UTF-8")]
    InvalidUtf8,
}

/// Percent-decodes a path component. `+` is not treated as a space.
pub(crate) fn decode_path(text: &str) -> Result<String, EscapeError> {
    decode(text, false)
}

/// Percent-decodes a query parameter name or value, treating `+` as a space.
pub(crate) fn decode_query(text: &str) -> Result<String, EscapeError> {
    decode(text, true)
}

/// Like [`decode_query`], but replaces invalid UTF-8 with `\u{fffd}`, as Consul does in responses.
pub(crate) fn decode_query_lossy(text: &str) -> Result<String, EscapeError> {
    Ok(String::from_utf8_lossy(&decode_bytes(text, true)?).into_owned())
}

fn decode(text: &str, plus_is_space: bool) -> Result<String, EscapeError> {
    String::from_utf8(decode_bytes(text, plus_is_space)?).map_err(|_| EscapeError::InvalidUtf8)
}

fn decode_bytes(text: &str, plus_is_space: bool) -> Result<Vec<u8>, EscapeError> {
    // The `percent_encoding` crate passes malformed escapes through, but Consul rejects them.
    let has_digits = |rest: &str| {
        rest.as_bytes().get(..2).is_some_and(|two| two.iter().all(u8::is_ascii_hexdigit))
    };
    if !text.split('%').skip(1).all(has_digits) {
        return Err(EscapeError::MissingHexDigits);
    }
    let text: Cow<'_, str> = if plus_is_space && text.contains('+') {
        text.replace('+', " ").into()
    } else {
        text.into()
    };
    Ok(Cow::from(percent_decode_str(&text)).into_owned())
}

/// Decodes the percent-escapes of letters, digits, `-`, `_` and `~` (RFC 3986, 6.2.2.2), so that
/// equivalent paths route to the same endpoint.
pub(crate) fn decode_unreserved(path: &str) -> Cow<'_, str> {
    if !path.contains('%') {
        return path.into();
    }
    let mut plain = String::with_capacity(path.len());
    let mut rest = path;
    while let Some(index) = rest.find('%') {
        let (before, escape) = rest.split_at(index);
        plain.push_str(before);
        let digits = escape.get(1..3);
        let byte = digits.and_then(|digits| u8::from_str_radix(digits, 16).ok());
        let is_unreserved = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_~".contains(byte);
        match byte.filter(is_unreserved) {
            Some(byte) => plain.push(char::from(byte)),
            None => plain.push_str(escape.get(..3).unwrap_or(escape)),
        }
        rest = escape.get(3..).unwrap_or_default();
    }
    plain.push_str(rest);
    plain.into()
}

/// Percent-encodes a query parameter value, with spaces as `+`.
pub(crate) fn encode_query(text: &str) -> String {
    utf8_percent_encode(text, QUERY_ENCODE_SET).to_string().replace(' ', "+")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn plus_is_a_space_in_queries_only() {
        assert_eq!(decode_path("a+b%20c%2Fd").unwrap(), "a+b c/d");
        assert_eq!(decode_query("a+b%20c%2fd").unwrap(), "a b c/d");
    }

    #[test]
    fn decodes_only_unreserved_escapes() {
        let plain = decode_unreserved;
        assert_eq!(plain("/v1/cata%6Cog/%6eodes"), "/v1/catalog/nodes");
        for unchanged in ["/v1/kv/%2F%2E%2e%20", "%2541", "%C3%BC", "a%", "a%4", "%zz", "%\u{fc}41"]
        {
            assert_eq!(plain(unchanged), unchanged);
        }
    }

    #[test]
    fn rejects_malformed_escapes() {
        for broken in ["%", "%4", "%zz", "a%4"] {
            assert_eq!(decode_path(broken), Err(EscapeError::MissingHexDigits), "{broken}");
        }
        assert_eq!(decode_path("%ff"), Err(EscapeError::InvalidUtf8));
    }

    proptest! {
        #[test]
        fn arbitrary_input_does_not_panic(text in ".*") {
            let _ = decode_path(&text);
            let _ = decode_query(&text);
            if let Ok(decoded) = decode_path(&text) {
                prop_assert_eq!(decode_path(&decode_unreserved(&text)).unwrap(), decoded);
            }
        }

        #[test]
        fn query_encoding_round_trips(text in ".*") {
            prop_assert_eq!(decode_query(&encode_query(&text)).unwrap(), text);
        }
    }
}
