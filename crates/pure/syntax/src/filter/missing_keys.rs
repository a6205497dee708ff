//! Stricter handling of missing map keys, for expressions that grant access.
//!
//! go-bexpr evaluates `map.key matches "…"` and `map.key != ""` to `true` when the key is missing.
//! In a binding rule, this would admit every client that omits the claim.

use serde_json::{Value, json};

use super::{
    Filter, Kind,
    compile::{Comparison, Operand, Predicate},
    expression::{Operator, OperatorKind},
};
use crate::pattern::Budget;

impl Filter {
    /// Returns a filter that handles missing map keys more strictly.
    ///
    /// A comparison on a key that is missing from a top-level string map can contribute to a match
    /// only if it would also do so for an empty string. The returned filter never accepts a row
    /// that `self` rejects.
    #[must_use]
    pub fn with_strict_missing_keys(mut self) -> Self {
        self.predicate = self.predicate.map(|predicate| add_presence_guards(predicate, true));
        self
    }
}

/// Adds key presence checks to the map comparisons in `predicate`.
///
/// `positive` is `true` if the predicate is nested in an even number of `not` operators. The checks
/// must only make the expression stricter, so a missing key forces a positive comparison to `false`
/// and a negated one to `true`.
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

/// Returns a key presence check for `comparison`, or `None` if none is needed. A check is needed if
/// a missing map key would contribute to a match but an empty string would not.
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
