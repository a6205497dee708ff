//! Stricter handling of missing map keys, for expressions that grant access.
//!
//! go-bexpr evaluates `map.key matches "…"` and `map.key != ""` to true when the map lacks the key.
//! In a binding rule that would admit every client that leaves the claim out.

use serde_json::{Value, json};

use super::{
    Filter, Kind,
    compile::{Comparison, Operand, Predicate},
    expression::{Operator, OperatorKind},
};
use crate::pattern::Budget;

impl Filter {
    /// Returns a stricter version of this filter.
    ///
    /// If a key is missing from a top-level map of strings, a comparison on that key can contribute
    /// to a match only if the comparison would also do so for an empty string. The returned filter
    /// never accepts a row that `self` rejects.
    #[must_use]
    pub fn with_strict_missing_keys(mut self) -> Self {
        self.predicate = self.predicate.map(|predicate| add_presence_guards(predicate, true));
        self
    }
}

/// Adds checks for the presence of map keys to the comparisons in `predicate`.
///
/// `positive` is `true` if the predicate is nested in an even number of `not` operators. The checks
/// must only make the whole expression stricter. A missing key therefore forces a positive
/// comparison to false and a negated comparison to true.
fn add_presence_guards(predicate: Predicate, positive: bool) -> Predicate {
    let restrict_all = |predicates: Vec<Predicate>| -> Vec<Predicate> {
        predicates.into_iter().map(|predicate| add_presence_guards(predicate, positive)).collect()
    };
    match predicate {
        Predicate::Not(operand) => {
            Predicate::Not(Box::new(add_presence_guards(*operand, !positive)))
        }
        Predicate::All(operands) => Predicate::All(restrict_all(operands)),
        Predicate::Any(operands) => Predicate::Any(restrict_all(operands)),
        Predicate::Compare(comparison) => {
            match presence_guard(&comparison, positive).map(Predicate::Compare) {
                Some(is_present) if positive => {
                    Predicate::All(vec![is_present, Predicate::Compare(comparison)])
                }
                Some(is_missing) => {
                    Predicate::Any(vec![is_missing, Predicate::Compare(comparison)])
                }
                None => Predicate::Compare(comparison),
            }
        }
    }
}

/// Returns a key presence check for `comparison`, if a missing map key would contribute to a match
/// while an empty string would not.
///
/// The check is `"key" in field` if `positive` is `true`, and `"key" not in field` otherwise.
fn presence_guard(comparison: &Comparison, positive: bool) -> Option<Comparison> {
    let [map, key] = &comparison.selector[..] else { return None };
    let field = comparison.row.iter().find(|field| field.name == map)?;
    if !matches!(field.kind, Kind::Map(Kind::String)) {
        return None;
    }
    let predicate = Predicate::Compare(comparison.clone());
    let accepts = |entries: Value| {
        let result = predicate.evaluate(&json!({ map: entries }), &mut Budget::new(u64::MAX));
        result.is_ok_and(|result| result == positive)
    };
    (accepts(json!({})) && !accepts(json!({ key: "" }))).then(|| Comparison {
        row: comparison.row,
        selector: vec![map.clone()],
        operator: Operator { kind: OperatorKind::In, negated: !positive },
        operand: Operand::Text(key.clone()),
    })
}
