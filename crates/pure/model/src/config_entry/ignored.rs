//! The settings of config entries that are stored, but that not every proxy applies.

use serde_json::Value;
use syntax::decoder::is_spelling_of;

use super::ConfigEntry;
use crate::catalog::EnvoyExtension;

/// The consequence of a setting, from the most to the least serious.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Effect {
    /// The setting protects a service, and no proxy enforces it.
    ClosesListener,
    /// The setting sends calls to a datacenter, which may not be the local one.
    NamesDatacenter,
    /// The built-in proxy cannot apply the setting, and does not connect without it.
    ClosesBuiltIn,
    Ignored,
    NeedsEnvoy,
    ZeroLimit,
    HashesDiffer,
    UnusedRegions,
}

use Effect::{
    ClosesBuiltIn, ClosesListener, HashesDiffer, Ignored, NamesDatacenter, NeedsEnvoy,
    UnusedRegions, ZeroLimit,
};

/// A setting by its dotted JSON path, and a test of its value. A path passes through lists, and `*`
/// passes through the values of a map.
type Setting = (&'static str, fn(&Value) -> bool, Effect);

const PROXIES: &[Setting] = &[
    ("EnvoyExtensions", |it| extension_effect(it) == Some(ClosesListener), ClosesListener),
    ("EnvoyExtensions", |it| extension_effect(it) == Some(ClosesBuiltIn), ClosesBuiltIn),
    ("EnvoyExtensions", |it| extension_effect(it) == Some(Ignored), Ignored),
    ("EnvoyExtensions", |it| extension_effect(it) == Some(NeedsEnvoy), NeedsEnvoy),
    ("Mode", |mode| mode == "transparent", NeedsEnvoy),
    ("TransparentProxy", is_set, NeedsEnvoy),
    ("MutualTLSMode", |mode| mode == "permissive", NeedsEnvoy),
];
const PROXY_DEFAULTS: &[Setting] = &[
    ("Config.envoy_public_listener_json", is_set, ClosesListener),
    ("Config.envoy_local_cluster_json", is_set, Ignored),
    ("Config.xds_fetch_timeout_ms", is_set, Ignored),
    ("FailoverPolicy", has_unused_regions, UnusedRegions),
    ("Config.balance_inbound_connections", is_set, NeedsEnvoy),
    ("Config.max_request_headers_kb", is_set, NeedsEnvoy),
    ("Config.envoy_listener_tracing_json", is_set, NeedsEnvoy),
];
const SERVICE_DEFAULTS: &[Setting] = &[
    ("UpstreamConfig.Defaults.EnvoyListenerJSON", is_set, Ignored),
    ("UpstreamConfig.Defaults.EnvoyClusterJSON", is_set, Ignored),
    ("UpstreamConfig.Overrides.EnvoyListenerJSON", is_set, Ignored),
    ("UpstreamConfig.Overrides.EnvoyClusterJSON", is_set, Ignored),
    ("UpstreamConfig.Defaults.BalanceOutboundConnections", is_set, NeedsEnvoy),
    ("UpstreamConfig.Overrides.BalanceOutboundConnections", is_set, NeedsEnvoy),
    ("BalanceInboundConnections", is_set, NeedsEnvoy),
    ("MaxRequestHeadersKB", is_set, NeedsEnvoy),
    ("Destination", is_set, NeedsEnvoy),
    ("UpstreamConfig.Defaults.Limits", has_zero, ZeroLimit),
    ("UpstreamConfig.Overrides.Limits", has_zero, ZeroLimit),
];
const JWT_PROVIDER: &[Setting] = &[("CacheConfig", is_set, Ignored)];
const RESOLVER: &[Setting] = &[
    ("Redirect.Datacenter", is_set, NamesDatacenter),
    ("Failover.*.Datacenters", is_set, NamesDatacenter),
    ("Failover.*.Targets.Datacenter", is_set, NamesDatacenter),
    ("Failover.*.Policy", has_unused_regions, UnusedRegions),
    ("LoadBalancer.Policy", |name| name == "round_robin", NeedsEnvoy),
    ("LoadBalancer.Policy", |name| name == "ring_hash" || name == "maglev", HashesDiffer),
];
const ROUTER: &[Setting] = &[
    ("Routes.Destination.RequestHeaders", has_variable, NeedsEnvoy),
    ("Routes.Destination.ResponseHeaders", has_variable, NeedsEnvoy),
];
const SPLITTER: &[Setting] = &[
    ("Splits.RequestHeaders", has_variable, NeedsEnvoy),
    ("Splits.ResponseHeaders", has_variable, NeedsEnvoy),
];
const MESH: &[Setting] = &[
    ("ValidateClusters", is_set, Ignored),
    ("TLS.Incoming", is_outdated_tls, NeedsEnvoy),
    ("TLS.Outgoing", is_outdated_tls, NeedsEnvoy),
    ("TransparentProxy.MeshDestinationsOnly", is_set, NeedsEnvoy),
];
const TERMINATING_GATEWAY: &[Setting] = &[("Services.CAFile", is_set, ClosesBuiltIn)];

impl Effect {
    const ALL: [Self; 8] = [
        ClosesListener,
        NamesDatacenter,
        ClosesBuiltIn,
        Ignored,
        NeedsEnvoy,
        ZeroLimit,
        HashesDiffer,
        UnusedRegions,
    ];

    fn describe(self, list: &str) -> String {
        match self {
            ClosesListener => format!(
                "the services that it covers accept no connections until you remove {list}, which \
                 this version cannot enforce"
            ),
            NamesDatacenter => format!(
                "no proxy calls another datacenter, so peer the clusters and use Peer instead of \
                 {list}"
            ),
            ClosesBuiltIn => {
                format!("only Envoy supports {list}, and the built-in proxy refuses such calls")
            }
            UnusedRegions => {
                format!("the Regions of {list} apply only with Mode \"order-by-locality\"")
            }
            Ignored => format!("no proxy applies {list}"),
            NeedsEnvoy => format!("only Envoy applies {list}, and the built-in proxy does not"),
            ZeroLimit => format!(
                "a 0 in {list} can make Envoy refuse every call, and is no limit for the built-in \
                 proxy, so remove it or raise it"
            ),
            HashesDiffer => format!(
                "Envoy and the built-in proxy map a key to different instances under {list}, so \
                 give all callers the same kind of proxy"
            ),
        }
    }
}

impl ConfigEntry {
    /// Returns a warning that lists the entry's settings that not every proxy applies, if any.
    pub(super) fn ignored_settings(&self) -> Option<String> {
        let tables: &[&[Setting]] = match self {
            Self::ProxyDefaults(_) => &[PROXIES, PROXY_DEFAULTS],
            Self::ServiceDefaults(_) => &[PROXIES, SERVICE_DEFAULTS],
            Self::JwtIssuer(_) => &[JWT_PROVIDER],
            Self::ServiceResolver(_) => &[RESOLVER],
            Self::ServiceRouter(_) => &[ROUTER],
            Self::ServiceSplitter(_) => &[SPLITTER],
            Self::Mesh(_) => &[MESH],
            Self::TerminatingGateway(_) => &[TERMINATING_GATEWAY],
            _ => return None,
        };
        let json = serde_json::to_value(self).ok()?;
        let clause = |effect: Effect| {
            let settings = tables.iter().copied().flatten().filter(|setting| setting.2 == effect);
            let found = settings.filter(|(path, test, _)| any_at(&json, path, *test));
            let paths: Vec<&str> = found.map(|(path, ..)| *path).collect();
            (!paths.is_empty()).then(|| effect.describe(&paths.join(", ")))
        };
        let clauses: Vec<String> = Effect::ALL.into_iter().filter_map(clause).collect();
        let kind = self.kind();
        let name = &**self.name();
        (!clauses.is_empty())
            .then(|| format!("{kind} {name:?} is stored, but {}", clauses.join("; ")))
    }
}

pub(super) fn any_at(json: &Value, path: &str, test: fn(&Value) -> bool) -> bool {
    values(json, path).into_iter().any(test)
}

/// Returns the values at the path of a setting, in any spelling of its keys.
pub(super) fn values<'v>(json: &'v Value, path: &str) -> Vec<&'v Value> {
    match (json, path.split_once('.').unwrap_or((path, ""))) {
        (Value::Array(items), _) => items.iter().flat_map(|item| values(item, path)).collect(),
        (_, ("", _)) => vec![json],
        (Value::Object(map), (field, rest)) => {
            let found = map.iter().filter(|(key, _)| field == "*" || is_spelling_of(key, field));
            found.flat_map(|(_, value)| values(value, rest)).collect()
        }
        _ => Vec::new(),
    }
}

