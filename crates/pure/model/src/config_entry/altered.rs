//! Warnings for written values that Consul accepts, but whose effect differs from what they say.
//!
//! The checks read the entry as it was written, because decoding and normalization lose the
//! difference between an explicit value and an omitted one. Go clients write `0` for some omitted
//! numbers, so a zero in those fields has a warning only where it is likely to be meant.

use serde_json::Value;
use syntax::duration::GoDuration;

use super::{
    ConfigEntry,
    ignored::{any_at, is_set, values},
    service_router::RETRY_CONDITIONS,
};

/// Space-separated dotted paths, a test of the values there, and the consequence with its fix.
type Check = (&'static str, fn(&Value) -> bool, &'static str);

const NO_CONDITION: &str = "retries nothing; add RetryOn, RetryOnStatusCodes or \
                            RetryOnConnectFailure";
const ONE_RETRY: &str = "retries once although NumRetries is 0; remove the conditions to stop that";
const ZERO_TIMEOUT: &str = "is 0, which selects the default; write \"-1s\" for no timeout";
const NANOSECONDS: &str = "is a number, which counts nanoseconds; write a unit, as in \"5s\"";
const FIXED_HEADER: &str = "changes Host or a pseudo-header, so Envoy responds with 503; remove it";
const NEGATIVE: &str = "is negative, which selects the default; remove it";
const UNKNOWN_PROTOCOL: &str = "is unknown, and counts as tcp; write http, http2, grpc or tcp";
const UNKNOWN_GATEWAY_MODE: &str = "is unknown; write none, local or remote";

