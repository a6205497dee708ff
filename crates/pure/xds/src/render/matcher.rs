//! String and header matchers, for routes and RBAC.

use model::Str;

use crate::proto::{HeaderMatcher, RegexMatcher, StringMatcher, string_matcher::MatchPattern};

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