pub(super) fn is_set(json: &Value) -> bool {
    match json {
        Value::Null => false,
        Value::Bool(flag) => *flag,
        Value::Number(number) => number.as_i64() != Some(0),
        Value::String(text) => !text.is_empty(),
        Value::Array(items) => !items.is_empty(),
        Value::Object(fields) => fields.values().any(is_set),
    }
}

fn has_zero(limits: &Value) -> bool {
    any_at(limits, "*", |limit| limit.as_i64() == Some(0))
}

fn extension_effect(json: &Value) -> Option<Effect> {
    let extension: EnvoyExtension = serde_json::from_value(json.clone()).ok()?;
    Some(match (extension.actions().is_ok(), extension.is_protective()) {
        (true, true) => ClosesBuiltIn,
        (true, false) => NeedsEnvoy,
        (false, true) => ClosesListener,
        (false, false) => Ignored,
    })
}

fn is_outdated_tls(tls: &Value) -> bool {
    let is_modern = |suite: &Value| {
        suite.as_str().is_some_and(|it| it.starts_with("TLS_ECDHE_") && !it.contains("_CBC_"))
    };
    match tls["TLSMaxVersion"].as_str() {
        Some("TLSv1_0" | "TLSv1_1") => true,
        Some("TLSv1_2") => is_set(&tls["CipherSuites"]) && !any_at(tls, "CipherSuites", is_modern),
        _ => false,
    }
}

fn has_unused_regions(policy: &Value) -> bool {
    policy["Mode"] != "order-by-locality" && is_set(&policy["Regions"])
}

/// Returns `true` if a header modifier has a value with one of Envoy's `%VARIABLE%`s.
fn has_variable(modifiers: &Value) -> bool {
    let is_variable = |value: &Value| {
        value.as_str().is_some_and(|text| text.split("%%").any(|it| it.contains('%')))
    };
    any_at(modifiers, "Add.*", is_variable) || any_at(modifiers, "Set.*", is_variable)
}