const ROUTES: &[Check] = &[(
    "Parents Services Rules.Services",
    lacks_name,
    "has no Name, so the route's is used; set it",
)];
const HTTP_ROUTE: &[Check] = &[
    (
        "Rules",
        |rule| rule.is_object() && !has(rule, "Services"),
        "has a rule that responds with 503; add Services",
    ),
    (
        "Rules",
        has_raised_weight,
        "has a Weight below 1, which counts as 1; remove a service that must get no requests",
    ),
    ("Rules.Services.Weight", is_fraction, "is rounded down; write a whole number"),
    (
        "Rules",
        has_unused_backend_filter,
        "ignores a URLRewrite, RetryFilter or TimeoutFilter on one of several Services; move it to \
         the rule's Filters",
    ),
    (
        "Rules.Matches.Headers Rules.Matches.Query",
        |it| any_at(it, "Match", |kind| kind == "present") && has(it, "Value"),
        "ignores Value if Match is present; write exact",
    ),
    (
        "Rules.Filters.URLRewrite Rules.Services.Filters.URLRewrite",
        |it| it.is_object() && !has(it, "Path"),
        "rewrites nothing; set Path to \"/\" to remove the prefix",
    ),
    ("Rules.Filters.RetryFilter Rules.Services.Filters.RetryFilter", lacks_condition, NO_CONDITION),
    ("Rules.Filters.RetryFilter Rules.Services.Filters.RetryFilter", has_zero_retries, ONE_RETRY),
    (
        "Rules.Filters.RetryFilter.RetryOn Rules.Services.Filters.RetryFilter.RetryOn",
        |it| is_other(it, &RETRY_CONDITIONS) && it != "retriable-status-codes",
        "has a condition that Envoy may ignore; use those of a service-router, such as 5xx",
    ),
    ("Rules.Filters.TimeoutFilter.* Rules.Services.Filters.TimeoutFilter.*", is_zero, ZERO_TIMEOUT),
    ("Rules.Filters.TimeoutFilter.* Rules.Services.Filters.TimeoutFilter.*", is_tiny, NANOSECONDS),
    ("Rules.Filters.Headers Rules.Services.Filters.Headers", changes_fixed_header, FIXED_HEADER),
];
const ROUTER: &[Check] = &[
    ("Routes.Destination", lacks_condition, NO_CONDITION),
    ("Routes.Destination", has_zero_retries, ONE_RETRY),
    ("Routes.Destination.RequestTimeout Routes.Destination.IdleTimeout", is_zero, ZERO_TIMEOUT),
    ("Routes.Destination.RequestTimeout Routes.Destination.IdleTimeout", is_tiny, NANOSECONDS),
    ("Routes.Destination.RequestHeaders", changes_fixed_header, FIXED_HEADER),
    (
        "Routes",
        drops_slash,
        "has a PrefixRewrite that drops the final slash of its PathPrefix; end both with a slash",
    ),
    (
        "Routes.Match.HTTP",
        |it| has(it, "CaseInsensitive") && has(it, "PathRegex"),
        "ignores CaseInsensitive for PathRegex; start the pattern with (?i)",
    ),
];
const SPLITTER: &[Check] = &[
    (
        "Splits.Weight",
        |it| number(it).is_some_and(|weight| weight != 0.0 && weight < 0.005),
        "counts as 0; write at least 0.01",
    ),
    ("Splits.RequestHeaders", changes_fixed_header, FIXED_HEADER),
];
const RESOLVER: &[Check] = &[
    ("RequestTimeout", is_zero, "is 0, which selects the default; a router can disable it"),
    ("RequestTimeout ConnectTimeout", is_tiny, NANOSECONDS),
    ("LoadBalancer.LeastRequestConfig.ChoiceCount", |it| number(it) == Some(1.0), "counts as 2"),
    (
        "LoadBalancer.RingHashConfig",
        has_clamped_ring,
        "is reduced; keep MinimumRingSize <= MaximumRingSize <= 8388608",
    ),
    (
        "",
        has_bypassed_settings,
        "has a Redirect to another service, whose resolver applies instead; move the other \
         settings there",
    ),
];
const PROXIES: &[Check] = &[
    ("Mode", |it| is_other(it, &["direct", "transparent"]), "is unknown, and counts as direct"),
    ("MeshGateway.Mode", is_unknown_gateway_mode, UNKNOWN_GATEWAY_MODE),
];
const PROXY_DEFAULTS: &[Check] = &[("Config.protocol", is_unknown_protocol, UNKNOWN_PROTOCOL)];
const SERVICE_DEFAULTS: &[Check] = &[
    (
        "MaxInboundConnections LocalConnectTimeoutMs LocalRequestTimeoutMs \
         UpstreamConfig.*.ConnectTimeoutMs",
        is_negative,
        NEGATIVE,
    ),
    (
        "LocalRequestTimeoutMs",
        |it| number(it) == Some(0.0),
        "is 0, which selects the default; for no timeout, set local_request_timeout_ms = 0 in the \
         proxy's Config",
    ),
    ("UpstreamConfig.*.Protocol", is_unknown_protocol, UNKNOWN_PROTOCOL),
    ("UpstreamConfig.*.MeshGateway.Mode", is_unknown_gateway_mode, UNKNOWN_GATEWAY_MODE),
    (
        "UpstreamConfig.*.PassiveHealthCheck.Interval \
         UpstreamConfig.*.PassiveHealthCheck.BaseEjectionTime",
        is_tiny,
        NANOSECONDS,
    ),
];
const INGRESS_GATEWAY: &[Check] = &[
    (
        "Listeners.Port",
        |it| number(it).is_some_and(|port| !(1.0..=65_535.0).contains(&port)),
        "cannot be opened; write a port from 1 to 65535",
    ),
    (
        "",
        |it| has(it, "TLS.Enabled") && any_at(it, "Listeners.TLS.Enabled", |on| *on == false),
        "serves TLS on every listener; to exempt one, set TLS.Enabled only on the others",
    ),
    ("", has_unused_tls_settings, "has TLS settings, but serves plaintext; set TLS.Enabled"),
    (
        "Defaults.PassiveHealthCheck Listeners.Services.PassiveHealthCheck",
        |it| {
            let is_excessive = |percent: &Value| number(percent).is_some_and(|it| it > 100.0);
            any_at(it, "MaxEjectionPercent", is_excessive)
                || any_at(it, "EnforcingConsecutive5xx", is_excessive)
        },
        "has a percentage above 100, which counts as 100",
    ),
    ("Listeners.Services.RequestHeaders", changes_fixed_header, FIXED_HEADER),
];
const TERMINATING_GATEWAY: &[Check] = &[(
    "Services",
    |it| has(it, "SNI") && !has(it, "CAFile"),
    "has an SNI, but its traffic is not encrypted; set CAFile",
)];
const JWT_PROVIDER: &[Check] = &[
    ("ClockSkewSeconds", |it| number(it) == Some(0.0), "is 0, which counts as 30; write 1"),
    ("ClockSkewSeconds", is_negative, "is negative, which counts as 1"),
    (
        "JSONWebKeySet.Remote.RetryPolicy.NumRetries",
        |it| number(it).is_some_and(|count| count > 10.0),
        "counts as 10",
    ),
    ("JSONWebKeySet.Remote.CacheDuration", is_tiny, NANOSECONDS),
];
const INTENTIONS: &[Check] = &[(
    "JWT Sources.Permissions.JWT",
    |it| it.is_object() && !has(it, "Providers"),
    "requires no token; add Providers",
)];
const EXPORTS: &[Check] = &[(
    "Services.Consumers",
    |it| it.is_object() && !is_set(it),
    "has an empty element, which exports nothing; set Peer, Partition or SamenessGroup",
)];

