//! The `service-router` config entry, which routes HTTP requests by path, header, query parameter
//! and method.

use std::collections::BTreeSet;

use syntax::duration::GoDuration;

use super::{
    HeaderModifiers, InvalidEntry,
    service_intentions::HTTP_METHODS,
    settings::{entry, settings},
    validation::{reject, validate_entry_meta},
};
use crate::{Nullable, ServiceName, Str, shape::is_zero, stored_times::duration_text};

/// Valid Envoy retry conditions.
pub(super) const RETRY_CONDITIONS: [&str; 12] = [
    "5xx",
    "gateway-error",
    "reset",
    "connect-failure",
    "envoy-ratelimited",
    "retriable-4xx",
    "refused-stream",
    "cancelled",
    "deadline-exceeded",
    "internal",
    "resource-exhausted",
    "unavailable",
];

entry! {
    /// A `service-router` config entry, which defines the L7 routes of a service.
    pub struct ServiceRouter {
        /// Routes, in evaluation order. The first matching route wins, and unmatched requests go to
        /// the router's own service.
        routes: Nullable<Vec<ServiceRoute>> as "Routes",
    }
}

settings! {
    /// A match condition and its destination.
    pub struct ServiceRoute {
        /// Match condition. If absent, the route matches all requests.
        matching: Option<RouteMatch> as "Match" unless "is_zero",
        /// Destination of matching requests. Defaults to the router's own service.
        destination: Option<RouteDestination> as "Destination" unless "is_zero",
    }

    /// The match condition of a route.
    pub struct RouteMatch {
        http: Option<HttpRouteMatch> as "HTTP" unless "is_zero",
    }

    /// Conditions on an HTTP request. A request matches only if it satisfies all of them.
    pub struct HttpRouteMatch {
        /// Exact path to match. At most one of `path_exact`, `path_prefix` and `path_regex` may be
        /// set.
        path_exact: Str as "PathExact" unless "is_zero",
        path_prefix: Str as "PathPrefix" unless "is_zero",
        path_regex: Str as "PathRegex" unless "is_zero",
        /// Matches paths case-insensitively.
        case_insensitive: bool as "CaseInsensitive" unless "is_zero",
        /// Header conditions, all of which must match.
        header: Vec<RouteHeader> as "Header" unless "is_zero",
        /// Query parameter conditions, all of which must match.
        query_param: Vec<RouteParameter> as "QueryParam" unless "is_zero",
        /// Uppercase HTTP methods, one of which must match.
        methods: Vec<Str> as "Methods" unless "is_zero",
    }

    /// A condition on a request header. Exactly one matcher must be set.
    pub struct RouteHeader {
        name: Str as "Name",
        /// Matches if the header is present, with any value.
        present: bool as "Present" unless "is_zero",
        exact: Str as "Exact" unless "is_zero",
        prefix: Str as "Prefix" unless "is_zero",
        suffix: Str as "Suffix" unless "is_zero",
        regex: Str as "Regex" unless "is_zero",
        /// Negates the match.
        invert: bool as "Invert" unless "is_zero",
    }

    /// A condition on a query parameter. Exactly one matcher must be set.
    pub struct RouteParameter {
        name: Str as "Name",
        /// Matches if the parameter is present, with any value.
        present: bool as "Present" unless "is_zero",
        exact: Str as "Exact" unless "is_zero",
        regex: Str as "Regex" unless "is_zero",
    }

    /// The target of a route, with its timeouts, retries and rewrites.
    pub struct RouteDestination {
        /// Total time allowed for a request, including retries. Zero selects the default.
        #[serde(with = "duration_text")]
        request_timeout: GoDuration as "RequestTimeout" unless "is_zero",
        /// Idle timeout for requests. Zero selects the default.
        #[serde(with = "duration_text")]
        idle_timeout: GoDuration as "IdleTimeout" unless "is_zero",
        /// Destination service. Defaults to the router's service.
        service: ServiceName as "Service" unless "is_zero",
        service_subset: Str as "ServiceSubset" unless "is_zero",
        /// Namespace of the destination service. Defaults to the router's namespace.
        namespace: Str as "Namespace" unless "is_zero",
        /// Partition of the destination service. Defaults to the router's partition.
        partition: Str as "Partition" unless "is_zero",
        /// Replacement for the matched part of the path.
        prefix_rewrite: Str as "PrefixRewrite" unless "is_zero",
        /// Maximum number of retries.
        num_retries: u32 as "NumRetries" unless "is_zero",
        /// Retries if the connection could not be established.
        retry_on_connect_failure: bool as "RetryOnConnectFailure" unless "is_zero",
        /// Envoy retry conditions.
        retry_on: Vec<Str> as "RetryOn" unless "is_zero",
        /// HTTP status codes that trigger a retry.
        retry_on_status_codes: Vec<u32> as "RetryOnStatusCodes" unless "is_zero",
        request_headers: Option<HeaderModifiers> as "RequestHeaders" unless "is_zero",
        response_headers: Option<HeaderModifiers> as "ResponseHeaders" unless "is_zero",
    }
}

