//! Selection of a request's virtual host, route and cluster, and the changes that they make to it.

use std::{
    borrow::Cow,
    hash::{DefaultHasher, Hash, Hasher},
    net::IpAddr,
    time::Duration,
};

use http::{
    HeaderMap, HeaderName, HeaderValue,
    header::{COOKIE, HOST},
    request::Parts,
};
use model::{
    Str,
    config_entry::{CookieConfig, HashPolicy, HeaderModifiers, HttpRouteMatch, RouteHeader},
};

use super::{
    caller_header::is_caller_header,
    head::{Rejection, with_query},
    mask::unmask,
    matcher::{Conditions, HeaderMatcher, TextMatcher, TextSpec, compiler},
    retry::RetryPolicy,
};
use crate::plan::{Http, Route, VirtualHost};

const ORIGINAL_PATH: HeaderName = HeaderName::from_static("x-envoy-original-path");

/// The compiled virtual hosts of a filter chain.
#[derive(Debug)]
pub struct Router {
    /// Domains with the index of their host, in Envoy's order of precedence.
    domains: Vec<(Str, usize)>,
    hosts: Vec<Vec<CompiledRoute>>,
}

#[derive(Debug)]
pub struct CompiledRoute {
    matcher: RouteMatcher,
    /// The length of the matched prefix, and its replacement.
    rewrite: Option<(usize, Str)>,
    rewrite_absorbs_slash: bool,
    destinations: Vec<Destination>,
    hash_policies: Vec<HashPolicy>,
    pub rewrites_host: bool,
    /// Set only if the route has a timeout of its own.
    pub timeout: Option<Duration>,
    pub idle_timeout: Option<Duration>,
    pub retry: RetryPolicy,
}

/// A cluster of a route, with the header modifiers of the cluster, the route and the virtual host.
#[derive(Debug)]
pub struct Destination {
    pub cluster: Str,
    weight: u64,
    pub request_headers: HeaderEdits,
    pub response_headers: HeaderEdits,
}

/// The input of a hash-based load balancer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Affinity {
    pub hash: Option<u64>,
    /// Cookies that were generated for the request, as values of `Set-Cookie`.
    pub cookies: Vec<HeaderValue>,
}

#[derive(Debug)]
struct RouteMatcher {
    conditions: Conditions,
    parameters: Vec<(Str, TextMatcher)>,
    /// The reason that a condition was left out.
    problem: Option<String>,
}

#[derive(Debug, Default)]
pub struct HeaderEdits(Vec<Edit>);

#[derive(Debug)]
enum Edit {
    Remove(HeaderName),
    Append(HeaderName, HeaderValue),
    Set(HeaderName, HeaderValue),
}

/// Returns the reason that one of a route's conditions cannot be evaluated. Requests that meet its
/// other conditions get 503, so that none of them reaches the service of a later route.
pub fn route_problem(matching: &HttpRouteMatch) -> Option<String> {
    RouteMatcher::new(matching).problem
}

impl Router {
    pub fn new(http: &Http) -> Self {
        let mut domains = Vec::new();
        for (index, host) in http.virtual_hosts.iter().enumerate() {
            domains.extend(host.domains.iter().map(|domain| (domain.clone(), index)));
        }
        domains.sort_by_key(|(domain, _)| {
            (domain.ends_with('*'), domain.starts_with('*'), std::cmp::Reverse(domain.len()))
        });
        let compile = |host: &VirtualHost| {
            host.routes.iter().map(|route| CompiledRoute::new(route, host)).collect()
        };
        let mut router = Self { domains, hosts: http.virtual_hosts.iter().map(compile).collect() };
        if !http.caller_header.is_ignored() {
            for route in router.hosts.iter_mut().flatten() {
                route.destinations.iter_mut().for_each(|it| it.request_headers.spare_caller());
            }
        }
        router
    }

    /// Returns the first matching route of the request's virtual host.
    pub fn route(&self, head: &Parts) -> Option<&CompiledRoute> {
        let host = head.headers.get(HOST).map(HeaderValue::as_bytes).unwrap_or_default();
        let (_, index) = self.domains.iter().find(|(domain, _)| is_in_domain(host, domain))?;
        self.hosts.get(*index)?.iter().find(|route| route.matcher.matches(head))
    }
}

