//! String and header matchers, for routes and RBAC.

use model::Str;

use crate::{
    proto::{HeaderMatcher, RegexMatcher, StringMatcher, string_matcher::MatchPattern},
    release::Release,
};

/// The first Envoy known to compile patterns as Latin-1 in every patch release. Late patch releases
/// of older ones may do so too, but [`Release`] does not tell them from those that accept Unicode.
const LATIN1_PATTERNS: Release = Release(1, 40);

/// A constructor of a pattern from the user's text.
pub(super) type PatternKind = fn(String) -> MatchPattern;

/// Returns a pattern that must match the whole string.
pub(super) const fn regex(regex: String) -> MatchPattern {
    MatchPattern::SafeRegex(expression(regex))
}

pub(super) const fn expression(regex: String) -> RegexMatcher {
    RegexMatcher { regex, google_re2: None }
}

pub(super) const fn string(pattern: MatchPattern, ignore_case: bool) -> StringMatcher {
    StringMatcher { match_pattern: Some(pattern), ignore_case }
}

/// Returns a matcher for the first of `choices` that is set.
pub(super) fn first_set(
    choices: &[(&Str, PatternKind)],
    ignore_case: bool,
) -> Option<StringMatcher> {
    let (text, kind) = choices.iter().find(|(text, _)| !text.is_empty())?;
    Some(string(kind(text.to_string()), ignore_case))
}

/// Returns a matcher for a header's value or, without `value`, for its presence.
pub(super) fn header(name: &str, value: Option<StringMatcher>, invert: bool) -> HeaderMatcher {
    HeaderMatcher {
        name: name.into(),
        present_match: value.is_none().then_some(true),
        string_match: value,
        invert_match: invert,
    }
}

/// Returns `None` for an empty list, which matches every method.
pub(super) fn methods(methods: &[Str]) -> Option<HeaderMatcher> {
    let any_of = string(regex(methods.join("|")), false);
    (!methods.is_empty()).then(|| header(":method", Some(any_of), false))
}

/// Returns the reason that `envoy` may reject one of these valid patterns, which it reads as bytes.
pub(super) fn latin1_problem<'a>(
    patterns: impl IntoIterator<Item = &'a Str>,
    envoy: Release,
) -> Option<String> {
    let mut patterns = patterns.into_iter().filter(|_| envoy >= LATIN1_PATTERNS);
    let pattern = patterns.find(|pattern| needs_unicode(pattern))?;
    Some(format!(
        "Envoy matches bytes, and rejects the regular expression {pattern:?}; write a character \
         above \\xff as the escapes of its UTF-8 bytes"
    ))
}

/// Returns `true` for a numeric escape above 255, or one that starts a range to a character whose
/// first byte is smaller.
fn needs_unicode(pattern: &str) -> bool {
    let mut rest = pattern;
    while let Some((_, escape)) = rest.split_once('\\') {
        let Some((value, after)) = numeric_escape(escape) else {
            rest = match escape.strip_prefix('Q') {
                Some(quoted) => quoted.split_once(r"\E").map_or("", |(_, after)| after),
                None => escape.strip_prefix('\\').unwrap_or(escape),
            };
            continue;
        };
        let end = after.strip_prefix('-').and_then(|end| end.bytes().next());
        if value > end.filter(|byte| !byte.is_ascii()).unwrap_or(u8::MAX).into() {
            return true;
        }
        rest = after;
    }
    false
}

/// Parses the text after a backslash as `x{H...}`, `xHH` or three octal digits, and returns the
/// rest too.
fn numeric_escape(escape: &str) -> Option<(u32, &str)> {
    let (radix, (digits, rest)) = match escape.strip_prefix('x') {
        Some(hex) => match hex.strip_prefix('{') {
            Some(braced) => (16, braced.split_once('}')?),
            None => (16, hex.split_at_checked(2)?),
        },
        None => (8, escape.split_at_checked(3)?),
    };
    Some((u32::from_str_radix(digits, radix).ok()?, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_patterns_that_latin1_lacks() {
        for pattern in [r"\x{100}", r"a\\\x{4e2d}", r"\400", r"[\xe9-Ā]", r"[\351-中]", r"\Q\E\777"]
        {
            assert!(needs_unicode(pattern), "{pattern}");
            assert!(latin1_problem([&pattern.into()], Release(1, 39)).is_none());
        }
        for pattern in
            [r"\x{ff}\377\0\d", r"\\x{100}", r"\Q\x{100}", r"[é-Ā\x80-中\x00-\xff]", r"\"]
        {
            assert!(!needs_unicode(pattern), "{pattern}");
        }
    }
}
