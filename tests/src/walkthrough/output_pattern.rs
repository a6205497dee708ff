//! Matches a command's output against the output shown in the walkthrough document, line by line.
//!
//! Spacing is ignored because column widths depend on the randomized names. `…` matches any text
//! within a line. A line that contains only `…` matches any number of lines.

/// Returns `true` if `actual` matches `pattern`, ignoring spacing and treating `…` as a wildcard.
pub(super) fn output_matches(pattern: &str, actual: &str) -> bool {
    let (pattern, actual) = (normalized_lines(pattern), normalized_lines(actual));
    wildcard_match(
        &pattern,
        &actual,
        |line| line.trim() == "…",
        |pattern, actual| {
            let (pattern, actual): (Vec<char>, Vec<char>) =
                (pattern.chars().collect(), actual.chars().collect());
            wildcard_match(&pattern, &actual, |c| *c == '…', |a, b| a == b)
        },
    )
}

/// Splits `text` into non-blank lines with whitespace collapsed.
fn normalized_lines(text: &str) -> Vec<String> {
    let collapse_whitespace = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
    text.lines().map(collapse_whitespace).filter(|line| !line.is_empty()).collect()
}

/// Returns `true` if `items` matches a pattern with wildcards. On a mismatch, backtracks only to
/// the most recent wildcard, because earlier ones cannot produce a new match.
fn wildcard_match<P, I>(
    pattern: &[P],
    items: &[I],
    is_wildcard: impl Fn(&P) -> bool,
    equal: impl Fn(&P, &I) -> bool,
) -> bool {
    let (mut pattern_index, mut item_index, mut last_wildcard) = (0, 0, None);
    while item_index < items.len() {
        match pattern.get(pattern_index) {
            Some(part) if is_wildcard(part) => {
                last_wildcard = Some((pattern_index, item_index));
                pattern_index += 1;
            }
            Some(part) if equal(part, &items[item_index]) => {
                pattern_index += 1;
                item_index += 1;
            }
            _ => {
                let Some((wildcard, from)) = last_wildcard else { return false };
                last_wildcard = Some((wildcard, from + 1));
                pattern_index = wildcard + 1;
                item_index = from + 1;
            }
        }
    }
    pattern[pattern_index..].iter().all(is_wildcard)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pattern_must_match_entire_output() {
        for (pattern, actual, expected) in [
            ("Name  State\nx  ACTIVE", "Name     State \n\nx        ACTIVE\n", true),
            ("x  ACTIVE", "x  PENDING", false),
            ("x", "x\ny", false),
            ("x\ny", "x", false),
            ("eyJ…", "eyJhbGci", true),
            ("eyJ…", "token eyJ", false),
            ("a … c … e", "a b c d c e", true),
            ("a … c … e", "a b d e", false),
            ("[\n…\n\"State\": \"ACTIVE\",\n…\n]", "[\n{\n  \"State\": \"ACTIVE\",\n  }\n]", true),
            ("[\n…\n\"State\": \"ACTIVE\",\n…\n]", "[\n{\n  \"State\": \"FAILING\",\n}\n]", false),
            ("…\nlast", "first\nlast\nlast", true),
            ("", "", true),
            ("", "x", false),
            ("…", "", true),
        ] {
            assert_eq!(output_matches(pattern, actual), expected, "{pattern:?} and {actual:?}");
        }
    }
}
