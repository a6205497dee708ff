//! Handling of JSON string escapes that Go accepts but `serde_json` rejects.

use std::borrow::Cow;

/// Length of `\uXXXX`, in bytes.
const ESCAPE_LEN: usize = 6;

/// Replaces each escaped lone surrogate with `\ufffd`, as Go's decoder does. Lone surrogates are
/// produced by programs that truncate UTF-16 strings. The replacement has the same length, which
/// preserves error positions.
pub fn without_lone_surrogates(json: &str) -> Cow<'_, str> {
    let mut result = Cow::Borrowed(json);
    let mut pos = 0;
    while let Some(offset) = json.as_bytes().iter().skip(pos).position(|byte| *byte == b'\\') {
        pos += offset;
        pos += match (decode_code_unit(json, pos), decode_code_unit(json, pos + ESCAPE_LEN)) {
            (Some(0xd800..=0xdbff), Some(0xdc00..=0xdfff)) => 2 * ESCAPE_LEN,
            (Some(0xd800..=0xdfff), _) => {
                result.to_mut().replace_range(pos..pos + ESCAPE_LEN, r"\ufffd");
                ESCAPE_LEN
            }
            // Skip the backslash and the escaped character, which may itself be a backslash.
            _ => 2,
        };
    }
    result
}

/// Decodes the `\uXXXX` escape at the given offset.
fn decode_code_unit(json: &str, pos: usize) -> Option<u16> {
    u16::from_str_radix(json.get(pos..pos + ESCAPE_LEN)?.strip_prefix(r"\u")?, 16).ok()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn decode_string(escaped: &str) -> String {
        serde_json::from_str(&without_lone_surrogates(&format!("\"{escaped}\""))).unwrap()
    }

    #[test]
    fn replaces_only_lone_surrogates() {
        assert_eq!(decode_string(r"ok \ud83d"), "ok \u{fffd}");
        assert_eq!(decode_string(r"\uDE00\uD83D\u0041"), "\u{fffd}\u{fffd}A");
        assert_eq!(decode_string(r"\ud83d\ud83d\ude00"), "\u{fffd}😀");
        assert_eq!(decode_string(r"\\ud83d"), r"\ud83d");
    }

    proptest! {
        #[test]
        fn escapes_decode_as_lossy_utf16(units in prop::collection::vec(0xd7f0..0xe010_u16, 0..8)) {
            let escaped: Vec<String> = units.iter().map(|unit| format!(r"\u{unit:04x}")).collect();
            prop_assert_eq!(decode_string(&escaped.concat()), String::from_utf16_lossy(&units));
        }

        #[test]
        fn preserves_input_length(text in r#"(\\u|\\|d8|dc|00|é|"){0,12}"#) {
            prop_assert_eq!(without_lone_surrogates(&text).len(), text.len());
        }
    }
}
