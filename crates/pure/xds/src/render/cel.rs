//! Conditions of RBAC policies, in the Common Expression Language (CEL).
//!
//! CEL is used because each of Envoy's metadata matchers is either missing from older versions or
//! deprecated in newer ones. In CEL, a missing key is an error, which matches no policy unless
//! another operand of `||` is true.

use crate::proto::{Call, Constant, Expression, Selection, Variable, expression::Kind};

pub(super) const AND: &str = "_&&_";
pub(super) const OR: &str = "_||_";

/// Returns `metadata.filter_metadata[PATH[0]][PATH[1]]... == "value"`.
pub(super) fn metadata_equals(path: &[&str], value: &str) -> Expression {
    call("_==_", metadata(path), constant(value))
}

/// Returns the condition that the metadata has a map at `path`, and that the map lacks `key`.
pub(super) fn metadata_lacks(path: &[&str], key: &str) -> Expression {
    lacks(metadata(path), key)
}

pub(super) fn request_lacks_header(name: &str) -> Expression {
    lacks(attribute("request", "headers"), &name.to_ascii_lowercase())
}

/// Returns the condition that the client's certificate has a DNS name.
pub(super) fn caller_has_dns_name() -> Expression {
    call("_!=_", attribute("connection", "dns_san_peer_certificate"), constant(""))
}

fn lacks(map: Expression, key: &str) -> Expression {
    let args = vec![call("@in", constant(key), map)];
    wrap(Kind::CallExpr(Call { function: "!_".into(), args }))
}

fn metadata(path: &[&str]) -> Expression {
    let all = attribute("metadata", "filter_metadata");
    path.iter().fold(all, |map, key| call("_[_]", map, constant(key)))
}

fn attribute(variable: &str, field: &str) -> Expression {
    let operand = Some(Box::new(wrap(Kind::IdentExpr(Variable { name: variable.into() }))));
    wrap(Kind::SelectExpr(Box::new(Selection { operand, field: field.into() })))
}

/// Joins `operands` with `operator` as a balanced tree, because protobuf limits the nesting depth.
/// Returns `None` if there are no operands.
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
