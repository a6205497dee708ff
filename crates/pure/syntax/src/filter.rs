//! Filter expressions, as go-bexpr 0.1.2 reads them:
//! `Node == "web-1" and Checks.Status != passing`.

mod compile;
mod error;
mod evaluate;
mod expression;
mod literal;
mod missing_keys;
mod parser;
mod scanner;
mod schema;

use serde_json::Value;

use crate::pattern::{Budget, Compiler, Dialect, TooCostly};
use compile::Test;
pub use error::{FilterError, Problem};
pub use schema::{Field, Kind};

/// The longest expression that is read, in bytes.
pub const MAX_LENGTH: usize = 64 * 1024;
/// How deep parentheses and `not` may nest.
pub const MAX_DEPTH: usize = 100;
/// How many `matches` an expression may hold.
pub const MAX_PATTERNS: usize = 32;
/// Memory for compiling all patterns of an expression, in bytes.
pub const MAX_PATTERN_BYTES: usize = 2 << 20;
/// Maximum work of [`Filter::matches`], in steps (see [`Budget`]).
pub const MAX_SELECTOR_STEPS: u64 = 5_000_000;

/// An expression checked against the fields of a kind of row, ready to be asked about each row.
///
/// ```
/// use serde_json::json;
/// use syntax::filter::{Field, Filter, Kind};
/// static NODE: [Field; 3] = [
///     Field::new("Node", Kind::String),
///     Field::new("Meta", Kind::Map(&Kind::String)),
///     Field::new("Checks", Kind::List(&Kind::Object(&CHECK))),
/// ];
/// static CHECK: [Field; 1] = [Field::new("Status", Kind::String)];
///
/// let filter = Filter::new(r#"Meta.rack == "7" and Checks.Status == passing"#, &NODE)?;
/// let passing = json!({ "Status": "passing" });
/// let critical = json!({ "Status": "critical" });
/// assert!(filter.matches(&json!({ "Meta": { "rack": "7" }, "Checks": [critical, passing] })));
/// assert!(!filter.matches(&json!({ "Meta": null, "Checks": [passing] })));
///
/// let error = Filter::new("Nope == 1", &NODE).unwrap_err().to_string();
/// assert!(error.starts_with("Failed to create boolean expression evaluator: "));
/// # Ok::<(), syntax::filter::FilterError>(())
/// ```
#[derive(Clone, Debug)]
pub struct Filter {
    /// `None` keeps every row.
    test: Option<Test>,
}

impl Filter {
    /// Reads an expression about rows that have these fields. The empty text keeps every row.
    ///
    /// Everything that can be wrong with an expression is found here: its syntax, a field or
    /// operator that does not exist, a value that is none of the field's type.
    /// Patterns must be valid in Go, so that a binding selector grants no more than in Consul.
    pub fn new(text: &str, row: &'static [Field]) -> Result<Self, FilterError> {
        Self::compile(text, row, Compiler::new(Dialect::Go, MAX_PATTERN_BYTES))
    }

    /// Like [`Self::new`], for filters that decide nothing about access: patterns may also use
    /// [`Dialect::GoOrRust`], and share `pattern_bytes` of memory.
    pub fn for_listing(
        text: &str,
        row: &'static [Field],
        pattern_bytes: usize,
    ) -> Result<Self, FilterError> {
        Self::compile(text, row, Compiler::new(Dialect::GoOrRust, pattern_bytes))
    }

    fn compile(text: &str, row: &'static [Field], patterns: Compiler) -> Result<Self, FilterError> {
        if text.is_empty() {
            return Ok(Self { test: None });
        }
        let expression = parser::parse(text)?;
        Ok(Self { test: Some(compile::compile(expression, row, patterns)?) })
    }

    /// Whether the expression is true of that row, given in its JSON form. False if finding out
    /// takes more than [`MAX_SELECTOR_STEPS`], also when the costly part is negated.
    ///
    /// A field that the row lacks, or that has another type than the description says, counts as
    /// the zero value of its type: `""`, `0`, `false`, an empty list or map.
    pub fn matches(&self, row: &Value) -> bool {
        self.evaluate(row, MAX_SELECTOR_STEPS).unwrap_or(false)
    }

    /// Like [`Self::matches`], in at most `max_steps`.
    ///
    /// # Errors
    /// When the row needs more steps. The comparison that would exceed them is not started.
    pub fn evaluate(&self, row: &Value, max_steps: u64) -> Result<bool, TooCostly> {
        let Some(test) = &self.test else { return Ok(true) };
        test.is_true_of(row, &mut Budget::new(max_steps))
    }
}

#[cfg(test)]
mod budget_tests;
#[cfg(test)]
mod tests;
