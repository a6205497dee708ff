//! Translates one rule of an `http-route`: its matches, weights, filters and JWT requirements.

use model::{
    Str,
    config_entry::{
        ApiGatewayListener, HeaderModifiers, HttpHeaderFilter, HttpHeaderMatch, HttpMatch,
        HttpQueryMatch, HttpRouteMatch, HttpRouteRule, HttpService, JwtClaim, JwtRequirement,
        RouteDestination, RouteHeader, RouteParameter,
    },
};

use crate::{
    plan::{Route, WeightedCluster},
    planner::chain::{apply_destination, longest_timeout},
};

/// Regular expression that matches only an empty value. An exact match in a plan cannot express
/// that condition.
const EMPTY_VALUE: &str = "^$";

pub(super) fn matches(rule: &HttpRouteRule) -> Vec<HttpRouteMatch> {
    if rule.matches.is_empty() {
        return vec![HttpRouteMatch { path_prefix: "/".into(), ..HttpRouteMatch::default() }];
    }
    rule.matches.iter().map(route_match).collect()
}

fn route_match(HttpMatch { headers, method, path, query }: &HttpMatch) -> HttpRouteMatch {
    let mut matching = HttpRouteMatch {
        header: headers.iter().map(header_match).collect(),
        query_param: query.iter().map(parameter_match).collect(),
        methods: if method.is_empty() { Vec::new() } else { vec![method.clone()] },
        ..HttpRouteMatch::default()
    };
    let value = path.value.clone();
    match &*path.kind {
        "exact" => matching.path_exact = value,
        "regex" => matching.path_regex = value,
        _ => matching.path_prefix = value,
    }
    matching
}

fn header_match(HttpHeaderMatch { kind, name, value }: &HttpHeaderMatch) -> RouteHeader {
    let mut header = RouteHeader { name: name.clone(), ..RouteHeader::default() };
    let value = value.clone();
    match (&**kind, value.is_empty()) {
        ("exact" | "regex", true) => header.regex = EMPTY_VALUE.into(),
        ("exact", false) => header.exact = value,
        ("regex", false) => header.regex = value,
        ("prefix", false) => header.prefix = value,
        ("suffix", false) => header.suffix = value,
        _ => header.present = true,
    }
    header
}

fn parameter_match(HttpQueryMatch { kind, name, value }: &HttpQueryMatch) -> RouteParameter {
    let mut parameter = RouteParameter { name: name.clone(), ..RouteParameter::default() };
    let value = value.clone();
    match &**kind {
        "present" => parameter.present = true,
        _ if value.is_empty() => parameter.regex = EMPTY_VALUE.into(),
        "regex" => parameter.regex = value,
        _ => parameter.exact = value,
    }
    parameter
}

/// Returns the rule's route, without a match. `targets` has the route to each of its backends.
pub(super) fn route(rule: &HttpRouteRule, targets: &[Route]) -> Result<Route, &'static str> {
    let timeouts = targets.iter().map(|target| target.timeout);
    let timeout = longest_timeout(timeouts);
    let weight = |backend: &HttpService| u128::from(backend.weight.max(1).unsigned_abs());
    let total: u128 = rule.services.iter().map(weight).sum();
    let mut clusters = Vec::new();
    for (backend, target) in rule.services.iter().zip(targets) {
        for split in &target.clusters {
            // Round up, so that no backend with a weight is left without requests.
            let share = (weight(backend) * u128::from(split.weight)).div_ceil(total);
            let mut cluster =
                WeightedCluster { weight: u32::try_from(share).unwrap_or(1), ..split.clone() };
            if only_backend(rule).is_none() {
                add_headers(&mut cluster.request_headers, &backend.filters.headers);
                add_headers(&mut cluster.response_headers, &backend.response_filters.headers);
            }
            clusters.push(cluster);
        }
    }
    if clusters.is_empty() {
        return Err("it has no backend; add Services");
    }
    // Use the hash policies of the first backend that has any, because Envoy computes one hash for
    // a request before it chooses the backend.
    let hashed = targets.iter().find(|target| !target.hash_policies.is_empty());
    let hash_policies = hashed.map(|target| target.hash_policies.clone()).unwrap_or_default();
    let mut route = Route { clusters, timeout, hash_policies, ..Route::default() };
    apply_destination(&mut route, &destination(rule));
    Ok(route)
}

/// Returns the route for one match of a rule.
pub(super) fn with_match(template: &Route, matching: HttpRouteMatch) -> Route {
    let mut route = Route { matching, ..template.clone() };
    // As in the Kubernetes Gateway API, a rewrite replaces whole segments, so it keeps the slash
    // that separates the prefix from the rest of the path.
    let replacement = &route.prefix_rewrite;
    if route.matching.path_prefix.ends_with('/')
        && !replacement.is_empty()
        && !replacement.ends_with('/')
    {
        route.prefix_rewrite = format!("{replacement}/").into();
    }
    route
}

