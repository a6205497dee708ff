//! The `http-route` config entry, which routes HTTP requests from an API gateway to services.

mod filters;
mod matches;

pub use filters::{
    HttpFilters, HttpHeaderFilter, HttpResponseFilters, RetryFilter, TimeoutFilter, UrlRewrite,
};
pub use matches::{HttpHeaderMatch, HttpMatch, HttpPathMatch, HttpQueryMatch};

use super::{
    InvalidEntry, ResourceReference, Status,
    hostname::is_domain_name,
    resource_reference::parents_problem,
    service_intentions::JwtRequirement,
    settings::{entry, settings},
    validation::{reject, validate_entry_meta},
};
use crate::{Nullable, ServiceName, Str, shape::is_zero};

entry! {
    /// An HTTP route of an API gateway.
    pub struct HttpRoute {
        /// The gateways or listeners that the route binds to.
        parents: Nullable<Vec<ResourceReference>> as "Parents",
        rules: Nullable<Vec<HttpRouteRule>> as "Rules",
        /// Hostnames to match. Empty matches any host.
        hostnames: Nullable<Vec<Str>> as "Hostnames",
        /// Reconciliation status, written by the servers.
        status: Status as "Status",
    }
}

settings! {
    /// A routing rule: match conditions, filters and backend services.
    pub struct HttpRouteRule {
        filters: HttpFilters as "Filters",
        response_filters: HttpResponseFilters as "ResponseFilters",
        /// Match conditions. The rule applies to a request that satisfies at least one of them.
        matches: Nullable<Vec<HttpMatch>> as "Matches",
        /// Backend services.
        services: Nullable<Vec<HttpService>> as "Services",
    }

    /// A backend service of a rule.
    pub struct HttpService {
        name: ServiceName as "Name",
        /// Relative share of the traffic, at least 1.
        weight: i64 as "Weight",
        filters: HttpFilters as "Filters",
        response_filters: HttpResponseFilters as "ResponseFilters",
        /// Namespace of the service. Defaults to the route's namespace.
        namespace: Str as "Namespace" unless "is_zero",
        /// Partition of the service. Defaults to the route's partition.
        partition: Str as "Partition" unless "is_zero",
    }
}

impl HttpRouteRule {
    /// Returns the JWT requirements of the rule and of its backends.
    pub fn jwt_requirements(&self) -> impl Iterator<Item = &JwtRequirement> {
        let of_backends = self.services.iter().filter_map(|backend| backend.filters.jwt.as_ref());
        self.filters.jwt.iter().chain(of_backends)
    }
}

impl HttpRoute {
    pub(super) fn normalize(&mut self) -> Result<(), InvalidEntry> {
        self.parents.iter_mut().for_each(|parent| parent.set_default_kind("api-gateway"));
        for rule in &mut *self.rules {
            rule.matches.iter_mut().for_each(HttpMatch::normalize);
            for service in &mut *rule.services {
                service.weight = service.weight.max(1);
            }
        }
        for host in self.hostnames.iter().map(|host| &**host) {
            if !is_domain_name(host) {
                return reject(format!("host {host:?} must be a valid DNS hostname"));
            }
            if host.contains('*') {
                return reject(format!("host {host:?} must not be a wildcard"));
            }
        }
        if let Some(problem) = parents_problem(&self.parents) {
            return reject(problem);
        }
        validate_entry_meta(&self.meta)?;
        for (i, rule) in self.rules.iter().enumerate() {
            rule.jwt_requirements().try_for_each(JwtRequirement::validate)?;
            for (j, matching) in rule.matches.iter().enumerate() {
                if let Some(problem) = matching.problem() {
                    return reject(format!("Rule[{i}], Match[{j}], {problem}"));
                }
            }
        }
        Ok(())
    }
}
