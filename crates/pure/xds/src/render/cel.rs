//! Conditions of RBAC policies, in the Common Expression Language (CEL).
//!
//! Envoy has no metadata matcher that is both old enough and not deprecated. In CEL, a missing key
//! is an error, which matches no policy unless another operand of `||` is true.

use crate::proto::{Call, Constant, Expression, Selection, Variable, expression::Kind};

pub(super) const AND: &str = "_&&_";
pub(super) const OR: &str = "_||_";
pub(super) const EQUALS: &str = "_==_";
pub(super) const DIFFERS: &str = "_!=_";

/// Returns `metadata.filter_metadata[PATH[0]][PATH[1]]... OPERATOR "value"`.
pub(super) fn compare_metadata(path: &[&str], operator: &str, value: &str) -> Expression {
    let operand = Some(Box::new(wrap(Kind::IdentExpr(Variable { name: "metadata".into() }))));
    let all = Selection { operand, field: "filter_metadata".into() };
    let all = wrap(Kind::SelectExpr(Box::new(all)));
    let found = path.iter().fold(all, |map, key| call("_[_]", map, constant(key)));
    call(operator, found, constant(value))
}

/// Joins operands as a balanced tree, because protobuf limits the depth. Returns `None` for none.
pub(super) fn join(operator: &str, mut operands: Vec<Expression>) -> Option<Expression> {
    if operands.len() <= 1 {
        return operands.pop();
    }
    let later = operands.split_off(operands.len() / 2);
    Some(call(operator, join(operator, operands)?, join(operator, later)?))
}

fn call(function: &str, left: Expression, right: Expression) -> Expression {
    wrap(Kind::CallExpr(Call { function: function.into(), args: vec![left, right] }))
}

fn constant(text: &str) -> Expression {
    wrap(Kind::ConstExpr(Constant { string_value: Some(text.into()) }))
}

const fn wrap(kind: Kind) -> Expression {
    Expression { kind: Some(kind) }
}
