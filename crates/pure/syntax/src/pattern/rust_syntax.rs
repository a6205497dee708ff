//! Fallback for patterns that only Rust's `regex` crate accepts, such as `(?x)a b` or `\u{e9}`.
//! Earlier Proconsul releases parsed all patterns with that crate, so stored prepared query
//! templates and clients may still use its syntax.

use regex_syntax::ParserBuilder;

use super::{Budget, MAX_DEPTH, ParsedPattern};

/// Maximum length of a pattern in Rust's syntax, in bytes.
const MAX_LENGTH: usize = 4096;
/// Memory charged per character class, in bytes. This is the size of the largest Unicode table.
const CLASS_COST: usize = 8 * 1024;
/// Memory charged per character class that may be case-insensitive, in bytes. The charge is higher
/// because case folding visits every code point of the class.
const FOLDED_CLASS_COST: usize = 128 * 1024;

/// Parses a pattern in Rust's syntax. Returns `None` if the pattern is invalid, is too long or
/// exceeds the `memory` budget.
///
/// The `regex_syntax` parser cannot enforce a budget, so the worst-case cost is deducted before
/// parsing.
pub(super) fn parse(text: &str, memory: &mut Budget) -> Option<ParsedPattern> {
    let count = |marks: &[&str]| marks.iter().map(|mark| text.matches(mark).count()).sum::<usize>();
    let may_fold = text.contains("(?") && text.contains('i');
    let class_cost = if may_fold { FOLDED_CLASS_COST } else { CLASS_COST };
    let cost = class_cost * count(&["[", r"\p", r"\P"]) + CLASS_COST * count(&[r"\w", r"\W"]);
    if text.len() > MAX_LENGTH || memory.spend(cost as u64).is_err() {
        return None;
    }
    let hir = ParserBuilder::new().nest_limit(MAX_DEPTH).build().parse(text).ok()?;
    let groups = hir.properties().explicit_captures_len() + 1;
    Some(ParsedPattern { hir, first_group: 0, groups })
}
