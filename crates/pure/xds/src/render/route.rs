//! Route configurations.

use std::{collections::BTreeSet, time::Duration};

use mesh::{
    jwt::Provider,
    plan::{Http, Route, VirtualHost, WeightedCluster},
    request::{DOT_SEGMENT_PATTERN, route_problem},
};
use model::{
    Str,
    config_entry::{HashPolicy, HeaderModifiers, HttpRouteMatch, RouteHeader, RouteParameter},
};

use super::{
    caller_header,
    format::{Variables, is_token},
    matcher,
    output::Output,
    route_jwt,
};
use crate::{
    proto::{
        self, DataSource, HeaderValueOption, header_value_option::HeaderAppendAction,
        string_matcher::MatchPattern,
    },
    release::Release,
    resource::{Fallback, Resource, ResourceType},
};

/// Envoy's limit on the name and on the value of an added header, in bytes.
const MAX_HEADER_BYTES: usize = 16_384;
/// Envoy's limit on the headers that one route adds.
const MAX_ADDED_HEADERS: usize = 1000;
/// Envoy's limit on the name of a query parameter in a condition, in bytes.
const MAX_PARAMETER_NAME_BYTES: usize = 1024;
/// The first Envoy that has all of [`Variables::Established`].
const ESTABLISHED_VARIABLES: Release = Release(1, 28);
const INVALID_ROUTE: &str = "the route's configuration is invalid; see the agent's log\n";
const STATUS_CONDITION: &str = "retriable-status-codes";

/// The headers to add and the names to remove.
type Headers = (Vec<HeaderValueOption>, Vec<String>);

struct RouteRenderer<'a> {
    name: &'a str,
    jwt_providers: Option<&'a [Provider]>,
    /// A header value with other variables is sent literally.
    allowed: Variables,
    /// The variables that the rendered header values need.
    used: Variables,
    output: &'a mut Output,
}

/// Renders the routes of a filter chain, unless another chain has the same.
pub(super) fn render(http: &Http, output: &mut Output) {
    let name = &http.route_name;
    if output.resources.get(ResourceType::Route, name).is_some() {
        return;
    }
    let resource = with_variables(http, Variables::All, output);
    output.resources.insert(ResourceType::Route, resource);
}

/// Envoy rejects all routes for one variable that its release lacks. Routes with such variables
/// therefore get a fallback without them, which keeps the other services' routes current.
fn with_variables(http: &Http, allowed: Variables, output: &mut Output) -> Resource {
    let name = &http.route_name;
    let jwt_providers = http.jwt_providers.as_deref();
    let envoy = output.envoy;
    let mut renderer =
        RouteRenderer { name, jwt_providers, allowed, used: Variables::None, output };
    let mut seen = BTreeSet::new();
    let hosts = http.virtual_hosts.iter().filter_map(|host| renderer.virtual_host(host, &mut seen));
    let message = proto::RouteConfiguration {
        name: name.to_string(),
        virtual_hosts: hosts.collect(),
        request_headers_to_remove: caller_header::removed_names(http),
    };
    let resource = Resource::new(name.clone(), &message, Vec::new());
    let fewer = match renderer.used {
        Variables::All => Variables::Established,
        Variables::Established if envoy < ESTABLISHED_VARIABLES => Variables::None,
        Variables::Established | Variables::None => return resource,
    };
    let fallback = with_variables(http, fewer, &mut Output::new(envoy));
    resource.with_fallback(Fallback::LiteralHeaders, fallback)
}