/// Matches a host against a domain whose wildcard stands for at least one character.
fn is_in_domain(host: &[u8], domain: &str) -> bool {
    let (part, text) = match domain.as_bytes() {
        b"*" => return true,
        [b'*', suffix @ ..] => (host.windows(suffix.len()).skip(1).next_back(), suffix),
        [prefix @ .., b'*'] => (host.get(..prefix.len()).filter(|part| *part != host), prefix),
        exact => (Some(host), exact),
    };
    part.is_some_and(|part| part.eq_ignore_ascii_case(text))
}

impl CompiledRoute {
    fn new(route: &Route, host: &VirtualHost) -> Self {
        let matcher = RouteMatcher::new(&route.matching);
        let destinations = route.clusters.iter().map(|target| Destination {
            cluster: target.cluster.clone(),
            weight: target.weight.into(),
            request_headers: HeaderEdits::new([
                &target.request_headers,
                &route.request_headers,
                &host.request_headers,
            ]),
            response_headers: HeaderEdits::new([
                &target.response_headers,
                &route.response_headers,
                &host.response_headers,
            ]),
        });
        let HttpRouteMatch { path_exact, path_prefix, .. } = &route.matching;
        let matched = path_exact.len().max(path_prefix.len()).max(1);
        Self {
            rewrite: Some((matched, route.prefix_rewrite.clone())).filter(|(_, to)| !to.is_empty()),
            rewrite_absorbs_slash: route.rewrite_absorbs_slash(),
            destinations: destinations.filter(|_| matcher.problem.is_none()).collect(),
            matcher,
            hash_policies: route.hash_policies.clone(),
            rewrites_host: route.rewrites_host,
            timeout: route.timeout.filter(|timeout| !timeout.is_zero()),
            idle_timeout: route.idle_timeout.filter(|timeout| !timeout.is_zero()),
            retry: RetryPolicy::new(route),
        }
    }

    /// Chooses a cluster by weight. Calls `random` only if there are several. Returns `None` if the
    /// route has a [problem](route_problem).
    pub fn destination(&self, random: impl FnOnce() -> u64) -> Option<&Destination> {
        if let [only] = &*self.destinations {
            return Some(only);
        }
        let total = self.destinations.iter().map(|destination| destination.weight).sum();
        let mut point = random().checked_rem(total)?;
        self.destinations.iter().find(|destination| {
            let is_chosen = point < destination.weight;
            point = point.saturating_sub(destination.weight);
            is_chosen
        })
    }

    /// Replaces the matched part of the path, and records the original target as Envoy does.
    ///
    /// # Errors
    /// Fails if the result is not a valid path.
    pub fn rewrite_path(&self, head: &mut Parts) -> Result<(), Rejection> {
        let Some((matched, replacement)) = &self.rewrite else { return Ok(()) };
        let path = unmask(head.uri.path());
        let rest = path.get(*matched..).unwrap_or_default();
        let rest = rest.strip_prefix('/').filter(|_| self.rewrite_absorbs_slash).unwrap_or(rest);
        let target = with_query(format!("{replacement}{rest}"), head.uri.query())?;
        if let Ok(original) = HeaderValue::from_bytes(unmask(&head.uri.to_string()).as_bytes()) {
            head.headers.insert(ORIGINAL_PATH, original);
        }
        head.uri = target.into();
        Ok(())
    }

