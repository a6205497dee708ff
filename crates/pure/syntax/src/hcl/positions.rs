//! Source positions of keys, for error messages.

use std::collections::BTreeMap;
use std::fmt;

/// A one-based line and column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    pub line: usize,
    /// Column, in characters.
    pub column: usize,
}

/// Formats as `line 3, column 7`.
impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}, column {}", self.line, self.column)
    }
}

/// A tree of key positions that mirrors the parsed object.
///
/// Only the first position of a repeated key is recorded. All objects in a list share one tree
/// node. Block labels are treated as keys.
#[derive(Clone, Debug, Default)]
pub struct KeyPositions {
    keys: BTreeMap<String, (Option<Position>, Self)>,
}

impl KeyPositions {
    /// Returns a key's position, or `None` if it is absent or is a JSON key with escapes.
    pub fn position(&self, key: &str) -> Option<Position> {
        self.keys.get(key)?.0
    }

    /// Returns the positions of the keys nested under `key`. The result is empty if `key` is absent
    /// or its value has no keys.
    pub fn child(&self, key: &str) -> &Self {
        static EMPTY: KeyPositions = KeyPositions { keys: BTreeMap::new() };
        self.keys.get(key).map_or(&EMPTY, |(_, inside)| inside)
    }

    /// Records the position of `key`, unless the key has been recorded before. Returns the tree
    /// node for the keys nested under `key`.
    pub(super) fn record(&mut self, key: &str, position: Option<Position>) -> &mut Self {
        &mut self.keys.entry(key.to_owned()).or_insert_with(|| (position, Self::default())).1
    }
}

#[cfg(test)]
mod tests {
    use super::super::{parse_json, parse_with_positions};

    /// Returns the line and column of the key at `path`.
    fn line_and_column(text: &str, path: &[&str]) -> Option<(usize, usize)> {
        let parsed =
            if text.starts_with('{') { parse_json(text) } else { parse_with_positions(text) };
        let (_, positions) = parsed.unwrap();
        let (key, sections) = path.split_last()?;
        let section =
            sections.iter().fold(&positions, |positions, section| positions.child(section));
        section.position(key).map(|position| (position.line, position.column))
    }

    #[test]
    fn hcl_keys_are_found() {
        let text = "# server = 1\nserver = true\r\nports {\n  http = 1 /* dns = 2 */ grpc = 3\n}\n\
                    acl { tokens { default = \"a = b\" agent = \"\" } }\nservice \"web\" { port = 1 }";
        assert_eq!(line_and_column(text, &["server"]), Some((2, 1)));
        assert_eq!(line_and_column(text, &["ports"]), Some((3, 1)));
        assert_eq!(line_and_column(text, &["ports", "http"]), Some((4, 3)));
        assert_eq!(line_and_column(text, &["ports", "grpc"]), Some((4, 26)));
        assert_eq!(line_and_column(text, &["ports", "dns"]), None);
        assert_eq!(line_and_column(text, &["acl", "tokens", "agent"]), Some((6, 34)));
        assert_eq!(line_and_column(text, &["a"]), None);
        assert_eq!(line_and_column(text, &["service", "web"]), Some((7, 9)));
        assert_eq!(line_and_column(text, &["service", "web", "port"]), Some((7, 17)));
    }

    #[test]
    fn json_keys_are_found() {
        let text = "{\n \"ä\": [1, {\"b\": \"x: y\"}],\n \"c\": {\"d\": null, \"e\": true}, \"\\u0066\": 1\n}";
        assert_eq!(line_and_column(text, &["ä"]), Some((2, 2)));
        assert_eq!(line_and_column(text, &["ä", "b"]), Some((2, 12)));
        assert_eq!(line_and_column(text, &["c", "e"]), Some((3, 19)));
        assert_eq!(line_and_column(text, &["x"]), None);
        assert_eq!(line_and_column(text, &["f"]), None);
    }

    #[test]
    fn positions_account_for_multiline_values() {
        let text = "a = <<EOT\nb = 1\nEOT\nc = \"${x[\"d\"]}\"\ne = 2\n";
        assert_eq!(line_and_column(text, &["b"]), None);
        assert_eq!(line_and_column(text, &["c"]), Some((4, 1)));
        assert_eq!(line_and_column(text, &["e"]), Some((5, 1)));
    }

    #[test]
    fn repeated_key_keeps_first_position() {
        assert_eq!(line_and_column("a = 1\na = 2\n", &["a"]), Some((1, 1)));
        assert_eq!(line_and_column("a { b = 1 }\na { b = 1, c = 2 }\n", &["a", "b"]), Some((1, 5)));
        assert_eq!(
            line_and_column("a { b = 1 }\na { b = 1, c = 2 }\n", &["a", "c"]),
            Some((2, 12))
        );
    }
}
