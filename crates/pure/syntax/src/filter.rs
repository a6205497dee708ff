//! Filter expressions compatible with go-bexpr 0.1.2: `Node == "web-1" and Checks.Status !=
//! passing`.
//!
//! An expression is parsed into a syntax tree, type-checked against a row schema ([`Field`]), and
//! then evaluated against each row's JSON form. Expressions are untrusted input, so their length,
//! nesting depth, pattern memory and evaluation steps are all bounded.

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

use crate::pattern::{Budget, BudgetExceeded, Compiler, Dialect};
use compile::Predicate;
pub use error::{FilterError, Problem};
pub use schema::{Field, Kind};

/// Maximum length of an expression, in bytes.
pub const MAX_LENGTH: usize = 64 * 1024;
/// Maximum nesting depth of parentheses and `not`.
pub const MAX_DEPTH: usize = 100;
/// Maximum number of `matches` operators in an expression.
pub const MAX_PATTERNS: usize = 32;
/// Memory budget for compiling all patterns of an expression, in bytes.
pub const MAX_PATTERN_BYTES: usize = 2 << 20;
/// Maximum number of steps for [`Filter::matches`] (see [`Budget`]).
pub const MAX_SELECTOR_STEPS: u64 = 5_000_000;

/// A compiled filter expression, type-checked against a row schema.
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
    /// The compiled expression, or `None` for the empty expression, which matches every row.
    predicate: Option<Predicate>,
}

impl Filter {
    /// Compiles an expression against the schema `row`. An empty expression matches every row.
    ///
    /// Compilation detects syntax errors, unknown fields, invalid operators and mistyped values.
    /// Regular expressions must use Go's syntax, so that the selector of an ACL binding rule never
    /// grants more access than it would in Consul.
    pub fn new(text: &str, row: &'static [Field]) -> Result<Self, FilterError> {
        Self::compile(text, row, Compiler::new(Dialect::Go, MAX_PATTERN_BYTES))
    }

    /// Compiles an expression like [`Self::new`], for filters that are not used for access control.
    ///
    /// Regular expressions may use the wider [`Dialect::GoOrRust`] syntax, and share a memory
    /// budget of `pattern_bytes` bytes.
    pub fn for_listing(
        text: &str,
        row: &'static [Field],
        pattern_bytes: usize,
    ) -> Result<Self, FilterError> {
        Self::compile(text, row, Compiler::new(Dialect::GoOrRust, pattern_bytes))
    }

    fn compile(text: &str, row: &'static [Field], patterns: Compiler) -> Result<Self, FilterError> {
        if text.is_empty() {
            return Ok(Self { predicate: None });
        }
        let expression = parser::parse(text)?;
        Ok(Self { predicate: Some(compile::compile(expression, row, patterns)?) })
    }

    /// Returns `true` if the row, in its JSON form, matches. Returns `false` if evaluation exceeds
    /// [`MAX_SELECTOR_STEPS`], even if the expensive part is negated.
    ///
    /// A field that is missing, or whose type differs from the schema, is treated as its type's
    /// zero value: `""`, `0`, `false`, or an empty list or map.
    pub fn matches(&self, row: &Value) -> bool {
        self.evaluate(row, MAX_SELECTOR_STEPS).unwrap_or(false)
    }

    /// Like [`Self::matches`], with a budget of `max_steps`.
    ///
    /// # Errors
    /// Fails before starting a comparison that would exceed the budget.
    pub fn evaluate(&self, row: &Value, max_steps: u64) -> Result<bool, BudgetExceeded> {
        let Some(predicate) = &self.predicate else { return Ok(true) };
        predicate.evaluate(row, &mut Budget::new(max_steps))
    }
}

#[cfg(test)]
mod budget_tests;
#[cfg(test)]
mod tests;