    /// Evaluates the route's hash policies. `random` provides the value of a new cookie.
    pub fn affinity(
        &self,
        head: &Parts,
        client: Option<IpAddr>,
        mut random: impl FnMut() -> u64,
    ) -> Affinity {
        let mut affinity = Affinity::default();
        let mut hasher = DefaultHasher::new();
        for policy in &self.hash_policies {
            let name = &*policy.field_value;
            let mut add = |value: &[u8]| value.hash(&mut hasher);
            let hashed = match &*policy.field {
                _ if policy.source_ip => client.map(|address| address.hash(&mut hasher)),
                "header" => head.headers.get(name).map(|value| add(value.as_bytes())),
                "query_parameter" => parameter(head, name).map(|value| add(value.as_bytes())),
                "cookie" => cookie(head, name).map(|value| add(value.as_bytes())).or_else(|| {
                    let value = format!("{:016x}", random());
                    affinity.cookies.push(set_cookie(
                        name,
                        &value,
                        policy.cookie_config.as_ref()?,
                    )?);
                    add(value.as_bytes());
                    Some(())
                }),
                _ => None,
            };
            affinity.hash = hashed.map(|()| hasher.finish()).or(affinity.hash);
            if policy.terminal && affinity.hash.is_some() {
                break;
            }
        }
        affinity
    }
}

/// Returns the first value of a query parameter, without decoding it.
fn parameter<'h>(head: &'h Parts, name: &str) -> Option<Cow<'h, str>> {
    let mut pairs =
        head.uri.query()?.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    pairs.find(|(key, _)| unmask(key) == name).map(|(_, value)| unmask(value))
}

fn cookie<'h>(head: &'h Parts, name: &str) -> Option<&'h str> {
    let headers = head.headers.get_all(COOKIE).into_iter().filter_map(|value| value.to_str().ok());
    let mut pairs =
        headers.flat_map(|value| value.split(';')).filter_map(|pair| pair.split_once('='));
    pairs.find(|(key, _)| key.trim() == name).map(|(_, value)| value.trim_matches('"'))
}

/// Formats a generated cookie. A policy without a lifetime generates none.
fn set_cookie(name: &str, value: &str, config: &CookieConfig) -> Option<HeaderValue> {
    let max_age = match config.ttl.0 / 1_000_000_000 {
        _ if config.session => String::new(),
        ..=0 => return None,
        seconds => format!("; Max-Age={seconds}"),
    };
    let path = if config.path.is_empty() { "" } else { "; Path=" };
    let cookie = format!("{name}=\"{value}\"{max_age}{path}{}; HttpOnly", config.path);
    HeaderValue::from_bytes(cookie.as_bytes()).ok()
}

impl RouteMatcher {
    fn new(matching: &HttpRouteMatch) -> Self {
        let compiler = &mut compiler();
        let mut problem = None;
        let path = TextSpec {
            exact: &matching.path_exact,
            prefix: &matching.path_prefix,
            regex: &matching.path_regex,
            ignore_case: matching.case_insensitive,
            ..TextSpec::default()
        };
        let path = TextMatcher::new(path, compiler).unwrap_or_else(|error| {
            problem = Some(error);
            TextMatcher::Any
        });
        let mut headers = Vec::new();
        for RouteHeader { name, exact, prefix, suffix, regex, invert, .. } in &matching.header {
            let spec = TextSpec { exact, prefix, suffix, regex, ..TextSpec::default() };
            let text = TextMatcher::new(spec, compiler);
            match text.and_then(|text| HeaderMatcher::new(name, text, *invert)) {
                Ok(header) => headers.push(header),
                Err(error) => problem = Some(error),
            }
        }
        let mut parameters = Vec::new();
        for item in &matching.query_param {
            let spec = TextSpec { exact: &item.exact, regex: &item.regex, ..TextSpec::default() };
            match TextMatcher::new(spec, compiler) {
                Ok(text) => parameters.push((item.name.clone(), text)),
                Err(error) => problem = Some(error),
            }
        }
        let methods = matching.methods.clone();
        let conditions = Conditions { path, headers, methods };
        Self { conditions, parameters, problem }
    }

    fn matches(&self, head: &Parts) -> bool {
        self.conditions.matches(head)
            && self.parameters.iter().all(|(name, text)| {
                parameter(head, name).is_some_and(|value| text.matches(value.as_bytes()))
            })
    }
}

