//! The JWT requirements of an API gateway's routes.
//!
//! Each route carries its own RBAC rules, so a route and its protection change together. The
//! filters are present even while no route has a requirement: routes reach open connections at
//! once, whereas a new filter would reach only new ones.

use std::collections::BTreeMap;

use mesh::{jwt::Provider, plan::Http};
use model::config_entry::JwtRequirement;

use super::{jwt, output::Output};
use crate::proto::{
    Any, Filter, HttpRbac, Permission, Policy, Principal, Rbac, RbacPerRoute, permission::Rule,
    principal::Identifier,
};

const FILTER_NAME: &str = "envoy.filters.http.rbac";

/// Returns the filter that verifies tokens, and the one that applies each route's rules.
pub(super) fn filters(http: &Http, output: &mut Output) -> Vec<Filter> {
    let Some(providers) = &http.jwt_providers else { return Vec::new() };
    let without_rules =
        Any::pack("envoy.extensions.filters.http.rbac.v3.RBAC", &HttpRbac::default());
    vec![
        jwt::filter(&format!("routes/{}", http.route_name), providers, output),
        Filter::inline(FILTER_NAME, without_rules),
    ]
}

/// Returns a route's `typed_per_filter_config`, or the reason that the route must not forward.
pub(super) fn rules(
    requirements: &[JwtRequirement],
    providers: Option<&[Provider]>,
) -> Result<BTreeMap<String, Any>, &'static str> {
    if requirements.is_empty() {
        return Ok(BTreeMap::new());
    }
    let requirements: Vec<&JwtRequirement> = requirements.iter().collect();
    let condition = providers.and_then(|providers| jwt::condition(&requirements, providers));
    let policy = Policy {
        permissions: vec![Permission { rule: Some(Rule::Any(true)) }],
        principals: vec![Principal { identifier: Some(Identifier::Any(true)) }],
        condition: Some(condition.ok_or("its JWT requirement has no provider")?),
    };
    let rules = Some(Rbac { policies: [("jwt".into(), policy)].into(), denies: false });
    let config = RbacPerRoute { rbac: Some(HttpRbac { rules, ..Default::default() }) };
    let config = Any::pack("envoy.extensions.filters.http.rbac.v3.RBACPerRoute", &config);
    Ok([(FILTER_NAME.to_owned(), config)].into())
}
