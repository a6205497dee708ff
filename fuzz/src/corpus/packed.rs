//! The text format of a packed corpus.
//!
//! Each line is a name, a space and the input in quotes, escaped as in a Rust byte string:
//! `two-lines "a = 1\n\xff"`. The quotes protect trailing spaces from editors.

use std::collections::BTreeMap;

/// The bytes of each input, by name.
pub(super) type Inputs = BTreeMap<String, Vec<u8>>;

/// Returns one line for each input, or an error if a name is invalid.
pub(super) fn serialize(inputs: &Inputs) -> Result<String, String> {
    let mut text = String::new();
    for (name, bytes) in inputs {
        validate_name(name)?;
        text.push_str(&format!("{name} \"{}\"\n", bytes.escape_ascii()));
    }
    Ok(text)
}

/// Parses the output of [`serialize`]. An error names the first malformed line.
pub(super) fn parse(text: &str) -> Result<Inputs, String> {
    let mut inputs = Inputs::new();
    for (line, number) in text.lines().zip(1..) {
        let (name, bytes) = parse_line(line).map_err(|error| format!("line {number}: {error}"))?;
        if inputs.insert(name.to_owned(), bytes).is_some() {
            return Err(format!("line {number}: duplicate name {name:?}; rename the input"));
        }
    }
    Ok(inputs)
}

fn parse_line(line: &str) -> Result<(&str, Vec<u8>), String> {
    let parts = line.strip_suffix('"').and_then(|it| it.split_once(" \""));
    let (name, escaped) = parts.ok_or("expected NAME \"BYTES\"")?;
    validate_name(name)?;
    let bytes = unescape(escaped)
        .ok_or("invalid escape or unescaped character; write the byte as \\xHH")?;
    Ok((name, bytes))
}

/// Accepts only plain file names, because unpacking creates a file with each name.
fn validate_name(name: &str) -> Result<(), String> {
    let is_plain = name.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_.".contains(&it));
    if name.is_empty() || name.starts_with('.') || !is_plain {
        return Err(format!("invalid name {name:?}; use letters, digits, -, _ and inner dots"));
    }
    Ok(())
}

fn unescape(escaped: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut rest = escaped.bytes();
    while let Some(byte) = rest.next() {
        bytes.push(match byte {
            b'\\' => read_escape(&mut rest)?,
            b' '..=b'~' if byte != b'"' => byte,
            _ => return None,
        });
    }
    Some(bytes)
}

/// Reads the part of an escape that follows its backslash.
fn read_escape(rest: &mut impl Iterator<Item = u8>) -> Option<u8> {
    match rest.next()? {
        b'n' => Some(b'\n'),
        b'r' => Some(b'\r'),
        b't' => Some(b'\t'),
        byte @ (b'\\' | b'\'' | b'"') => Some(byte),
        b'x' => {
            let high = char::from(rest.next()?).to_digit(16)?;
            let low = char::from(rest.next()?).to_digit(16)?;
            u8::try_from(high * 16 + low).ok()
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_byte_survives_a_round_trip() {
        let inputs = Inputs::from([
            ("all".to_owned(), (0..=u8::MAX).collect()),
            ("empty".to_owned(), Vec::new()),
            ("like-escapes".to_owned(), br#" "\x41\n" \"#.to_vec()),
            ("trailing.space".to_owned(), b"a\n\xff ".to_vec()),
        ]);
        let text = serialize(&inputs).unwrap();
        assert_eq!(text.lines().nth(3), Some(r#"trailing.space "a\n\xff ""#));
        assert_eq!(parse(&text), Ok(inputs));
    }

    #[test]
    fn malformed_line_is_named_in_a_one_line_error() {
        for (line, cause) in [
            ("", "expected NAME"),
            ("a b", "expected NAME"),
            (r#"a ""#, "expected NAME"),
            (r#"a "\""#, "invalid escape"),
            (r#"a "\q""#, "invalid escape"),
            (r#"a "\x4""#, "invalid escape"),
            (r#"a "\x+4""#, "invalid escape"),
            (r#"a "b"c""#, "invalid escape"),
            (r#"a "é""#, "invalid escape"),
            (r#" "b""#, "invalid name"),
            (r#"first "b""#, "duplicate name"),
        ] {
            let error = parse(&format!("first \"\"\n{line}\n")).unwrap_err();
            assert!(error.starts_with(&format!("line 2: {cause}")), "{line}: {error}");
            assert_eq!(error.lines().count(), 1);
        }
    }

    #[test]
    fn rejects_names_that_are_not_plain_file_names() {
        for name in ["", "..", "a/b", "a b", "a\nb"] {
            assert!(serialize(&Inputs::from([(name.to_owned(), Vec::new())])).is_err(), "{name}");
            assert!(parse(&format!("{name} \"\"")).is_err(), "{name}");
        }
    }
}
