//! Character classes with Go's semantics: `\w`, `\d` and `\s` are ASCII, classes do not nest and
//! have no set operators, and a dash that cannot form a range is a literal.

use std::sync::LazyLock;

use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, HirKind};

use super::{Budget, PatternError, escape};

const UNCLOSED_CLASS: PatternError = PatternError::Syntax("unclosed character class");
const UNKNOWN_CLASS: PatternError = PatternError::Syntax("unknown character class name");

/// Memory charged per range in a character class, in bytes.
const RANGE_BYTES: u64 = 8;

const DIGIT_RANGES: &[(char, char)] = &[('0', '9')];
const WORD_RANGES: &[(char, char)] = &[('0', '9'), ('A', 'Z'), ('_', '_'), ('a', 'z')];
const POSIX_CLASSES: [(&str, &[(char, char)]); 14] = [
    ("alnum", &[('0', '9'), ('A', 'Z'), ('a', 'z')]),
    ("alpha", &[('A', 'Z'), ('a', 'z')]),
    ("ascii", &[('\0', '\x7f')]),
    ("blank", &[('\t', '\t'), (' ', ' ')]),
    ("cntrl", &[('\0', '\x1f'), ('\x7f', '\x7f')]),
    ("digit", DIGIT_RANGES),
    ("graph", &[('!', '~')]),
    ("lower", &[('a', 'z')]),
    ("print", &[(' ', '~')]),
    ("punct", &[('!', '/'), (':', '@'), ('[', '`'), ('{', '~')]),
    ("space", &[('\t', '\r'), (' ', ' ')]),
    ("upper", &[('A', 'Z')]),
    ("word", WORD_RANGES),
    ("xdigit", &[('0', '9'), ('A', 'F'), ('a', 'f')]),
];

/// A superset of the few thousand characters that have case variants. Intersecting a large class
/// with this set before case folding makes folding about 100 times faster.
static CASED_CHARS: LazyLock<ClassUnicode> = LazyLock::new(|| {
    lookup_unicode_class(r"[\p{Cased}\p{Changes_When_Casemapped}]")
        .unwrap_or_else(ClassUnicode::empty)
});

/// A parser for character classes. It consumes input from `rest` and deducts the size of each class
/// from the `memory` budget.
pub(super) struct ClassParser<'t, 'p> {
    pub(super) rest: &'p mut &'t str,
    pub(super) memory: &'p mut Budget,
    pub(super) ignore_case: bool,
}

impl ClassParser<'_, '_> {
    /// Parses a bracketed class, from just after the `[` up to and including the `]`.
    pub(super) fn parse_bracketed(&mut self) -> Result<ClassUnicode, PatternError> {
        let is_negated = self.eat("^");
        let mut explicit = Vec::new();
        let mut named = Vec::new();
        let mut is_first = true;
        let mut may_have_posix = true;
        // A `]` at the start is a literal.
        while std::mem::take(&mut is_first) || !self.eat("]") {
            if may_have_posix && self.rest.starts_with("[:") {
                match self.parse_posix_class()? {
                    Some(class) => {
                        named.extend_from_slice(class.ranges());
                        continue;
                    }
                    // The remaining input has no `:]`. Stop looking for POSIX classes, because
                    // repeating the search at each `[:` would take quadratic time.
                    None => may_have_posix = false,
                }
            }
            match self.parse_class_escape()? {
                Some(class) => named.extend_from_slice(class.ranges()),
                None => explicit.extend(self.parse_range()?),
            }
        }
        let mut class = self.fold_and_negate(ClassUnicode::new(explicit), false)?;
        class.union(&ClassUnicode::new(named));
        if is_negated {
            class.negate();
        }
        Ok(class)
    }

    /// Parses a class escape such as `\d`, `\pL` or `\P{Greek}`, if one is next.
    pub(super) fn parse_class_escape(&mut self) -> Result<Option<ClassUnicode>, PatternError> {
        let Some((head, rest)) = self.rest.split_at_checked(2) else { return Ok(None) };
        let mut is_negated = head.ends_with(|letter: char| letter.is_ascii_uppercase());
        let (class, rest) = match head {
            r"\d" | r"\D" => (from_ranges(DIGIT_RANGES), rest),
            r"\w" | r"\W" => (from_ranges(WORD_RANGES), rest),
            r"\s" | r"\S" => (from_ranges(&[('\t', '\n'), ('\x0c', '\r'), (' ', ' ')]), rest),
            r"\p" | r"\P" => {
                let split = match rest.strip_prefix('{') {
                    Some(braced) => braced.split_once('}'),
                    None => rest.split_at_checked(1),
                };
                let (name, rest) = split.ok_or(UNKNOWN_CLASS)?;
                is_negated ^= name.starts_with('^');
                (unicode_class(name.strip_prefix('^').unwrap_or(name)).ok_or(UNKNOWN_CLASS)?, rest)
            }
            _ => return Ok(None),
        };
        *self.rest = rest;
        self.fold_and_negate(class, is_negated).map(Some)
    }

