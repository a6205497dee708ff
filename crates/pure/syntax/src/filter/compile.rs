//! Type checking of an expression against the row schema, and conversion of its operands to typed
//! values.

use super::{
    Field, Kind, MAX_PATTERNS, Problem,
    expression::{Expression, Match, Operator, OperatorKind},
    literal,
};
use crate::{
    pattern::{self, Pattern},
    strconv::parse_bool,
};

/// A type-checked expression, ready for evaluation.
#[derive(Clone, Debug)]
pub(super) enum Predicate {
    Not(Box<Self>),
    All(Vec<Self>),
    Any(Vec<Self>),
    Compare(Comparison),
}

/// A comparison on one field.
#[derive(Clone, Debug)]
pub(super) struct Comparison {
    /// Schema of the top-level row.
    pub(super) row: &'static [Field],
    pub(super) selector: Vec<String>,
    pub(super) operator: Operator,
    pub(super) operand: Operand,
}

/// The right-hand side of a comparison, converted to the field's type.
#[derive(Clone, Debug)]
pub(super) enum Operand {
    Absent,
    Text(String),
    Bool(bool),
    Int(i64),
    Float(f64),
    Pattern(Pattern),
}

pub(super) fn compile(
    expression: Expression,
    row: &'static [Field],
    regexps: pattern::Compiler,
) -> Result<Predicate, Problem> {
    Compiler { row, pattern_count: 0, regexps }.compile_predicate(expression)
}

struct Compiler {
    row: &'static [Field],
    pattern_count: usize,
    regexps: pattern::Compiler,
}

impl Compiler {
    fn compile_predicate(&mut self, expression: Expression) -> Result<Predicate, Problem> {
        Ok(match expression {
            Expression::Not(operand) => Predicate::Not(Box::new(self.compile_predicate(*operand)?)),
            Expression::All(operands) => Predicate::All(self.compile_predicates(operands)?),
            Expression::Any(operands) => Predicate::Any(self.compile_predicates(operands)?),
            Expression::Match(comparison) => {
                Predicate::Compare(self.compile_comparison(comparison)?)
            }
        })
    }

    fn compile_predicates(
        &mut self,
        expressions: Vec<Expression>,
    ) -> Result<Vec<Predicate>, Problem> {
        expressions.into_iter().map(|expression| self.compile_predicate(expression)).collect()
    }

    fn compile_comparison(&mut self, comparison: Match) -> Result<Comparison, Problem> {
        let Match { selector, operator, value } = comparison;
        let kind = resolve_selector(Kind::Object(self.row), &selector)?;
        if !supports_operator(kind, operator.kind) {
            let selector = selector.join(".");
            return Err(Problem::Operator { operator: operator.name(), selector });
        }
        let operand = match value {
            None => Operand::Absent,
            Some(value) if operator.kind == OperatorKind::Matches => {
                self.compile_pattern(value, &selector)?
            }
            Some(value) => operand(kind, value, &selector)?,
        };
        Ok(Comparison { row: self.row, selector, operator, operand })
    }

    fn compile_pattern(&mut self, value: String, selector: &[String]) -> Result<Operand, Problem> {
        self.pattern_count += 1;
        if self.pattern_count > MAX_PATTERNS {
            return Err(Problem::TooManyPatterns);
        }
        self.regexps.compile(&value).map(Operand::Pattern).map_err(|error| Problem::Pattern {
            value,
            selector: selector.join("."),
            message: error.to_string(),
        })
    }
}

/// Resolves a selector to the type of its field.
fn resolve_selector(row: Kind, selector: &[String]) -> Result<Kind, Problem> {
    let mut kind = row;
    for (index, name) in selector.iter().enumerate() {
        let mut container = kind;
        while let Kind::List(element) = container {
            container = *element;
        }
        let invalid = |fields| {
            let selector = selector.iter().take(index + 1).map(String::as_str);
            Problem::Selector { selector: selector.collect::<Vec<_>>().join("."), fields }
        };
        kind = match container {
            Kind::Map(element) => *element,
            Kind::Object(fields) => {
                let found = fields.iter().find(|field| field.name == name);
                let names = || fields.iter().map(|field| field.name).collect();
                found.ok_or_else(|| invalid(names()))?.kind
            }
            _ => return Err(invalid(Vec::new())),
        };
    }
    Ok(kind)
}

fn supports_operator(kind: Kind, operator: OperatorKind) -> bool {
    match operator {
        OperatorKind::Equal => kind.is_scalar(),
        OperatorKind::Matches => kind == Kind::String,
        OperatorKind::IsEmpty => matches!(kind, Kind::List(_) | Kind::Map(_)),
        OperatorKind::In => match kind {
            Kind::String | Kind::Map(_) => true,
            Kind::List(element) => element.is_scalar(),
            _ => false,
        },
    }
}

/// Parses the right-hand side of a comparison as the field's type, or as the element type if the
/// field is a list.
fn operand(kind: Kind, value: String, selector: &[String]) -> Result<Operand, Problem> {
    let scalar = if let Kind::List(element) = kind { *element } else { kind };
    let (operand, expected) = match scalar {
        Kind::Bool => (parse_bool(&value).map(Operand::Bool), "boolean"),
        Kind::Int => (literal::parse_int(&value).map(Operand::Int), "integer"),
        Kind::Float => (value.parse().ok().map(Operand::Float), "number"),
        _ => return Ok(Operand::Text(value)),
    };
    operand.ok_or_else(|| Problem::Value { value, selector: selector.join("."), expected })
}
