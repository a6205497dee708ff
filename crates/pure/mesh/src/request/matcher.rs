//! Conditions on a request's path, headers and method, with the semantics of Envoy's matchers.

use std::collections::BTreeSet;

use http::{HeaderName, Method, header::HOST, request::Parts};
use model::Str;
use syntax::pattern::{Compiler, Dialect, Pattern};

use super::{head::FORWARDED_PROTO, mask::unmask};

/// Maximum memory of the regular expressions of one intention or route, in bytes.
const MAX_PATTERN_BYTES: usize = 8 << 20;

pub(super) const fn compiler() -> Compiler {
    Compiler::new(Dialect::Go, MAX_PATTERN_BYTES)
}

/// The text fields of a condition in a config entry. At most one is not empty.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TextSpec<'s> {
    pub(super) exact: &'s str,
    pub(super) prefix: &'s str,
    pub(super) suffix: &'s str,
    pub(super) contains: &'s str,
    pub(super) regex: &'s str,
    /// Applies to ASCII letters, and not to `regex`.
    pub(super) ignore_case: bool,
}

#[derive(Clone, Debug)]
pub(super) enum TextMatcher {
    Any,
    Literal { position: Position, text: Box<[u8]>, ignore_case: bool },
    Regex(Pattern),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Position {
    Whole,
    Start,
    End,
    Anywhere,
}

impl TextMatcher {
    pub(super) fn new(spec: TextSpec<'_>, compiler: &mut Compiler) -> Result<Self, String> {
        let TextSpec { exact, prefix, suffix, contains, regex, ignore_case } = spec;
        if !regex.is_empty() {
            return full_match(regex, compiler).map(Self::Regex);
        }
        let literals = [
            (Position::Whole, exact),
            (Position::Start, prefix),
            (Position::End, suffix),
            (Position::Anywhere, contains),
        ];
        Ok(match literals.into_iter().find(|(_, text)| !text.is_empty()) {
            Some((position, text)) => {
                Self::Literal { position, text: text.as_bytes().into(), ignore_case }
            }
            None => Self::Any,
        })
    }

    pub(super) fn matches(&self, value: &[u8]) -> bool {
        match self {
            Self::Any => true,
            Self::Regex(pattern) => str::from_utf8(value).is_ok_and(|text| pattern.is_match(text)),
            Self::Literal { position, text, ignore_case } => {
                let equals = |part: &[u8]| {
                    if *ignore_case { part.eq_ignore_ascii_case(text) } else { *part == **text }
                };
                let mut parts = value.windows(text.len());
                match position {
                    Position::Whole => equals(value),
                    Position::Start => parts.next().is_some_and(equals),
                    Position::End => parts.next_back().is_some_and(equals),
                    Position::Anywhere => parts.any(equals),
                }
            }
        }
    }
}

/// Compiles a pattern that must match the whole text, like RE2's `FullMatch`.
fn full_match(regex: &str, compiler: &mut Compiler) -> Result<Pattern, String> {
    let invalid = |error| format!("has an invalid regular expression {regex:?}: {error}");
    // The anchoring group would make an unbalanced pattern such as `a)|(b` valid.
    self::compiler().compile(regex).map_err(invalid)?;
    if let Some(problem) = re2_problem(regex) {
        return Err(format!("has an invalid regular expression {regex:?}: {problem}"));
    }
    compiler
        .compile(&format!(r"\A(?:{regex})\z"))
        // An unterminated `\Q` quotes the end of the group.
        .or_else(|error| compiler.compile(&format!(r"\A(?:{regex}\E)\z")).map_err(|_| error))
        .map_err(invalid)
}

/// Checks a valid Go pattern for the syntax that the RE2 in some supported Envoy rejects.
fn re2_problem(regex: &str) -> Option<&'static str> {
    /// The general categories, and the scripts that every version knows by these names.
    const CLASSES: &str = "Any C Cc Cf Co Cs L Ll Lm Lo Lt Lu M Mc Me Mn N Nd Nl No P Pc Pd Pe Pf Pi \
        Po Ps S Sc Sk Sm So Z Zl Zp Zs Arabic Armenian Bengali Common Cyrillic Devanagari Ethiopic \
        Georgian Greek Gujarati Gurmukhi Han Hangul Hebrew Hiragana Kannada Katakana Khmer Lao \
        Latin Malayalam Myanmar Sinhala Tamil Telugu Thai Tibetan";
    let mut names = BTreeSet::new();
    let mut characters = regex.chars();
    while let Some(character) = characters.next() {
        let rest = characters.as_str();
        if character == '(' && rest.starts_with("?<") {
            return Some("write a named group as (?P<name>...)");
        }
        let group = rest.strip_prefix("?P<").filter(|_| character == '(');
        if group.is_some_and(|group| !names.insert(group.split('>').next())) {
            return Some("two groups have the same name");
        }
        if character != '\\' {
            continue;
        }
        let escape = characters.next()?;
        let rest = characters.as_str();
        let class = match rest.strip_prefix('{') {
            Some(braced) => braced.trim_start_matches('^').split('}').next(),
            None => rest.get(..1),
        };
        match escape {
            'Q' => characters = rest.split_once(r"\E")?.1.chars(),
            'p' | 'P' if !CLASSES.split(' ').any(|known| Some(known) == class) => {
                return Some("write a Unicode class as a category such as Lu, or a common script");
            }
            _ => {}
        }
    }
    None
}