impl RouteRenderer<'_> {
    /// `seen` has the domains of the earlier hosts, which Envoy does not allow again.
    fn virtual_host(
        &mut self,
        host: &VirtualHost,
        seen: &mut BTreeSet<String>,
    ) -> Option<proto::VirtualHost> {
        let is_new =
            |domain: &&Str| is_one_line(domain) && seen.insert(domain.to_ascii_lowercase());
        let domains: Vec<String> = host.domains.iter().filter(is_new).map(Str::to_string).collect();
        if domains.is_empty() {
            self.output.warn(format!(
                "{} does not serve {:?}: its hosts are invalid or belong to other services",
                self.name, host.name
            ));
            return None;
        }
        let mut message =
            proto::VirtualHost { name: host.name.to_string(), domains, ..Default::default() };
        match self.header_pair(&host.request_headers, &host.response_headers) {
            Ok((request, response)) => {
                (message.request_headers_to_add, message.request_headers_to_remove) = request;
                (message.response_headers_to_add, message.response_headers_to_remove) = response;
                // Deny unresolved paths if a route requires a JWT. A failing route counts too,
                // because it may replace one that requires a JWT.
                if host.routes.iter().any(|route| !route.jwt.is_empty() || route.failure.is_some())
                {
                    message.routes.push(deny_unresolved_paths());
                }
                for route in &host.routes {
                    // Envoy replaces a prefix as text, so match the slash as a part of the prefix.
                    if route.rewrite_absorbs_slash() {
                        let mut longer = route.clone();
                        let prefix = format!("{}/", route.matching.path_prefix);
                        longer.matching.path_prefix = prefix.into();
                        message.routes.push(self.route(&longer));
                    }
                    message.routes.push(self.route(route));
                }
            }
            Err(problem) => {
                message.routes = vec![self.failing(&HttpRouteMatch::default(), &problem)]
            }
        }
        Some(message)
    }

    fn route(&mut self, route: &Route) -> proto::Route {
        if route.failure.is_some() {
            // Add no warning here, because the plan already has one for this failure.
            return self.unavailable(&route.matching);
        }
        self.forwarding(route).unwrap_or_else(|problem| self.failing(&route.matching, &problem))
    }

    /// Returns a route that answers 503 to every request that might have matched. Omitting the
    /// route would send those requests to the service of a later one.
    fn failing(&mut self, matching: &HttpRouteMatch, problem: &str) -> proto::Route {
        self.output.warn(format!("a route of {} answers 503: {problem}", self.name));
        self.unavailable(matching)
    }

    fn unavailable(&self, matching: &HttpRouteMatch) -> proto::Route {
        direct_response(&valid_conditions(matching, self.output.envoy), 503, INVALID_ROUTE)
    }

    fn forwarding(&mut self, route: &Route) -> Result<proto::Route, String> {
        if let Some(problem) = condition_problem(&route.matching, self.output.envoy) {
            return Err(problem);
        }
        if route.matching.query_param.iter().any(has_long_name) {
            return Err(format!(
                "the name of a query parameter is longer than Envoy's limit of \
                 {MAX_PARAMETER_NAME_BYTES} bytes; shorten it"
            ));
        }
        if !is_one_line(&route.prefix_rewrite) {
            return Err("PrefixRewrite has a line break or NUL".into());
        }
        let mut action = proto::RouteAction {
            prefix_rewrite: route.prefix_rewrite.to_string(),
            auto_host_rewrite: route.rewrites_host.then_some(true),
            timeout: route.timeout.map(proto::duration),
            idle_timeout: route.idle_timeout.map(proto::duration),
            retry_policy: retry_policy(route),
            hash_policy: route.hash_policies.iter().map(hash_policy).collect::<Result<_, _>>()?,
            ..Default::default()
        };
        let modifies = |target: &WeightedCluster| {
            [&target.request_headers, &target.response_headers] != [&HeaderModifiers::default(); 2]
        };
        match &route.clusters[..] {
            [only] if !modifies(only) => action.cluster = Some(only.cluster.to_string()),
            targets if targets.iter().all(|target| target.weight == 0) => {
                return Err("no destination has a weight".into());
            }
            targets => {
                let clusters = targets.iter().map(|target| self.cluster_weight(target));
                let clusters = clusters.collect::<Result<_, _>>()?;
                action.weighted_clusters =
                    Some(proto::WeightedCluster { clusters, total_weight: None });
            }
        }
        let (request, response) =
            self.header_pair(&route.request_headers, &route.response_headers)?;
        Ok(proto::Route {
            r#match: Some(route_match(&route.matching)),
            route: Some(action),
            metadata: None,
            direct_response: None,
            name: String::new(),
            typed_per_filter_config: route_jwt::rules(&route.jwt, self.jwt_providers)?,
            request_headers_to_add: request.0,
            request_headers_to_remove: request.1,
            response_headers_to_add: response.0,
            response_headers_to_remove: response.1,
        })
    }

    fn cluster_weight(&mut self, target: &WeightedCluster) -> Result<proto::ClusterWeight, String> {
        let (request, response) =
            self.header_pair(&target.request_headers, &target.response_headers)?;
        Ok(proto::ClusterWeight {
            name: target.cluster.to_string(),
            weight: Some(target.weight),
            request_headers_to_add: request.0,
            request_headers_to_remove: request.1,
            response_headers_to_add: response.0,
            response_headers_to_remove: response.1,
        })
    }

    fn header_pair(
        &mut self,
        request: &HeaderModifiers,
        response: &HeaderModifiers,
    ) -> Result<(Headers, Headers), String> {
        Ok((self.headers(request)?, self.headers(response)?))
    }

    fn headers(&mut self, modifiers: &HeaderModifiers) -> Result<Headers, String> {
        let HeaderModifiers { add, set, remove } = modifiers;
        let mut names = add.keys().chain(set.keys()).chain(remove);
        if let Some(name) = names.find(|name| !is_modifiable(name)) {
            return Err(format!("the header {name:?} cannot be modified"));
        }
        if add.len() + set.len() > MAX_ADDED_HEADERS {
            return Err(format!("it adds more than {MAX_ADDED_HEADERS} headers"));
        }
        let appended = add.iter().map(|pair| (pair, HeaderAppendAction::AppendIfExistsOrAdd));
        let replaced = set.iter().map(|pair| (pair, HeaderAppendAction::OverwriteIfExistsOrAdd));
        let mut added = Vec::new();
        for ((name, value), action) in appended.chain(replaced) {
            let mut value = value.to_string();
            // The value may be a credential, so no message shows it.
            if let Some(used) = Variables::of(&value).filter(|used| *used <= self.allowed) {
                self.used = self.used.max(used);
            } else {
                self.output.warn(format!(
                    "a route of {} sends the header {name:?} literally, because its value has a % \
                     that starts no known variable; write %% for %",
                    self.name
                ));
                value = value.replace('%', "%%");
            }
            if !is_one_line(&value) || value.len() > MAX_HEADER_BYTES {
                return Err(format!("the value of {name:?} has a line break, or is over 16 KiB"));
            }
            let header = Some(proto::HeaderValue { key: name.to_string(), value });
            added.push(HeaderValueOption { header, append: None, append_action: action.into() });
        }
        Ok((added, remove.iter().map(Str::to_string).collect()))
    }
}

