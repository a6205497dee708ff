//! A stricter `matches` for expressions that grant access.
//!
//! go-bexpr evaluates `map.key matches "…"` to true when the map lacks the key. In a binding rule
//! that would admit every client that leaves the claim out.

use super::{
    Filter, Kind,
    compile::{Operand, Question, Test},
    expression::{Operator, Verb},
};

impl Filter {
    /// Makes `field.key matches PATTERN` require the key, where `field` is a top-level map, unless
    /// the pattern matches the empty string. The result never accepts a row that `self` rejects.
    #[must_use]
    pub fn requiring_matched_keys(mut self) -> Self {
        self.test = self.test.map(|test| restrict(test, true));
        self
    }
}

/// `positive`: the test is below an even number of `not`s. Restricting any other test would make
/// the whole expression accept more.
fn restrict(test: Test, positive: bool) -> Test {
    let each = |tests: Vec<Test>| -> Vec<Test> {
        tests.into_iter().map(|test| restrict(test, positive)).collect()
    };
    match test {
        Test::Not(operand) => Test::Not(Box::new(restrict(*operand, !positive))),
        Test::All(operands) => Test::All(each(operands)),
        Test::Any(operands) => Test::Any(each(operands)),
        Test::Ask(question) => match key_is_present(&question).filter(|_| positive) {
            Some(guard) => Test::All(vec![Test::Ask(guard), Test::Ask(question)]),
            None => Test::Ask(question),
        },
    }
}

/// The test `"key" in field` that a `matches` needs, if it needs one.
fn key_is_present(question: &Question) -> Option<Question> {
    let (Operand::Pattern(pattern), [map, key]) = (&question.operand, &question.selector[..])
    else {
        return None;
    };
    let field = question.row.iter().find(|field| field.name == map)?;
    if question.operator.negated || !matches!(field.kind, Kind::Map(_)) || pattern.is_match("") {
        return None;
    }
    let mut guard = question.clone();
    guard.selector = vec![map.clone()];
    guard.operator = Operator { verb: Verb::In, negated: false };
    guard.operand = Operand::Text(key.clone());
    Some(guard)
}
