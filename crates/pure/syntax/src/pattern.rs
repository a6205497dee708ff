//! Regular expressions with the syntax and semantics of Go's `regexp`. Patterns come from clients,
//! so compilation memory and matching work are bounded.

mod budget;
mod class;
mod error;
mod escape;
mod parser;
mod rust_syntax;

use regex_automata::{meta::Regex, nfa::thompson::WhichCaptures};
use regex_syntax::hir::{Hir, HirKind};

pub use budget::{Budget, BudgetExceeded};
pub use error::PatternError;

/// Maximum length of a pattern, in bytes.
const MAX_LENGTH: usize = 64 * 1024;
/// Maximum size of the automaton of one pattern, in bytes.
const MAX_AUTOMATON_BYTES: usize = 1 << 20;
/// Maximum product of a compiled pattern's size, in bytes, and its number of capture groups. This
/// estimates the memory used by a search, which stores all group positions for every automaton
/// state.
const MAX_CAPTURE_BYTES: usize = 16 << 20;
/// Capacity of each pattern's lazy DFA cache, in bytes.
const DFA_CACHE_BYTES: usize = 256 * 1024;
/// Maximum nesting depth of groups and repetitions. Go allows 1,000 levels, but that depth would
/// overflow the stack in the recursive regex compiler.
const MAX_DEPTH: u32 = 64;

/// The syntax that patterns may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// Go's syntax only.
    Go,
    /// Go's syntax, with the syntax of Rust's `regex` crate as a fallback. Earlier Proconsul
    /// releases accepted the Rust syntax.
    GoOrRust,
}

/// A pattern compiler with a memory budget shared by all patterns of one request.
#[derive(Debug)]
pub struct Compiler {
    dialect: Dialect,
    /// Remaining budget, in bytes.
    memory: Budget,
}

/// A compiled, unanchored regular expression.
#[derive(Clone, Debug)]
pub struct Pattern {
    regex: Regex,
    /// Index of the capture group in `regex` that holds the whole match.
    first_group: usize,
    /// Number of capture groups in the source pattern, plus one for the whole match.
    groups: usize,
    /// Upper bound on the number of automaton states that are active at any one byte of the input.
    max_active_states: u64,
}

/// The syntax tree of a pattern. `first_group` and `groups` have the same meaning as in
/// [`Pattern`].
struct ParsedPattern {
    hir: Hir,
    first_group: usize,
    groups: usize,
}

impl Compiler {
    /// Creates a compiler whose patterns may use `max_bytes` of memory in total. The last pattern
    /// compiled may overshoot the limit by up to its own size.
    pub const fn new(dialect: Dialect, max_bytes: usize) -> Self {
        Self { dialect, memory: Budget::new(max_bytes as u64) }
    }

    /// Compiles a pattern without capture groups, for use with [`Pattern::is_match`].
    ///
    /// # Errors
    ///
    /// Fails if the pattern is invalid or exceeds the remaining budget.
    pub fn compile(&mut self, text: &str) -> Result<Pattern, PatternError> {
        self.build(text, WhichCaptures::Implicit)
    }

    fn build(&mut self, text: &str, captures: WhichCaptures) -> Result<Pattern, PatternError> {
        if text.len() > MAX_LENGTH {
            return Err(PatternError::TooLarge);
        }
        let ParsedPattern { hir, first_group, groups } = match parser::parse(text, &mut self.memory)
        {
            Err(error @ PatternError::Syntax(_)) if self.dialect == Dialect::GoOrRust => {
                rust_syntax::parse(text, &mut self.memory).ok_or(error)?
            }
            parsed => parsed?,
        };
        let remaining = usize::try_from(self.memory.remaining()).unwrap_or(usize::MAX);
        let config = Regex::config()
            .which_captures(captures)
            .nfa_size_limit(Some(remaining.min(MAX_AUTOMATON_BYTES)))
            .hybrid_cache_capacity(DFA_CACHE_BYTES)
            .onepass(false);
        let built = Regex::builder().configure(config).build_from_hir(&hir);
        let regex = built.map_err(|_| PatternError::TooLarge)?;
        if regex.memory_usage().saturating_mul(regex.captures_len()) > MAX_CAPTURE_BYTES {
            return Err(PatternError::TooLarge);
        }
        self.memory = Budget::new(remaining.saturating_sub(regex.memory_usage()) as u64);
        Ok(Pattern { regex, first_group, groups, max_active_states: max_active_states(&hir) })
    }
}

impl Pattern {
    /// Compiles a single pattern in [`Dialect::GoOrRust`], with capture groups.
    ///
    /// # Errors
    /// Fails if the pattern is invalid or too large.
    pub fn new(text: &str) -> Result<Self, PatternError> {
        Compiler::new(Dialect::GoOrRust, 2 * MAX_AUTOMATON_BYTES).build(text, WhichCaptures::All)
    }

    /// Returns the full match followed by each capture group, with `""` for a group that did not
    /// participate. Empty if there is no match.
    pub fn groups<'t>(&self, text: &'t str) -> Vec<&'t str> {
        let mut captures = self.regex.create_captures();
        self.regex.captures(text, &mut captures);
        if !captures.is_match() {
            return Vec::new();
        }
        let group = |index| captures.get_group(index).and_then(|span| text.get(span.range()));
        (self.first_group..)
            .take(self.groups)
            .map(|index| group(index).unwrap_or_default())
            .collect()
    }

    /// Returns `true` if the pattern matches anywhere in `text`.
    pub fn is_match(&self, text: &str) -> bool {
        self.regex.is_match(text)
    }

    /// Returns an upper bound on the steps that [`Self::is_match`] takes on `text`. A search cannot
    /// be interrupted, so callers deduct this cost from their budget before they search.
    pub const fn cost(&self, text: &str) -> u64 {
        self.max_active_states.saturating_mul(text.len() as u64 + 1)
    }

    /// Returns an upper bound on the steps taken by [`Self::groups`], including those for copying
    /// capture positions.
    pub const fn capture_cost(&self, text: &str) -> u64 {
        self.cost(text).saturating_mul(1 + self.groups as u64 / 8)
    }
}

/// Computes [`Pattern::max_active_states`]: the size of the pattern with its repetitions expanded.
fn max_active_states(hir: &Hir) -> u64 {
    let inner = hir.kind().subs().iter().map(max_active_states).fold(1, u64::saturating_add);
    match hir.kind() {
        HirKind::Literal(literal) => literal.0.len() as u64,
        HirKind::Repetition(repetition) => {
            inner.saturating_mul(repetition.max.unwrap_or(repetition.min).max(1).into())
        }
        _ => inner,
    }
}

#[cfg(test)]
mod tests;