fn direct_response(matching: &HttpRouteMatch, status: u32, body: &str) -> proto::Route {
    let body = Some(DataSource::inline(body));
    proto::Route {
        r#match: Some(route_match(matching)),
        direct_response: Some(proto::DirectResponseAction { status, body }),
        ..Default::default()
    }
}

/// Denies the paths in which `..;` remains, which a backend may resolve to a protected one.
fn deny_unresolved_paths() -> proto::Route {
    let matching = HttpRouteMatch { path_regex: DOT_SEGMENT_PATTERN.into(), ..Default::default() };
    direct_response(&matching, 403, "the path has a dot segment with parameters\n")
}

fn is_one_line(text: &str) -> bool {
    !text.contains(['\0', '\r', '\n'])
}

/// Returns `false` for invalid names, and for `Host` and pseudo-headers, which Envoy cannot modify.
fn is_modifiable(name: &str) -> bool {
    is_token(name) && name.len() <= MAX_HEADER_BYTES && !name.eq_ignore_ascii_case("host")
}

/// Returns the reason that Envoy would reject one of the conditions.
fn condition_problem(matching: &HttpRouteMatch, envoy: Release) -> Option<String> {
    let headers = matching.header.iter().map(|header| &header.regex);
    let parameters = matching.query_param.iter().map(|parameter| &parameter.regex);
    let patterns = headers.chain(parameters).chain([&matching.path_regex]);
    route_problem(matching).or_else(|| matcher::latin1_problem(patterns, envoy))
}

/// Returns `matching` without the conditions that Envoy would reject.
fn valid_conditions(matching: &HttpRouteMatch, envoy: Release) -> HttpRouteMatch {
    let any = HttpRouteMatch::default;
    let is_valid = |single: HttpRouteMatch| condition_problem(&single, envoy).is_none();
    let mut valid = matching.clone();
    if !is_valid(HttpRouteMatch { path_regex: valid.path_regex.clone(), ..any() }) {
        valid.path_regex = Str::default();
    }
    valid.header.retain(|one| is_valid(HttpRouteMatch { header: vec![one.clone()], ..any() }));
    valid
        .query_param
        .retain(|one| is_valid(HttpRouteMatch { query_param: vec![one.clone()], ..any() }));
    valid
}