impl ConfigEntry {
    /// Returns a warning for each value in `written`, the JSON from which the entry was decoded,
    /// that does not have the effect that it states.
    pub fn altered_values(&self, written: &Value) -> Vec<String> {
        let tables: &[&[Check]] = match self {
            Self::HttpRoute(_) => &[ROUTES, HTTP_ROUTE],
            Self::TcpRoute(_) => &[ROUTES],
            Self::ServiceRouter(_) => &[ROUTER],
            Self::ServiceSplitter(_) => &[SPLITTER],
            Self::ServiceResolver(_) => &[RESOLVER],
            Self::ProxyDefaults(_) => &[PROXIES, PROXY_DEFAULTS],
            Self::ServiceDefaults(_) => &[PROXIES, SERVICE_DEFAULTS],
            Self::IngressGateway(_) => &[INGRESS_GATEWAY],
            Self::TerminatingGateway(_) => &[TERMINATING_GATEWAY],
            Self::JwtIssuer(_) => &[JWT_PROVIDER],
            Self::ServiceIntentions(_) => &[INTENTIONS],
            Self::ExportedServices(_) => &[EXPORTS],
            _ => &[],
        };
        let mut warnings = Vec::new();
        for (paths, test, consequence) in tables.iter().copied().flatten() {
            for path in paths.split(' ').filter(|path| any_at(written, path, *test)) {
                let subject = if path.is_empty() { "the entry" } else { path };
                warnings.push(format!("{subject} {consequence}"));
            }
        }
        warnings
    }
}

fn has(json: &Value, path: &str) -> bool {
    // An object counts even if it is empty.
    any_at(json, path, |it| it.is_object() || is_set(it))
}

fn text<'v>(json: &'v Value, path: &str) -> &'v str {
    values(json, path).into_iter().find_map(Value::as_str).unwrap_or_default()
}

/// Reads a number, which may be written as a string.
fn number(json: &Value) -> Option<f64> {
    json.as_f64().or_else(|| json.as_str()?.parse().ok())
}

fn number_at(json: &Value, path: &str) -> Option<f64> {
    values(json, path).into_iter().find_map(number)
}

fn is_negative(json: &Value) -> bool {
    number(json).is_some_and(|it| it < 0.0)
}

fn is_fraction(json: &Value) -> bool {
    number(json).is_some_and(|it| it.fract() != 0.0)
}

/// Returns `true` for a duration such as `"0s"`.
fn is_zero(json: &Value) -> bool {
    json.as_str().and_then(|it| it.parse::<GoDuration>().ok()) == Some(GoDuration::ZERO)
}

/// Returns `true` for a duration that is a number and less than a millisecond.
fn is_tiny(json: &Value) -> bool {
    json.as_f64().is_some_and(|nanoseconds| nanoseconds > 0.0 && nanoseconds < 1e6)
}

fn is_other(json: &Value, known: &[&str]) -> bool {
    json.as_str().is_some_and(|it| !it.is_empty() && !known.contains(&it))
}

fn is_unknown_protocol(json: &Value) -> bool {
    let folded = Value::from(json.as_str().map(str::to_lowercase));
    is_other(&folded, &["tcp", "http", "http2", "grpc"])
}

fn is_unknown_gateway_mode(json: &Value) -> bool {
    is_other(json, &["none", "local", "remote"])
}

fn lacks_name(json: &Value) -> bool {
    json.is_object() && !has(json, "Name")
}

fn has_condition(retry: &Value) -> bool {
    ["RetryOn", "RetryOnStatusCodes", "RetryOnConnectFailure"].iter().any(|it| has(retry, it))
}

fn lacks_condition(retry: &Value) -> bool {
    has(retry, "NumRetries") && !has_condition(retry)
}

