//! `http-route`: which services answer the HTTP requests that reach an API gateway.

mod filters;
mod matches;

pub use filters::{
    HttpFilters, HttpHeaderFilter, HttpResponseFilters, RetryFilter, TimeoutFilter, UrlRewrite,
};
pub use matches::{HttpHeaderMatch, HttpMatch, HttpPathMatch, HttpQueryMatch};

use super::{
    InvalidEntry, ResourceReference, Status,
    hostname::is_domain_name,
    refusal::{check_meta, refuse},
    resource_reference::parents_problem,
    settings::{entry, settings},
};
use crate::{Nullable, Str, shape::is_zero};

entry! {
    /// One route.
    pub struct HttpRoute {
        /// The gateways, or listeners of them, to which it is bound.
        parents: Nullable<Vec<ResourceReference>> as "Parents",
        /// What happens to requests.
        rules: Nullable<Vec<HttpRouteRule>> as "Rules",
        /// The hosts that callers name; without one, any.
        hostnames: Nullable<Vec<Str>> as "Hostnames",
        /// What became of it.
        status: Status as "Status",
    }
}

settings! {
    /// What happens to some requests.
    pub struct HttpRouteRule {
        /// Changes of a request on its way.
        filters: HttpFilters as "Filters",
        /// Changes of the response.
        response_filters: HttpResponseFilters as "ResponseFilters",
        /// Which requests: those that match one of these.
        matches: Nullable<Vec<HttpMatch>> as "Matches",
        /// Who answers.
        services: Nullable<Vec<HttpService>> as "Services",
    }

    /// A service that answers requests.
    pub struct HttpService {
        /// Its name.
        name: Str as "Name",
        /// Its share, beside those of the other services; at least 1.
        weight: i64 as "Weight",
        /// Changes of a request on its way.
        filters: HttpFilters as "Filters",
        /// Changes of the response.
        response_filters: HttpResponseFilters as "ResponseFilters",
        /// The namespace; empty for the route's.
        namespace: Str as "Namespace" unless "is_zero",
        /// The partition; empty for the route's.
        partition: Str as "Partition" unless "is_zero",
    }
}

impl HttpRoute {
    pub(super) fn normalise(&mut self) -> Result<(), InvalidEntry> {
        self.parents.iter_mut().for_each(|parent| parent.default_to("api-gateway"));
        for rule in &mut *self.rules {
            rule.matches.iter_mut().for_each(HttpMatch::normalise);
            for service in &mut *rule.services {
                service.weight = service.weight.max(1);
            }
        }
        for host in self.hostnames.iter().map(|host| &**host) {
            if !is_domain_name(host) {
                return refuse(format!("host {host:?} must be a valid DNS hostname"));
            }
            if host.contains('*') {
                return refuse(format!("host {host:?} must not be a wildcard"));
            }
        }
        if let Some(problem) = parents_problem(&self.parents) {
            return refuse(problem);
        }
        check_meta(&self.meta)?;
        for (i, rule) in self.rules.iter().enumerate() {
            for (j, matching) in rule.matches.iter().enumerate() {
                if let Some(problem) = matching.problem() {
                    return refuse(format!("Rule[{i}], Match[{j}], {problem}"));
                }
            }
        }
        Ok(())
    }
}