impl HeaderEdits {
    /// Compiles modifiers from the most to the least specific, which is Envoy's order.
    fn new(levels: [&HeaderModifiers; 3]) -> Self {
        let field = |(name, value): (&Str, &Str)| {
            let text = Self::literal(value).unwrap_or_else(|| value.to_string());
            let value =
                HeaderValue::from_bytes(text.as_bytes()).ok().filter(|value| !value.is_empty());
            Self::modifiable(name).zip(value)
        };
        let mut edits = Vec::new();
        for HeaderModifiers { add, set, remove } in levels {
            edits.extend(remove.iter().filter_map(|name| Self::modifiable(name)).map(Edit::Remove));
            edits.extend(add.iter().filter_map(field).map(|(name, to)| Edit::Append(name, to)));
            edits.extend(set.iter().filter_map(field).map(|(name, to)| Edit::Set(name, to)));
        }
        Self(edits)
    }

    /// Drops the edits of `X-Consul-Caller`, which is set before routes apply.
    fn spare_caller(&mut self) {
        self.0.retain(|edit| {
            let (Edit::Remove(name) | Edit::Append(name, _) | Edit::Set(name, _)) = edit;
            !is_caller_header(name.as_str().as_bytes())
        });
    }

    /// Returns the text that a value stands for in Envoy's syntax, where `%%` is a percent sign.
    /// Returns `None` if another `%` may start a variable.
    pub(crate) fn literal(value: &str) -> Option<String> {
        value.split("%%").all(|part| !part.contains('%')).then(|| value.replace("%%", "%"))
    }

    /// Parses a header name, unless it is invalid or delimits or addresses the message.
    pub fn modifiable(name: &str) -> Option<HeaderName> {
        const FIXED: [&str; 5] =
            ["host", "content-length", "transfer-encoding", "connection", "upgrade"];
        name.parse::<HeaderName>().ok().filter(|name| !FIXED.contains(&name.as_str()))
    }

