//! The HTTP filter that enforces the decision of the intentions' extension.
//!
//! Envoy 1.36 counts the requests of a filter that it discovers under `extension_config_discovery`,
//! whereas Consul's dashboards read `http.PREFIX.rbac.denied`. So the extension only decides, in
//! shadow mode, and a constant filter after it denies each request that was not found allowed.

use super::permission;
use crate::proto::{
    Any, Call, Constant, Expression, Filter, HttpRbac, Policy, Principal, Rbac, Selection,
    Variable, expression::Kind, principal::Identifier,
};

pub(super) const HTTP_FILTER_TYPE: &str = "envoy.extensions.filters.http.rbac.v3.RBAC";
/// Name of the filter, and of the dynamic metadata in which shadow rules leave their result.
const NAME: &str = "envoy.filters.http.rbac";

pub(super) fn filter() -> Filter {
    let policy = Policy {
        permissions: vec![permission::any()],
        principals: vec![Principal { identifier: Some(Identifier::Any(true)) }],
        condition: Some(is_allowed()),
    };
    let rules = Rbac { policies: [("consul-intentions".into(), policy)].into() };
    let config = HttpRbac { rules: Some(rules), shadow_rules: None };
    Filter::inline(NAME, Any::pack(HTTP_FILTER_TYPE, &config))
}

/// Returns `metadata.filter_metadata[NAME]["shadow_engine_result"] == "allowed"` in CEL, because
/// Envoy has no metadata matcher that is both old enough and not deprecated. A missing key denies.
fn is_allowed() -> Expression {
    let of = |kind| Expression { kind: Some(kind) };
    let call = |function: &str, left, text: &str| {
        let right = of(Kind::ConstExpr(Constant { string_value: Some(text.into()) }));
        of(Kind::CallExpr(Call { function: function.into(), args: vec![left, right] }))
    };
    let operand = Some(Box::new(of(Kind::IdentExpr(Variable { name: "metadata".into() }))));
    let all = Selection { operand, field: "filter_metadata".into() };
    let own = call("_[_]", of(Kind::SelectExpr(Box::new(all))), NAME);
    call("_==_", call("_[_]", own, "shadow_engine_result"), "allowed")
}