fn only_backend(rule: &HttpRouteRule) -> Option<&HttpService> {
    rule.services.first().filter(|_| rule.services.len() == 1)
}

/// Returns the name of a backend's filter that has no effect because the rule has several backends,
/// and Envoy can apply that filter only to a whole route.
pub(super) fn ignored_filter(rule: &HttpRouteRule) -> Option<&'static str> {
    let found = rule.services.iter().find_map(|HttpService { filters, .. }| {
        let names = [
            filters.url_rewrite.is_some().then_some("URLRewrite"),
            filters.retry_filter.is_some().then_some("RetryFilter"),
            filters.timeout_filter.is_some().then_some("TimeoutFilter"),
        ];
        names.into_iter().flatten().next()
    });
    found.filter(|_| only_backend(rule).is_none())
}

/// Converts the rule's filters to a router's settings. If the rule has a single backend, that
/// backend's filters apply too, and take precedence.
pub(super) fn destination(rule: &HttpRouteRule) -> RouteDestination {
    let mut destination = RouteDestination::default();
    let of_backend = only_backend(rule).map(|it| (&it.filters, &it.response_filters));
    for (filters, response) in
        std::iter::once((&rule.filters, &rule.response_filters)).chain(of_backend)
    {
        add_headers(destination.request_headers.get_or_insert_default(), &filters.headers);
        add_headers(destination.response_headers.get_or_insert_default(), &response.headers);
        if let Some(rewrite) = &filters.url_rewrite {
            destination.prefix_rewrite = rewrite.path.clone();
        }
        if let Some(retry) = &filters.retry_filter {
            destination.num_retries = retry.num_retries;
            destination.retry_on = retry.retry_on.to_vec();
            destination.retry_on_status_codes = retry.retry_on_status_codes.to_vec();
            destination.retry_on_connect_failure = retry.retry_on_connect_failure;
        }
        if let Some(timeouts) = &filters.timeout_filter {
            destination.request_timeout = timeouts.request_timeout;
            destination.idle_timeout = timeouts.idle_timeout;
        }
    }
    destination
}

fn add_headers(modifiers: &mut HeaderModifiers, filters: &[HttpHeaderFilter]) {
    for HttpHeaderFilter { add, remove, set } in filters {
        modifiers.add.extend((**add).clone());
        modifiers.set.extend((**set).clone());
        modifiers.remove.extend_from_slice(remove);
    }
}

/// Returns the requirements that a request must all meet, on a port with these `listeners`.
///
/// The rule's providers replace those of a listener's `Default`, and its `Override` always applies.
/// For one claim of one provider, `Override` takes precedence over the rule, and the rule over
/// `Default`.
pub(super) fn jwt_requirements(
    rule: &HttpRouteRule,
    listeners: &[&ApiGatewayListener],
) -> Vec<JwtRequirement> {
    let mut all = Vec::new();
    for listener in listeners {
        let default = listener.defaults.as_ref().and_then(|policy| policy.jwt.as_ref());
        let overriding = listener.overrides.as_ref().and_then(|policy| policy.jwt.as_ref());
        let mut own: Vec<JwtRequirement> = rule.jwt_requirements().cloned().collect();
        for provider in own.iter_mut().flat_map(|requirement| &mut requirement.providers) {
            let mut inherited = claims(default, &provider.name);
            inherited.retain(|claim| provider.verify_claims.iter().all(|it| it.path != claim.path));
            provider.verify_claims.extend(inherited);
        }
        // The backend is chosen only after authorization, so apply the listener's `Default` if any
        // backend lacks a requirement of its own.
        let inherits = |backend: &HttpService| backend.filters.jwt.is_none();
        if rule.filters.jwt.is_none() && rule.services.iter().any(inherits) {
            own.extend(default.cloned());
        }
        for provider in own.iter_mut().flat_map(|requirement| &mut requirement.providers) {
            let replacing = claims(overriding, &provider.name);
            for claim in &mut provider.verify_claims {
                // Replace the claim with the one that `Override` has for the same path. Keep it if
                // `Override` also lists its value, because it then only narrows `Override`.
                let replacement = replacing.iter().find(|it| it.path == claim.path);
                if let Some(replacement) = replacement.filter(|_| !replacing.contains(claim)) {
                    claim.clone_from(replacement);
                }
            }
        }
        all.extend(own);
        all.extend(overriding.cloned());
    }
    all.dedup();
    all
}

fn claims(requirement: Option<&JwtRequirement>, provider: &Str) -> Vec<JwtClaim> {
    let providers = requirement.into_iter().flat_map(|requirement| &requirement.providers);
    providers.filter(|it| it.name == *provider).flat_map(|it| it.verify_claims.clone()).collect()
}
