//! HCL heredoc strings: `<<NAME … NAME`, and `<<-NAME`, which strips indentation.

use super::{HclError, cursor::Cursor};

/// The meaning of a line that has the closing marker followed by spaces or tabs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PaddedMarker {
    /// The line is part of the string, as for HashiCorp's parser.
    IsText,
    Closes,
}

/// Parses a heredoc from its first `<` through its closing marker. The newline after the marker is
/// not consumed.
///
/// For `<<`, the body is returned verbatim, followed by the indentation of the closing marker. For
/// `<<-`, that indentation is instead stripped from every line, provided that all lines start with
/// it.
pub(super) fn parse(cursor: &mut Cursor<'_>, padded: PaddedMarker) -> Result<String, HclError> {
    cursor.bump();
    if !cursor.eat('<') {
        return Err(cursor.error("heredoc expected second '<', didn't see it"));
    }
    let indented = cursor.eat('-');
    let name = cursor.take_while(|c| c == '_' || c.is_alphanumeric());
    if !name.is_empty() {
        cursor.take_while(|c| c == ' ' || c == '\t');
    }
    if cursor.peek().is_none() {
        return Err(cursor.error("heredoc not terminated"));
    }
    if cursor.peek() != Some('\n') {
        return Err(cursor.error("invalid characters in heredoc anchor"));
    }
    if name.is_empty() {
        return Err(cursor.error("zero-length heredoc anchor"));
    }
    cursor.bump();

    let body = cursor.rest();
    let mut first_padded = None;
    loop {
        let lines = cursor.consumed_since(body);
        let line = cursor.take_while(|c| c != '\n');
        let unpadded = line.trim_end_matches([' ', '\t']);
        let marker = if padded == PaddedMarker::Closes { unpadded } else { line };
        if let Some(margin) = closing_indent(marker, name) {
            return Ok(if indented {
                strip_indent(lines, margin)
            } else {
                lines.to_owned() + margin
            });
        }
        if first_padded.is_none() && closing_indent(unpadded, name).is_some() {
            first_padded = Some(cursor.position());
        }
        if cursor.bump().is_none() {
            return Err(match first_padded {
                Some(position) => position
                    .error("heredoc not terminated: remove the spaces after the closing marker"),
                None => cursor.error("heredoc not terminated"),
            });
        }
    }
}

/// Returns the indentation before the marker `name` if `line` closes the heredoc, and `None`
/// otherwise.
fn closing_indent<'a>(line: &'a str, name: &str) -> Option<&'a str> {
    let margin = line.trim_end_matches('\r').strip_suffix(name)?;
    let blank = |c: char| c.is_ascii_whitespace() || c == '\u{b}';
    margin.chars().all(blank).then_some(margin)
}

fn strip_indent(lines: &str, margin: &str) -> String {
    let stripped: Option<String> =
        lines.split_inclusive('\n').map(|line| line.strip_prefix(margin)).collect();
    stripped.unwrap_or_else(|| lines.to_owned())
}
