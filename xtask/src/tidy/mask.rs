//! Blanks out comments and literals in Rust source, so that lint rules match only code. Byte
//! offsets and line breaks are preserved.

/// Replaces comments, string literals and character literals with blanks.
pub(crate) fn mask(source: &str) -> String {
    let bytes = source.as_bytes();
    let mut out = Vec::with_capacity(bytes.len());
    let mut position = 0;
    while position < bytes.len() {
        let end = match literal_end(bytes, position) {
            Some(end) => end.min(bytes.len()),
            None => {
                out.push(bytes[position]);
                position += 1;
                continue;
            }
        };
        out.extend(bytes[position..end].iter().map(|&b| if b == b'\n' { b'\n' } else { b' ' }));
        position = end;
    }
    String::from_utf8_lossy(&out).into_owned()
}

/// Returns the end offset of the comment or literal that starts at the given offset, or `None` if
/// none starts there.
pub(super) fn literal_end(bytes: &[u8], position: usize) -> Option<usize> {
    let rest = &bytes[position..];
    let after_word = position > 0 && is_ident_byte(bytes[position - 1]);
    match rest {
        [b'/', b'/', ..] => {
            Some(position + rest.iter().position(|&b| b == b'\n').unwrap_or(rest.len()))
        }
        [b'/', b'*', ..] => Some(block_comment_end(bytes, position)),
        [b'"', ..] => Some(string_end(bytes, position + 1)),
        [b'\'', ..] => char_literal_end(bytes, position),
        [b'r', ..] if !after_word => raw_string_end(bytes, position + 1),
        [b'b' | b'c', b'r', ..] if !after_word => raw_string_end(bytes, position + 2),
        [b'b' | b'c', b'"', ..] if !after_word => Some(string_end(bytes, position + 2)),
        _ => None,
    }
}

fn is_ident_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_'
}

fn block_comment_end(bytes: &[u8], start: usize) -> usize {
    let (mut position, mut depth) = (start, 0);
    while position < bytes.len() {
        match &bytes[position..] {
            [b'/', b'*', ..] => (position, depth) = (position + 2, depth + 1),
            [b'*', b'/', ..] => (position, depth) = (position + 2, depth - 1),
            _ => position += 1,
        }
        if depth == 0 {
            break;
        }
    }
    position
}

fn string_end(bytes: &[u8], mut position: usize) -> usize {
    while position < bytes.len() {
        match bytes[position] {
            b'\\' => position += 2,
            b'"' => return position + 1,
            _ => position += 1,
        }
    }
    position
}

fn raw_string_end(bytes: &[u8], start: usize) -> Option<usize> {
    let hashes = bytes[start..].iter().take_while(|&&b| b == b'#').count();
    let mut position = start + hashes;
    if bytes.get(position) != Some(&b'"') {
        return None;
    }
    position += 1;
    while position < bytes.len() {
        let closing = &bytes[position + 1..];
        if bytes[position] == b'"'
            && closing.len() >= hashes
            && closing[..hashes].iter().all(|&b| b == b'#')
        {
            return Some(position + 1 + hashes);
        }
        position += 1;
    }
    Some(position)
}

/// Returns the end of a character literal, or `None` if the quote starts a lifetime.
fn char_literal_end(bytes: &[u8], position: usize) -> Option<usize> {
    if bytes.get(position + 1) == Some(&b'\\') {
        let close = bytes.get(position + 3..)?.iter().take(10).position(|&b| b == b'\'')?;
        return Some(position + 3 + close + 1);
    }
    // A UTF-8 character is at most four bytes long, so the closing quote must be within five bytes.
    let close = bytes[position + 1..].iter().take(5).position(|&b| b == b'\'')?;
    let text = std::str::from_utf8(&bytes[position + 1..position + 1 + close]).ok()?;
    (text.chars().count() == 1).then_some(position + 1 + close + 1)
}

/// Returns the byte ranges of `#[cfg(test)]` items in source whose comments and literals have been
/// blanked out.
pub(super) fn test_ranges(masked: &str) -> Vec<std::ops::Range<usize>> {
    let mut ranges = Vec::new();
    let mut from = 0;
    while let Some(found) = masked[from..].find("#[cfg(test)]") {
        let start = from + found;
        let end = item_end(masked, start);
        ranges.push(start..end);
        from = end.max(start + 1);
    }
    ranges
}

/// Blanks out `#[cfg(test)]` items in the output of [`mask`], preserving byte offsets and line
/// breaks.
pub(super) fn without_tests(masked: &str) -> String {
    let mut bytes = masked.as_bytes().to_vec();
    for range in test_ranges(masked) {
        bytes[range].iter_mut().filter(|b| **b != b'\n').for_each(|b| *b = b' ');
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Returns the offset just past the item that begins at `start`: after its closing brace, or its
/// semicolon if that comes first.
pub(super) fn item_end(masked: &str, start: usize) -> usize {
    let mut depth = 0usize;
    for (offset, byte) in masked.bytes().enumerate().skip(start) {
        match byte {
            b'{' => depth += 1,
            b'}' => {
                depth = depth.saturating_sub(1);
                if depth == 0 {
                    return offset + 1;
                }
            }
            b';' if depth == 0 => return offset + 1,
            _ => {}
        }
    }
    masked.len()
}

/// Returns the 1-based line number of a byte offset.
pub(super) fn line_of(text: &str, offset: usize) -> usize {
    text.bytes().take(offset).filter(|&b| b == b'\n').count() + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_and_literals_disappear_and_lines_stay() {
        let source = "let a = \"{ // \\\" }\"; // {\nlet b = r#\"{\"}\"#; /* { /* } */ { */ let c = '{';\nfn f<'a>(x: &'a str) {}\n";
        let masked = mask(source);
        assert_eq!(masked.len(), source.len());
        assert_eq!(masked.lines().count(), 3);
        assert_eq!(masked.matches('{').count(), 1, "{masked}");
        assert!(masked.contains("fn f<'a>(x: &'a str) {}"), "{masked}");
    }

    #[test]
    fn escaped_and_wide_characters_are_literals() {
        let masked = mask(r"x('\'', '{', b'\n', '\u{1F600}', '€', '\\') {");
        let code: String = masked.split_whitespace().collect();
        assert_eq!(code, "x(,,b,,,){");
    }

    #[test]
    fn test_modules_are_cut_out() {
        let masked = mask(
            "fn a() {}\n#[cfg(test)]\nmod tests { fn b() { if x {} } }\nfn c() {}\n#[cfg(test)]\nmod more;\nfn d() {}",
        );
        let product = without_tests(&masked);
        assert!(!product.contains("fn b") && !product.contains("more"), "{product}");
        assert!(product.contains("fn a") && product.contains("fn c") && product.contains("fn d"));
        assert_eq!(line_of(&product, product.find("fn c").unwrap_or(0)), 4);
    }
}
