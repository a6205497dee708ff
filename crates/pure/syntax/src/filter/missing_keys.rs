//! Stricter handling of missing map keys, for expressions that grant access.
//!
//! go-bexpr evaluates `map.key matches "…"` and `map.key != ""` to true when the map lacks the key.
//! In a binding rule that would admit every client that leaves the claim out.

use serde_json::{Value, json};

use super::{
    Filter, Kind,
    compile::{Operand, Question, Test},
    expression::{Operator, Verb},
};
use crate::pattern::Budget;

impl Filter {
    /// In a top-level map of strings, a missing key satisfies no comparison that the empty string
    /// would fail. The result never accepts a row that `self` rejects.
    #[must_use]
    pub fn requiring_matched_keys(mut self) -> Self {
        self.test = self.test.map(|test| restrict(test, true));
        self
    }
}

/// Adds key presence guards to a predicate.
///
/// `positive` means that it is under an even number of `not`s. In that case a false result narrows
/// the whole expression; otherwise a true result does.
fn restrict(test: Test, positive: bool) -> Test {
    let each = |tests: Vec<Test>| -> Vec<Test> {
        tests.into_iter().map(|test| restrict(test, positive)).collect()
    };
    match test {
        Test::Not(operand) => Test::Not(Box::new(restrict(*operand, !positive))),
        Test::All(operands) => Test::All(each(operands)),
        Test::Any(operands) => Test::Any(each(operands)),
        Test::Ask(question) => match guard(&question, positive).map(Test::Ask) {
            Some(is_present) if positive => Test::All(vec![is_present, Test::Ask(question)]),
            Some(is_missing) => Test::Any(vec![is_missing, Test::Ask(question)]),
            None => Test::Ask(question),
        },
    }
}

/// Returns the guard `"key" in field` (`not in` unless `positive`) if a missing key would match
/// where the empty string would not.
fn guard(question: &Question, positive: bool) -> Option<Question> {
    let [map, key] = &question.selector[..] else { return None };
    let field = question.row.iter().find(|field| field.name == map)?;
    if !matches!(field.kind, Kind::Map(Kind::String)) {
        return None;
    }
    let test = Test::Ask(question.clone());
    let accepts = |entries: Value| {
        let result = test.is_true_of(&json!({ map: entries }), &mut Budget::new(u64::MAX));
        result.is_ok_and(|result| result == positive)
    };
    (accepts(json!({})) && !accepts(json!({ key: "" }))).then(|| Question {
        row: question.row,
        selector: vec![map.clone()],
        operator: Operator { verb: Verb::In, negated: !positive },
        operand: Operand::Text(key.clone()),
    })
}