fn has_zero_retries(retry: &Value) -> bool {
    number_at(retry, "NumRetries") == Some(0.0) && has_condition(retry)
}

/// Returns `true` for a weight below 1 beside a higher one. Equal weights share alike, as written.
fn has_raised_weight(rule: &Value) -> bool {
    let backends = values(rule, "Services");
    let weights: Vec<f64> =
        backends.iter().map(|backend| number_at(backend, "Weight").unwrap_or(1.0)).collect();
    weights.iter().any(|it| *it < 1.0) && weights.iter().any(|it| *it >= 1.0)
}

fn has_unused_backend_filter(rule: &Value) -> bool {
    let filters = ["URLRewrite", "RetryFilter", "TimeoutFilter"];
    values(rule, "Services").len() > 1
        && filters.iter().any(|filter| has(rule, &format!("Services.Filters.{filter}")))
}

fn changes_fixed_header(modifiers: &Value) -> bool {
    let maps = ["Add", "Set"].into_iter().flat_map(|action| values(modifiers, action));
    let added = maps.filter_map(Value::as_object).flat_map(|map| map.keys()).map(String::as_str);
    let removed = values(modifiers, "Remove").into_iter().filter_map(Value::as_str);
    added.chain(removed).any(|name| name.starts_with(':') || name.eq_ignore_ascii_case("host"))
}

fn drops_slash(route: &Value) -> bool {
    let replacement = text(route, "Destination.PrefixRewrite");
    text(route, "Match.HTTP.PathPrefix").ends_with('/')
        && !replacement.is_empty()
        && !replacement.ends_with('/')
}

fn has_clamped_ring(ring: &Value) -> bool {
    const MAX_RING_SIZE: f64 = 8_388_608.0;
    let maximum =
        number_at(ring, "MaximumRingSize").filter(|it| *it > 0.0).unwrap_or(MAX_RING_SIZE);
    maximum > MAX_RING_SIZE || number_at(ring, "MinimumRingSize").is_some_and(|it| it > maximum)
}

fn has_bypassed_settings(resolver: &Value) -> bool {
    let target = text(resolver, "Redirect.Service");
    let is_to_other = !target.is_empty() && !target.eq_ignore_ascii_case(text(resolver, "Name"));
    let is_local = !has(resolver, "Redirect.Peer") && !has(resolver, "Redirect.SamenessGroup");
    let has_timeout = |name| any_at(resolver, name, |it| is_set(it) && !is_zero(it));
    let has_settings = has(resolver, "DefaultSubset")
        || has(resolver, "LoadBalancer")
        || has_timeout("ConnectTimeout")
        || has_timeout("RequestTimeout");
    is_to_other && is_local && has_settings
}

