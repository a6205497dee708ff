//! Evaluates a compiled expression against a row.

use serde_json::Value;

use super::{
    Kind,
    compile::{Operand, Question, Test},
    expression::Verb,
};
use crate::pattern::{Budget, TooCostly};

/// Number of bytes that a plain string comparison processes per budget step.
const BYTES_PER_STEP: usize = 16;

impl Test {
    /// Evaluates the predicate. An exhausted budget aborts the whole evaluation, so `not` cannot
    /// turn it into a match.
    pub(super) fn is_true_of(&self, row: &Value, budget: &mut Budget) -> Result<bool, TooCostly> {
        match self {
            Self::Not(operand) => Ok(!operand.is_true_of(row, budget)?),
            Self::All(operands) => Ok(!any(operands, |one| Ok(!one.is_true_of(row, budget)?))?),
            Self::Any(operands) => any(operands, |one| one.is_true_of(row, budget)),
            Self::Ask(question) => {
                question.walk(Kind::Object(question.row), row, &question.selector, budget)
            }
        }
    }
}

fn any<T>(
    items: impl IntoIterator<Item = T>,
    mut holds: impl FnMut(T) -> Result<bool, TooCostly>,
) -> Result<bool, TooCostly> {
    for item in items {
        if holds(item)? {
            return Ok(true);
        }
    }
    Ok(false)
}

impl Question {
    /// Follows the remaining selector to its field and applies the comparison.
    fn walk(
        &self,
        kind: Kind,
        value: &Value,
        selector: &[String],
        budget: &mut Budget,
    ) -> Result<bool, TooCostly> {
        let Some((name, rest)) = selector.split_first() else {
            budget.spend(self.operand.cost(value))?;
            return Ok(self.ask(kind, value));
        };
        budget.spend(cost_of_reading(name))?;
        match kind {
            Kind::Object(fields) => {
                let Some(field) = fields.iter().find(|field| field.name == name) else {
                    return Ok(false);
                };
                self.walk(field.kind, value.get(field.name).unwrap_or(&Value::Null), rest, budget)
            }
            Kind::Map(element) => match value.get(name) {
                Some(member) => self.walk(*element, member, rest, budget),
                None => Ok(self.without_key()),
            },
            Kind::List(element) => {
                let elements = value.as_array().into_iter().flatten();
                any(elements, |item| self.walk(*element, item, selector, budget))
            }
            _ => Ok(false),
        }
    }

    /// Returns the result for a missing map key. `matches` yields `true`, as in go-bexpr 0.1.2.
    fn without_key(&self) -> bool {
        match self.operator.verb {
            Verb::Equal | Verb::In => self.operator.negated,
            Verb::IsEmpty => !self.operator.negated,
            Verb::Matches => true,
        }
    }

    fn ask(&self, kind: Kind, value: &Value) -> bool {
        let answer = match self.operator.verb {
            Verb::Equal => self.operand.equals(value),
            Verb::In => self.operand.is_in(kind, value),
            Verb::IsEmpty => match value {
                Value::Array(list) => list.is_empty(),
                Value::Object(map) => map.is_empty(),
                _ => true,
            },
            Verb::Matches => self.operand.matches(text(value)),
        };
        answer != self.operator.negated
    }
}

impl Operand {
    /// Returns an upper bound on the steps needed to compare with `value`.
    fn cost(&self, value: &Value) -> u64 {
        match (self, value) {
            (Self::Pattern(pattern), _) => pattern.cost(text(value)),
            (_, Value::Array(list)) => list.iter().map(|one| cost_of_reading(text(one))).sum(),
            (Self::Text(wanted), _) => cost_of_reading(wanted) + cost_of_reading(text(value)),
            _ => 1,
        }
    }

    fn equals(&self, value: &Value) -> bool {
        match self {
            Self::Text(wanted) => text(value) == wanted,
            Self::Bool(wanted) => value.as_bool().unwrap_or_default() == *wanted,
            Self::Int(wanted) if value.is_number() => value.as_i64() == Some(*wanted),
            Self::Int(wanted) => *wanted == 0,
            Self::Float(wanted) => value.as_f64().unwrap_or_default() == *wanted,
            Self::Nothing | Self::Pattern(_) => false,
        }
    }

    fn is_in(&self, kind: Kind, value: &Value) -> bool {
        match (kind, self) {
            (Kind::List(_), _) => {
                value.as_array().into_iter().flatten().any(|element| self.equals(element))
            }
            (Kind::Map(_), Self::Text(key)) => value.get(key).is_some(),
            (_, Self::Text(part)) => text(value).contains(part.as_str()),
            _ => false,
        }
    }

    fn matches(&self, text: &str) -> bool {
        matches!(self, Self::Pattern(regex) if regex.is_match(text))
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn cost_of_reading(text: &str) -> u64 {
    (1 + text.len() / BYTES_PER_STEP) as u64
}
