//! Patterns that only Rust's `regex` accepts, such as `(?x)a b` or `\u{e9}`. Earlier releases read
//! all patterns that way, so stored templates and clients may still use them.

use regex_syntax::ParserBuilder;

use super::{Budget, MAX_DEPTH, Parsed};

/// Maximum length of such a pattern, in bytes.
const MAX_LENGTH: usize = 4096;
/// Memory charged per class, in bytes: the size of the largest Unicode table.
const CLASS_COST: usize = 8 * 1024;
/// Memory charged per class that may be case-insensitive, because folding visits each of its code
/// points.
const FOLDED_CLASS_COST: usize = 128 * 1024;

/// Parses a pattern. The library's parser has no budget, so its worst case is charged first.
pub(super) fn parse(text: &str, memory: &mut Budget) -> Option<Parsed> {
    let count = |marks: &[&str]| marks.iter().map(|mark| text.matches(mark).count()).sum::<usize>();
    let may_fold = text.contains("(?") && text.contains('i');
    let class_cost = if may_fold { FOLDED_CLASS_COST } else { CLASS_COST };
    let cost = class_cost * count(&["[", r"\p", r"\P"]) + CLASS_COST * count(&[r"\w", r"\W"]);
    if text.len() > MAX_LENGTH || memory.spend(cost as u64).is_err() {
        return None;
    }
    let hir = ParserBuilder::new().nest_limit(MAX_DEPTH).build().parse(text).ok()?;
    let groups = hir.properties().explicit_captures_len() + 1;
    Some(Parsed { hir, first_group: 0, groups })
}
