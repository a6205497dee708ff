//! Evaluation of a compiled expression against a row.

use serde_json::Value;

use super::{
    Kind,
    compile::{Comparison, Operand, Predicate},
    expression::OperatorKind,
};
use crate::pattern::{Budget, BudgetExceeded};

/// Number of bytes that a plain string comparison processes per budget step.
const BYTES_PER_STEP: usize = 16;

impl Predicate {
    /// Evaluates the predicate. An exhausted budget aborts the whole evaluation, so `not` cannot
    /// turn it into a match.
    pub(super) fn evaluate(
        &self,
        row: &Value,
        budget: &mut Budget,
    ) -> Result<bool, BudgetExceeded> {
        match self {
            Self::Not(operand) => Ok(!operand.evaluate(row, budget)?),
            Self::All(operands) => Ok(!try_any(operands, |item| Ok(!item.evaluate(row, budget)?))?),
            Self::Any(operands) => try_any(operands, |item| item.evaluate(row, budget)),
            Self::Compare(comparison) => comparison.evaluate_at(
                Kind::Object(comparison.row),
                row,
                &comparison.selector,
                budget,
            ),
        }
    }
}

fn try_any<T>(
    items: impl IntoIterator<Item = T>,
    mut predicate: impl FnMut(T) -> Result<bool, BudgetExceeded>,
) -> Result<bool, BudgetExceeded> {
    for item in items {
        if predicate(item)? {
            return Ok(true);
        }
    }
    Ok(false)
}

impl Comparison {
    /// Descends from `value` along the remaining `selector` path, and applies the comparison to the
    /// selected field.
    fn evaluate_at(
        &self,
        kind: Kind,
        value: &Value,
        selector: &[String],
        budget: &mut Budget,
    ) -> Result<bool, BudgetExceeded> {
        let Some((name, rest)) = selector.split_first() else {
            budget.spend(self.operand.cost(value))?;
            return Ok(self.compare(kind, value));
        };
        budget.spend(scan_cost(name))?;
        match kind {
            Kind::Object(fields) => {
                let Some(field) = fields.iter().find(|field| field.name == name) else {
                    return Ok(false);
                };
                self.evaluate_at(
                    field.kind,
                    value.get(field.name).unwrap_or(&Value::Null),
                    rest,
                    budget,
                )
            }
            Kind::Map(element) => match value.get(name) {
                Some(member) => self.evaluate_at(*element, member, rest, budget),
                None => Ok(self.missing_key_result()),
            },
            Kind::List(element) => {
                let elements = value.as_array().into_iter().flatten();
                try_any(elements, |item| self.evaluate_at(*element, item, selector, budget))
            }
            _ => Ok(false),
        }
    }

    /// Returns the result of the comparison when the selected map key is missing. Both `matches`
    /// and `not matches` yield `true`, as in go-bexpr 0.1.2.
    fn missing_key_result(&self) -> bool {
        match self.operator.kind {
            OperatorKind::Equal | OperatorKind::In => self.operator.negated,
            OperatorKind::IsEmpty => !self.operator.negated,
            OperatorKind::Matches => true,
        }
    }

    fn compare(&self, kind: Kind, value: &Value) -> bool {
        let result = match self.operator.kind {
            OperatorKind::Equal => self.operand.equals(value),
            OperatorKind::In => self.operand.is_in(kind, value),
            OperatorKind::IsEmpty => match value {
                Value::Array(list) => list.is_empty(),
                Value::Object(map) => map.is_empty(),
                _ => true,
            },
            OperatorKind::Matches => self.operand.matches(str_or_empty(value)),
        };
        result != self.operator.negated
    }
}

impl Operand {
    /// Returns an upper bound on the steps needed to compare with `value`.
    fn cost(&self, value: &Value) -> u64 {
        match (self, value) {
            (Self::Pattern(pattern), _) => pattern.cost(str_or_empty(value)),
            (_, Value::Array(list)) => list.iter().map(|item| scan_cost(str_or_empty(item))).sum(),
            (Self::Text(expected), _) => scan_cost(expected) + scan_cost(str_or_empty(value)),
            _ => 1,
        }
    }

    fn equals(&self, value: &Value) -> bool {
        match self {
            Self::Text(expected) => str_or_empty(value) == expected,
            Self::Bool(expected) => value.as_bool().unwrap_or_default() == *expected,
            Self::Int(expected) if value.is_number() => value.as_i64() == Some(*expected),
            Self::Int(expected) => *expected == 0,
            Self::Float(expected) => value.as_f64().unwrap_or_default() == *expected,
            Self::Absent | Self::Pattern(_) => false,
        }
    }

    fn is_in(&self, kind: Kind, value: &Value) -> bool {
        match (kind, self) {
            (Kind::List(_), _) => {
                value.as_array().into_iter().flatten().any(|element| self.equals(element))
            }
            (Kind::Map(_), Self::Text(key)) => value.get(key).is_some(),
            (_, Self::Text(part)) => str_or_empty(value).contains(part.as_str()),
            _ => false,
        }
    }

    fn matches(&self, text: &str) -> bool {
        matches!(self, Self::Pattern(regex) if regex.is_match(text))
    }
}

fn str_or_empty(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn scan_cost(text: &str) -> u64 {
    (1 + text.len() / BYTES_PER_STEP) as u64
}
