//! Filter expression errors.

use super::{MAX_DEPTH, MAX_LENGTH, MAX_PATTERNS};

/// An invalid filter expression. The message starts with Consul's prefix, because clients depend on
/// it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Failed to create boolean expression evaluator: {0}")]
pub struct FilterError(#[from] pub Problem);

/// The cause of a [`FilterError`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    #[error("at character {column}: {message}")]
    Syntax {
        /// One-based position of the offending character.
        column: usize,
        message: String,
    },
    /// The expression exceeds [`MAX_LENGTH`] bytes.
    #[error("the expression is longer than {MAX_LENGTH} bytes")]
    TooLong,
    /// The expression nests deeper than [`MAX_DEPTH`].
    #[error("the expression nests deeper than {MAX_DEPTH} levels")]
    TooDeep,
    /// The expression has more than [`MAX_PATTERNS`] patterns.
    #[error("the expression has more than {MAX_PATTERNS} patterns")]
    TooManyPatterns,
    /// The selector names an unknown field.
    #[error("selector {selector:?} is not valid{}", valid_fields_hint(.fields))]
    Selector {
        /// The selector, up to and including the unknown name.
        selector: String,
        /// Field names that are valid in place of the unknown name. Empty if the parent is a
        /// scalar.
        fields: Vec<&'static str>,
    },
    /// The field's type does not support the operator.
    #[error("operator {operator:?} cannot be used with selector {selector:?}")]
    Operator { operator: &'static str, selector: String },
    /// The value cannot be parsed as the field's type.
    #[error("value {value:?} for selector {selector:?} is not a valid {expected}")]
    Value {
        value: String,
        selector: String,
        /// Name of the field's type.
        expected: &'static str,
    },
    /// The operand of `matches` is not a valid regular expression.
    #[error(
        "value {value:?} for selector {selector:?} is not a valid regular expression: {message}"
    )]
    Pattern { value: String, selector: String, message: String },
}

fn valid_fields_hint(fields: &[&str]) -> String {
    if fields.is_empty() { String::new() } else { format!(": use one of {}", fields.join(", ")) }
}