    /// Returns a class that matches `code_point` and, in case-insensitive mode, its case variants.
    /// The class is empty for a surrogate, which cannot occur in a string.
    pub(super) fn single_code_point(
        &mut self,
        code_point: u32,
    ) -> Result<ClassUnicode, PatternError> {
        let mut class = ClassUnicode::new(char_range(code_point, code_point));
        if self.ignore_case {
            class.case_fold_simple();
        }
        self.charge(class.ranges().len())?;
        Ok(class)
    }

    /// Parses `[:alpha:]` or `[:^alpha:]`. Returns `None` if no `:]` follows.
    fn parse_posix_class(&mut self) -> Result<Option<ClassUnicode>, PatternError> {
        let found = self.rest.strip_prefix("[:").and_then(|rest| rest.split_once(":]"));
        let Some((name, rest)) = found else { return Ok(None) };
        let plain = name.strip_prefix('^').unwrap_or(name);
        let (_, ranges) =
            POSIX_CLASSES.iter().find(|(known, _)| *known == plain).ok_or(UNKNOWN_CLASS)?;
        *self.rest = rest;
        self.fold_and_negate(from_ranges(ranges), name.starts_with('^')).map(Some)
    }

    fn parse_range(&mut self) -> Result<Option<ClassUnicodeRange>, PatternError> {
        let low = self.code_point()?;
        let is_range = !self.rest.starts_with("-]") && self.eat("-");
        let high = if is_range { self.code_point()? } else { low };
        if high < low {
            return Err(PatternError::Syntax(
                "invalid character class range: the end is before the start",
            ));
        }
        Ok(char_range(low, high))
    }

    fn code_point(&mut self) -> Result<u32, PatternError> {
        let mut chars = self.rest.chars();
        let (code_point, rest) = match chars.next().ok_or(UNCLOSED_CLASS)? {
            '\\' => escape::parse_escape(chars.as_str())?,
            other => (other.into(), chars.as_str()),
        };
        *self.rest = rest;
        Ok(code_point)
    }

    /// Applies case folding and then negation, in that order, so that `(?i)\W` matches neither `k`
    /// nor the Kelvin sign.
    fn fold_and_negate(
        &mut self,
        mut class: ClassUnicode,
        is_negated: bool,
    ) -> Result<ClassUnicode, PatternError> {
        self.charge(class.ranges().len())?;
        if self.ignore_case {
            let mut cased = CASED_CHARS.clone();
            cased.intersect(&class);
            self.charge(
                CASED_CHARS.ranges().len()
                    + cased.iter().map(|parse_range| parse_range.len()).sum::<usize>(),
            )?;
            cased.case_fold_simple();
            class.union(&cased);
        }
        if is_negated {
            class.negate();
        }
        Ok(class)
    }

    fn charge(&mut self, ranges: usize) -> Result<(), PatternError> {
        self.memory.spend(RANGE_BYTES * ranges as u64).map_err(|_| PatternError::TooLarge)
    }

    fn eat(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| *self.rest = rest).is_some()
    }
}

/// Returns the character range from `low` to `high`, with surrogates excluded, or `None` if it is
/// empty.
fn char_range(low: u32, high: u32) -> Option<ClassUnicodeRange> {
    let low = char::from_u32(low).unwrap_or('\u{e000}');
    let high = char::from_u32(high).unwrap_or('\u{d7ff}');
    (low <= high).then(|| ClassUnicodeRange::new(low, high))
}

fn from_ranges(ranges: &[(char, char)]) -> ClassUnicode {
    ClassUnicode::new(ranges.iter().map(|(low, high)| ClassUnicodeRange::new(*low, *high)))
}

/// Looks up a general category or script, the only Unicode properties that Go supports.
fn unicode_class(name: &str) -> Option<ClassUnicode> {
    if !name.bytes().all(|byte| byte.is_ascii_alphabetic() || b"_- ".contains(&byte)) {
        return None;
    }
    if ["Cs", "Surrogate"].iter().any(|known| known.eq_ignore_ascii_case(name)) {
        return Some(ClassUnicode::empty());
    }
    ["gc", "sc"]
        .iter()
        .find_map(|property| lookup_unicode_class(&format!(r"\p{{{property}={name}}}")))
}

/// Looks up a class such as `\p{Greek}` in the Unicode tables of `regex_syntax`. That crate exposes
/// its tables only through its parser.
fn lookup_unicode_class(class: &str) -> Option<ClassUnicode> {
    match regex_syntax::parse(class).ok()?.into_kind() {
        HirKind::Class(Class::Unicode(class)) => Some(class),
        HirKind::Literal(literal) => {
            let only = str::from_utf8(&literal.0).ok()?.chars().next()?;
            Some(from_ranges(&[(only, only)]))
        }
        _ => None,
    }
}