    pub fn apply(&self, headers: &mut HeaderMap) {
        // A full map, with 32,768 fields, drops the edit instead of panicking.
        for edit in &self.0 {
            match edit {
                Edit::Remove(name) => _ = headers.remove(name),
                Edit::Append(name, value) => _ = headers.try_append(name, value.clone()),
                Edit::Set(name, value) => _ = headers.try_insert(name, value.clone()),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::{super::head::request, *};
    use crate::plan::{Protocol, WeightedCluster};

    fn route(cluster: &str, matching: Value) -> Route {
        let matching = serde_json::from_value(matching).unwrap();
        Route { matching, ..Route::to_cluster(cluster.into()) }
    }

    fn http(routes: Vec<Route>) -> Http {
        Http::new(Protocol::Http, "db".into(), "db".into(), routes)
    }

    fn cluster<'r>(router: &'r Router, line: &str, headers: &[&str]) -> &'r str {
        let route = router.route(&request(line, headers));
        route.map_or("404", |route| route.destination(|| 0).map_or("503", |to| &to.cluster))
    }

    #[test]
    fn first_matching_route_applies() {
        let router = Router::new(&http(vec![
            route("invalid", json!({"PathRegex": "(", "Methods": ["POST"]})),
            route("exact", json!({"PathExact": "/a", "Methods": ["PUT"]})),
            route("prefix", json!({"PathPrefix": "/B", "CaseInsensitive": true})),
            route("header", json!({"Header": [{"Name": "X-V", "Exact": "2"}]})),
            route("query", json!({"QueryParam": [{"Name": "v", "Regex": "[0-9]"}]})),
            route("flag", json!({"QueryParam": [{"Name": "debug", "Present": true}]})),
        ]));
        for (line, headers, expected) in [
            ("PUT /a?v=1", &[][..], "exact"),
            ("GET /a", &[], "404"),
            ("POST /bc", &[], "503"),
            ("GET /bc", &[], "prefix"),
            ("GET /", &["x-v: 1", "x-v: 2"], "header"),
            ("GET /?w&v=1&v=x", &[], "query"),
            ("GET /?v=12&v=1", &[], "404"),
            ("GET /?debug", &[], "flag"),
        ] {
            assert_eq!(cluster(&router, line, headers), expected, "{line}");
        }
    }

    #[test]
    fn most_specific_domain_applies() {
        let mut config = http(Vec::new());
        let template = config.virtual_hosts.remove(0);
        for domain in ["*", "a.*", "a.b.*", "*.c", "*.b.c", "a.b.c"] {
            let domains = vec![domain.into()];
            let routes = vec![Route::to_cluster(domain.into())];
            config.virtual_hosts.push(VirtualHost { domains, routes, ..template.clone() });
        }
        let router = Router::new(&config);
        for (host, expected) in [
            ("A.b.C", "a.b.c"),
            ("x.b.c", "*.b.c"),
            ("a.c", "*.c"),
            ("a.b.x", "a.b.*"),
            ("a.b.", "a.*"),
            (".c", "*"),
        ] {
            assert_eq!(cluster(&router, "GET /", &[&format!("host: {host}")]), expected, "{host}");
        }
    }

    #[test]
    fn splits_exactly_by_weight() {
        let share = |cluster: &str, weight| WeightedCluster {
            cluster: cluster.into(),
            weight,
            ..WeightedCluster::default()
        };
        let clusters = vec![share("a", 2_500), share("never", 0), share("b", 7_500)];
        let router = Router::new(&http(vec![Route { clusters, ..Route::default() }]));
        let route = router.route(&request("GET /", &[])).unwrap();
        let count = |name: &str| {
            (0..10_000).filter(|at| &*route.destination(|| *at).unwrap().cluster == name).count()
        };
        assert_eq!((count("a"), count("b")), (2_500, 7_500));
    }

    #[test]
    fn rewrites_prefix_and_modifies_headers() {
        let mut config = route("db", json!({"PathPrefix": "/v1/"}));
        config.prefix_rewrite = "/".into();
        config.request_headers = serde_json::from_value(
            json!({"Add": {"a": "2"}, "Set": {"b": "2", "Host": "x"}, "Remove": ["c"]}),
        )
        .unwrap();
        let router = Router::new(&http(vec![config]));
        let mut head = request("GET /v1/x?y", &["a: 1", "b: 1", "c: 1"]);
        let route = router.route(&head).unwrap();
        route.rewrite_path(&mut head).unwrap();
        route.destination(|| 0).unwrap().request_headers.apply(&mut head.headers);
        let values = |name| {
            head.headers
                .get_all(name)
                .iter()
                .map(|v| v.to_str().unwrap())
                .collect::<Vec<_>>()
                .concat()
        };
        assert_eq!(head.uri, "/x?y");
        assert_eq!(
            ["a", "b", "c", "host", "x-envoy-original-path"].map(values),
            ["12", "2", "", "localhost", "/v1/x?y"]
        );
    }

    #[test]
    fn utf8_value_replaces_the_callers_header() {
        let modifiers = serde_json::from_value(json!({"Set": {"x-tenant": "Zürich"}})).unwrap();
        let none = HeaderModifiers::default();
        let mut head = request("GET /", &["x-tenant: Genève"]);
        HeaderEdits::new([&modifiers, &none, &none]).apply(&mut head.headers);
        assert_eq!(head.headers["x-tenant"].as_bytes(), "Zürich".as_bytes());
    }

    #[test]
    fn generated_cookie_keeps_its_hash() {
        let hash_policies = serde_json::from_value(json!([
            {"Field": "header", "FieldValue": "x-user", "Terminal": true},
            {"Field": "cookie", "FieldValue": "s", "CookieConfig": {"Session": true, "Path": "/"}},
        ]))
        .unwrap();
        let router =
            Router::new(&http(vec![Route { hash_policies, ..Route::to_cluster("db".into()) }]));
        let affinity = |headers: &[&str]| {
            let head = request("GET /", headers);
            router.route(&head).unwrap().affinity(&head, None, || 0xab)
        };
        let first = affinity(&[]);
        assert_eq!(first.cookies, [r#"s="00000000000000ab"; Path=/; HttpOnly"#]);
        let second = affinity(&[r#"cookie: a=b; s="00000000000000ab""#]);
        assert_eq!(second, Affinity { hash: first.hash, cookies: Vec::new() });
        assert_eq!(affinity(&["x-user: 1", "cookie: s=1"]), affinity(&["x-user: 1"]));
        assert_ne!(affinity(&["x-user: 1"]), affinity(&["x-user: 2"]));
    }
}
