//! Extracts line comments and their positions from Rust source.

use super::mask::literal_end;

/// A block of consecutive line comments.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Comment {
    /// The 1-based line number at which the comment starts.
    line: usize,
    /// The comment text without the leading slashes, with line breaks preserved.
    pub(super) text: String,
}

impl Comment {
    /// Returns the 1-based source line of a byte offset in the text.
    pub(super) fn line_of(&self, offset: usize) -> usize {
        self.line + self.text.bytes().take(offset).filter(|&b| b == b'\n').count()
    }
}

/// Returns all line comments in order, ignoring slashes inside literals.
pub(super) fn extract_comments(source: &str) -> Vec<Comment> {
    let bytes = source.as_bytes();
    let mut found: Vec<Comment> = Vec::new();
    let (mut offset, mut line) = (0, 1);
    while offset < bytes.len() {
        let end = literal_end(bytes, offset).unwrap_or(offset + 1).min(bytes.len());
        if bytes[offset..].starts_with(b"//") {
            let text = source[offset..end].trim_start_matches(['/', '!']).trim();
            match found.last_mut() {
                Some(last) if last.line_of(usize::MAX) + 1 == line => {
                    last.text.push('\n');
                    last.text.push_str(text);
                }
                _ => found.push(Comment { line, text: text.to_owned() }),
            }
        }
        line += bytes[offset..end].iter().filter(|&&b| b == b'\n').count();
        offset = end;
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn joins_consecutive_lines_and_ignores_literals() {
        let source =
            "//! One\n//! two.\n\nlet a = \"// no\n\"; // Three.\n/* four */ '/'; r#\"// no\"#\n";
        let found = extract_comments(source);
        let texts: Vec<(usize, &str)> = found.iter().map(|c| (c.line, &*c.text)).collect();
        assert_eq!(texts, [(1, "One\ntwo."), (5, "Three.")]);
        assert_eq!(found[0].line_of(5), 2);
    }
}