impl ServiceRouter {
    pub(super) fn normalize(&mut self) -> Result<(), InvalidEntry> {
        let matches = self.routes.iter_mut().filter_map(|route| route.matching.as_mut());
        for http in matches.filter_map(|matching| matching.http.as_mut()) {
            for method in &mut http.methods {
                *method = method.to_uppercase().into();
            }
        }
        if self.name.is_empty() {
            return reject("Name is required");
        }
        validate_entry_meta(&self.meta)?;
        for (i, route) in self.routes.iter().enumerate() {
            if let Some(problem) = route.problem() {
                return reject(format!("Route[{i}] {problem}"));
            }
        }
        Ok(())
    }
}

impl ServiceRoute {
    fn problem(&self) -> Option<String> {
        let http = self.matching.as_ref().and_then(|matching| matching.http.as_ref());
        if let Some(problem) = http.and_then(HttpRouteMatch::problem) {
            return Some(problem);
        }
        let destination = self.destination.as_ref()?;
        let has_path =
            http.is_some_and(|http| !http.path_exact.is_empty() || !http.path_prefix.is_empty());
        if !destination.prefix_rewrite.is_empty() && !has_path {
            let text = "cannot make use of PrefixRewrite without configuring either PathExact or \
                        PathPrefix";
            return Some(text.to_owned());
        }
        let unknown = destination
            .retry_on
            .iter()
            .find(|condition| !RETRY_CONDITIONS.contains(&&***condition))?;
        Some(format!("contains an invalid retry condition: {:?}", &**unknown))
    }
}

impl HttpRouteMatch {
    fn problem(&self) -> Option<String> {
        for (name, path) in [("PathExact", &self.path_exact), ("PathPrefix", &self.path_prefix)] {
            if !path.is_empty() && !path.starts_with('/') {
                return Some(format!("{name} doesn't start with '/': {:?}", &**path));
            }
        }
        if count_non_empty([&self.path_exact, &self.path_prefix, &self.path_regex]) > 1 {
            let text = "should only contain at most one of PathExact, PathPrefix, or PathRegex";
            return Some(text.to_owned());
        }
        for (j, header) in self.header.iter().enumerate() {
            let RouteHeader { exact, prefix, suffix, regex, .. } = header;
            let matcher_count =
                count_non_empty([exact, prefix, suffix, regex]) + usize::from(header.present);
            if header.name.is_empty() {
                return Some(format!("Header[{j}] missing required Name field"));
            }
            if matcher_count != 1 {
                return Some(format!(
                    "Header[{j}] should only contain one of Present, Exact, Prefix, Suffix, or Regex"
                ));
            }
        }
        for (j, parameter) in self.query_param.iter().enumerate() {
            let matcher_count = count_non_empty([&parameter.exact, &parameter.regex])
                + usize::from(parameter.present);
            if parameter.name.is_empty() {
                return Some(format!("QueryParam[{j}] missing required Name field"));
            }
            if matcher_count != 1 {
                return Some(format!(
                    "QueryParam[{j}] should only contain one of Present, Exact, or Regex"
                ));
            }
        }
        let mut seen = BTreeSet::new();
        for method in &self.methods {
            if !HTTP_METHODS.contains(&&**method) {
                return Some(format!("Methods contains an invalid method {:?}", &**method));
            }
            if !seen.insert(method) {
                return Some(format!("Methods contains {:?} more than once", &**method));
            }
        }
        None
    }
}

fn count_non_empty<const N: usize>(texts: [&Str; N]) -> usize {
    texts.iter().filter(|text| !text.is_empty()).count()
}
