//! The HTTP filter that enforces the decision of the intentions' extension.
//!
//! Envoy 1.36 counts the requests of a filter that it discovers under `extension_config_discovery`,
//! whereas Consul's dashboards read `http.PREFIX.rbac.denied`. So the extension only decides, in
//! shadow mode, and a constant filter after it denies each request that was not found allowed.

use super::permission;
use crate::{
    proto::{Any, Filter, HttpRbac, Policy, Principal, Rbac, principal::Identifier},
    render::cel,
};

pub(super) const HTTP_FILTER_TYPE: &str = "envoy.extensions.filters.http.rbac.v3.RBAC";
/// Name of the filter, and of the dynamic metadata in which shadow rules leave their result.
const NAME: &str = "envoy.filters.http.rbac";

pub(super) fn filter() -> Filter {
    let is_allowed = cel::metadata_equals(&[NAME, "shadow_engine_result"], "allowed");
    let policy = Policy {
        permissions: vec![permission::any()],
        principals: vec![Principal { identifier: Some(Identifier::Any(true)) }],
        condition: Some(is_allowed),
    };
    let rules = Rbac { policies: [("consul-intentions".into(), policy)].into(), denies: false };
    let config = HttpRbac { rules: Some(rules), shadow_rules: None };
    Filter::inline(NAME, Any::pack(HTTP_FILTER_TYPE, &config))
}