#[derive(Clone, Debug)]
enum Field {
    Header(HeaderName),
    Method,
    /// The path with the query.
    Target,
    /// A name that no request can have.
    Absent,
}

#[derive(Clone, Debug)]
pub(super) struct HeaderMatcher {
    field: Field,
    text: TextMatcher,
    invert: bool,
}

impl HeaderMatcher {
    pub(super) fn new(name: &str, text: TextMatcher, invert: bool) -> Result<Self, String> {
        if name.contains(['\0', '\r', '\n']) {
            return Err(format!("has an invalid header name {name:?}"));
        }
        let field = match &*name.to_ascii_lowercase() {
            ":method" => Field::Method,
            ":path" => Field::Target,
            ":authority" => Field::Header(HOST),
            ":scheme" => Field::Header(FORWARDED_PROTO),
            name => name.parse().map_or(Field::Absent, Field::Header),
        };
        Ok(Self { field, text, invert })
    }

    /// Tests the values of a repeated header one by one; a single match suffices.
    fn matches(&self, head: &Parts) -> bool {
        let is_match = match &self.field {
            Field::Method => Some(self.text.matches(head.method.as_str().as_bytes())),
            Field::Target => head
                .uri
                .path_and_query()
                .map(|target| self.text.matches(unmask(target.as_str()).as_bytes())),
            Field::Absent => None,
            Field::Header(name) => {
                let mut values = head.headers.get_all(name).iter().peekable();
                let is_present = values.peek().is_some();
                is_present.then(|| values.any(|value| self.text.matches(value.as_bytes())))
            }
        };
        match is_match {
            Some(is_match) => is_match != self.invert,
            // An absent header fails a condition on its value, even an inverted one.
            None => self.invert && matches!(self.text, TextMatcher::Any),
        }
    }
}

/// Conditions that a request must satisfy together.
#[derive(Clone, Debug)]
pub(super) struct Conditions {
    /// Applies to the path without the query.
    pub(super) path: TextMatcher,
    pub(super) headers: Vec<HeaderMatcher>,
    /// Empty for any method.
    pub(super) methods: Vec<Str>,
}

impl Conditions {
    pub(super) fn matches(&self, head: &Parts) -> bool {
        self.has_method(&head.method)
            && self.path.matches(unmask(head.uri.path()).as_bytes())
            && self.headers.iter().all(|header| header.matches(head))
    }

    fn has_method(&self, method: &Method) -> bool {
        self.methods.is_empty() || self.methods.iter().any(|listed| **listed == *method.as_str())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn regex(regex: &str) -> Result<TextMatcher, String> {
        TextMatcher::new(TextSpec { regex, ..TextSpec::default() }, &mut compiler())
    }

    #[test]
    fn regex_must_match_whole_text() {
        let matcher = regex("/a|/ab").unwrap();
        assert!(matcher.matches(b"/ab") && matcher.matches(b"/a"));
        assert!(!matcher.matches(b"/abc") && !matcher.matches(b"x/ab"));
        assert!(!regex("(?m)a$").unwrap().matches(b"a\nb"));
        assert!(regex(r"\Q/a.b").unwrap().matches(b"/a.b"));
        assert!(!regex(".*").unwrap().matches(b"\xff"));
    }

    #[test]
    fn rejects_patterns_that_re2_rejects() {
        for pattern in ["a)|(b", "(?=a)", r"(a)\1", "*", "(?x) a"] {
            assert!(regex(pattern).is_err(), "{pattern}");
        }
        for pattern in ["(?<a>b)", "(?P<a>b)(?P<a>c)", r"\p{Letter}", r"[\P{greek}]", r"\pl"] {
            assert!(regex(pattern).is_err(), "{pattern}");
        }
        assert!(regex(r"(?P<a>\pL)(?P<b>\p{^Greek})\\p\(?<\Q(?<\p\E").is_ok());
    }

    proptest! {
        #[test]
        fn literals_agree_with_string_methods(
            text in "[abAB]{1,3}",
            value in "[abAB]{0,5}",
            ignore_case: bool,
        ) {
            let fold = |text: &str| if ignore_case { text.to_lowercase() } else { text.to_owned() };
            let folded = fold(&value);
            let needle = fold(&text);
            let base = TextSpec { ignore_case, ..TextSpec::default() };
            for (spec, expected) in [
                (TextSpec { exact: &text, ..base }, folded == needle),
                (TextSpec { prefix: &text, ..base }, folded.starts_with(&needle)),
                (TextSpec { suffix: &text, ..base }, folded.ends_with(&needle)),
                (TextSpec { contains: &text, ..base }, folded.contains(&needle)),
                (TextSpec { regex: &text, ..base }, value == text),
            ] {
                let matcher = TextMatcher::new(spec, &mut compiler()).unwrap();
                prop_assert_eq!(matcher.matches(value.as_bytes()), expected, "{:?}", spec);
            }
        }
    }
}
