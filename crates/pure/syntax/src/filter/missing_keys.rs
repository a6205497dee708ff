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
    /// Returns a stricter filter in which a key missing from a top-level map of strings satisfies a
    /// comparison only if the empty string would too. The result never accepts a row that `self`
    /// rejects.
    #[must_use]
    pub fn with_strict_missing_keys(mut self) -> Self {
        self.predicate = self.predicate.map(|predicate| add_presence_guards(predicate, true));
        self
    }
}

/// Adds key presence guards to a predicate.
///
/// `positive` is `true` if the predicate is under an even number of `not`s. A guard must only make
/// the whole expression stricter, so it forces a positive predicate to false and a negated one to
/// true.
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

/// Returns the guard `"key" in field` (`not in` unless `positive`) if a missing key would match
/// where the empty string would not.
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