fn has_unused_tls_settings(gateway: &Value) -> bool {
    values(gateway, "Listeners").into_iter().any(|listener| {
        let has_tls = |name: &&str| {
            let path = format!("TLS.{name}");
            has(gateway, &path) || has(listener, &path)
        };
        ["TLSMinVersion", "TLSMaxVersion", "CipherSuites"].iter().any(has_tls)
            && !["Enabled", "SDS"].iter().any(has_tls)
            && !has(listener, "Services.TLS.SDS")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each line has a kind, the other fields of an entry, and a part of its only warning, if any.
    const CASES: &str = r#"
http-route | {"Rules": [{"Services": [{"Name": "a", "Weight": 9}, {"Name": "b", "Weight": 0}]}]} | below 1
http-route | {"Rules": [{"Services": [{"Name": "a", "Weight": 9}, {"Name": "b"}]}]} |
http-route | {"Rules": [{"Services": [{"Name": "a", "Weight": 0}, {"Name": "b", "Weight": 0}]}]} |
http-route | {"Rules": [{"Services": [{"Name": "a", "Weight": 1.5}]}]} | rounded down
http-route | {"Rules": [{"Services": [{}]}]} | Rules.Services has no Name
http-route | {"Rules": [{}]} | add Services
http-route | {"Rules": [{"Services": [{"Name": "a", "Filters": {"URLRewrite": {"Path": ""}}}]}]} | rewrites nothing
http-route | {"Rules": [{"Services": [{"Name": "a", "Filters": {"URLRewrite": null, "RetryFilter": null}}]}]} |
http-route | {"Rules": [{"Services": [{"Name": "a", "Filters": {"URLRewrite": {"Path": "/"}}}, {"Name": "b"}]}]} | one of several
http-route | {"Rules": [{"Services": [{"Name": "a"}], "Filters": {"RetryFilter": {"RetryOn": ["5XX"]}}}]} | may ignore
http-route | {"Rules": [{"Services": [{"Name": "a"}], "Filters": {"TimeoutFilter": {"IdleTimeout": 0}}}]} |
http-route | {"Rules": [{"Services": [{"Name": "a"}], "Filters": {"Headers": [{"Set": {"Host": "x"}}]}}]} | 503
http-route | {"Rules": [{"Services": [{"Name": "a"}], "Matches": [{"Query": [{"Match": "present", "Value": "1"}]}]}]} | ignores Value
tcp-route | {"Parents": [{"SectionName": "db"}]} | Parents has no Name
service-router | {"routes": [{"destination": [{"num_retries": 3}]}]} | retries nothing
service-router | {"Routes": [{"Destination": {"NumRetries": 0, "RetryOn": ["5xx"]}}]} | retries once
service-router | {"Routes": [{"Destination": {"RetryOn": ["5xx"]}}]} |
service-router | {"Routes": [{"Destination": {"RequestTimeout": "0s"}}]} | selects the default
service-router | {"Routes": [{"Destination": {"IdleTimeout": 30}}]} | nanoseconds
service-router | {"Routes": [{"Match": {"HTTP": {"PathPrefix": "/a/"}}, "Destination": {"PrefixRewrite": "/b"}}]} | final slash
service-router | {"Routes": [{"Match": {"HTTP": {"PathRegex": "/a", "CaseInsensitive": true}}}]} | (?i)
service-splitter | {"Splits": [{"Weight": 150}, {"Weight": -50}]} | counts as 0
service-splitter | {"Splits": [{"Weight": 100}, {"Weight": 0}]} |
service-resolver | {"LoadBalancer": {"LeastRequestConfig": {"ChoiceCount": 1}}} | counts as 2
service-resolver | {"LoadBalancer": {"RingHashConfig": {"MinimumRingSize": 9, "MaximumRingSize": 8}}} | is reduced
service-resolver | {"Name": "a", "Redirect": {"Service": "b"}, "ConnectTimeout": "1s"} | whose resolver applies
service-resolver | {"Name": "a", "Redirect": {"Service": "b"}} |
proxy-defaults | {"Config": {"protocol": "https"}} | counts as tcp
proxy-defaults | {"Mode": "Transparent"} | counts as direct
service-defaults | {"UpstreamConfig": {"Defaults": {"MeshGateway": {"Mode": "locale"}}}} | none, local or remote
service-defaults | {"UpstreamConfig": {"Overrides": [{"ConnectTimeoutMs": -1}]}} | is negative
service-defaults | {"LocalRequestTimeoutMs": 0} | local_request_timeout_ms
ingress-gateway | {"Listeners": [{"Port": 70000}]} | cannot be opened
ingress-gateway | {"Listeners": [{"TLS": {"TLSMinVersion": "TLSv1_3"}}]} | serves plaintext
ingress-gateway | {"TLS": {"Enabled": true}, "Listeners": [{"TLS": {"TLSMinVersion": "TLSv1_3"}}]} |
ingress-gateway | {"TLS": {"Enabled": true}, "Listeners": [{"TLS": {"Enabled": false}}]} | every listener
ingress-gateway | {"Defaults": {"PassiveHealthCheck": {"MaxEjectionPercent": 200}}} | counts as 100
terminating-gateway | {"Services": [{"Name": "a", "SNI": "a.test"}]} | not encrypted
jwt-provider | {"ClockSkewSeconds": 0} | counts as 30
jwt-provider | {} |
service-intentions | {"JWT": {"Providers": []}} | requires no token
exported-services | {"Services": [{"Name": "a", "Consumers": [{"Peer": ""}]}]} | exports nothing
"#;

    #[test]
    fn value_with_another_effect_has_a_warning() {
        for line in CASES.trim().lines() {
            let parts: Vec<&str> = line.split('|').map(str::trim).collect();
            let mut written: Value = serde_json::from_str(parts[1]).unwrap();
            written["Kind"] = parts[0].into();
            let found = ConfigEntry::decode(&written).unwrap().altered_values(&written);
            assert_eq!(found.len(), usize::from(!parts[2].is_empty()), "{line}: {found:?}");
            assert!(found.concat().contains(parts[2]), "{line}: {found:?}");
        }
    }
}