fn route_match(matching: &HttpRouteMatch) -> proto::RouteMatch {
    let headers = matching.header.iter().map(header_matcher);
    let (long, parameters): (Vec<_>, Vec<_>) =
        matching.query_param.iter().partition(|parameter| has_long_name(parameter));
    let headers = headers.chain(long.into_iter().map(target_mentions));
    let mut message = proto::RouteMatch {
        case_sensitive: matching.case_insensitive.then_some(false),
        headers: headers.chain(matcher::methods(&matching.methods)).collect(),
        query_parameters: parameters.into_iter().map(parameter_matcher).collect(),
        ..Default::default()
    };
    match (&*matching.path_exact, &*matching.path_prefix, &*matching.path_regex) {
        ("", "", "") => message.prefix = Some("/".into()),
        ("", "", regex) => message.safe_regex = Some(matcher::expression(regex.into())),
        ("", prefix, _) => message.prefix = Some(prefix.into()),
        (path, ..) => message.path = Some(path.into()),
    }
    message
}

fn header_matcher(header: &RouteHeader) -> proto::HeaderMatcher {
    let value = matcher::first_set(
        &[
            (&header.exact, MatchPattern::Exact),
            (&header.prefix, MatchPattern::Prefix),
            (&header.suffix, MatchPattern::Suffix),
            (&header.regex, matcher::regex),
        ],
        false,
    );
    matcher::header(&header.name, value, header.invert)
}

fn has_long_name(parameter: &RouteParameter) -> bool {
    parameter.name.len() > MAX_PARAMETER_NAME_BYTES
}

/// Matches the requests that may have a parameter which Envoy cannot match. Its route fails them,
/// and without this condition would fail all others too.
fn target_mentions(parameter: &RouteParameter) -> proto::HeaderMatcher {
    let name = matcher::string(MatchPattern::Contains(parameter.name.to_string()), false);
    matcher::header(":path", Some(name), false)
}

fn parameter_matcher(parameter: &RouteParameter) -> proto::QueryParameterMatcher {
    let RouteParameter { name, exact, regex, .. } = parameter;
    let value = matcher::first_set(&[(exact, MatchPattern::Exact), (regex, matcher::regex)], false);
    proto::QueryParameterMatcher {
        name: name.to_string(),
        present_match: value.is_none().then_some(true),
        string_match: value,
    }
}

fn retry_policy(route: &Route) -> Option<proto::RetryPolicy> {
    let mut conditions: Vec<&str> = route.retry_on.iter().map(|condition| &**condition).collect();
    if !route.retry_status_codes.is_empty() && !conditions.contains(&STATUS_CONDITION) {
        conditions.push(STATUS_CONDITION);
    }
    (!conditions.is_empty()).then(|| proto::RetryPolicy {
        retry_on: conditions.join(","),
        num_retries: Some(route.num_retries).filter(|count| *count > 0),
        retriable_status_codes: route.retry_status_codes.clone(),
    })
}

fn hash_policy(policy: &HashPolicy) -> Result<proto::HashPolicy, String> {
    let mut message = proto::HashPolicy { terminal: policy.terminal, ..Default::default() };
    let name = policy.field_value.to_string();
    let is_valid = !name.is_empty() && is_one_line(&name);
    match &*policy.field {
        _ if policy.source_ip => {
            message.connection_properties = Some(proto::HashConnection { source_ip: true });
        }
        "header" if is_valid => message.header = Some(proto::HashHeader { header_name: name }),
        "query_parameter" if is_valid => {
            message.query_parameter = Some(proto::HashQueryParameter { name });
        }
        "cookie" if is_valid => {
            let cookie = policy.cookie_config.clone().unwrap_or_default();
            // Envoy sets a cookie only if there is a TTL, and a session cookie if that is zero.
            let ttl = if cookie.session {
                Some(Duration::ZERO)
            } else {
                cookie.ttl.to_std().filter(|ttl| !ttl.is_zero())
            };
            let ttl = ttl.map(proto::duration);
            let path = cookie.path.to_string();
            if !is_one_line(&path) {
                return Err(format!("the Path of the cookie {name:?} has a line break or NUL"));
            }
            message.cookie = Some(proto::HashCookie { name, ttl, path });
        }
        field => return Err(format!("the hash policy {field:?} with value {name:?} is invalid")),
    }
    Ok(message)
}
