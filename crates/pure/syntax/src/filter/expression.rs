//! Syntax tree of a filter expression, before type checking.

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Expression {
    Not(Box<Self>),
    /// Operands joined with `and`. The list is never empty.
    All(Vec<Self>),
    /// Operands joined with `or`. The list is never empty.
    Any(Vec<Self>),
    Match(Match),
}

/// A comparison on one field.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Match {
    /// Path of field names and map keys; never empty.
    pub(super) selector: Vec<String>,
    pub(super) operator: Operator,
    /// The operand as written; `None` for `is empty`.
    pub(super) value: Option<String>,
}

/// A comparison operator, optionally negated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Operator {
    pub(super) kind: OperatorKind,
    pub(super) negated: bool,
}

/// The kind of comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OperatorKind {
    Equal,
    /// The `in` operator, or `contains` with its operands swapped.
    In,
    IsEmpty,
    Matches,
}

impl Operator {
    /// Returns the operator's name for error messages.
    pub(super) const fn name(self) -> &'static str {
        match (self.kind, self.negated) {
            (OperatorKind::Equal, false) => "==",
            (OperatorKind::Equal, true) => "!=",
            (OperatorKind::In, false) => "in",
            (OperatorKind::In, true) => "not in",
            (OperatorKind::IsEmpty, false) => "is empty",
            (OperatorKind::IsEmpty, true) => "is not empty",
            (OperatorKind::Matches, false) => "matches",
            (OperatorKind::Matches, true) => "not matches",
        }
    }
}
