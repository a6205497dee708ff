//! Detection of config entry and proxy registration settings that are stored but ignored by both
//! the server and the built-in proxy.

use serde_json::Value;

use super::ConfigEntry;
use crate::catalog::ConnectProxy;

/// Dotted JSON paths of the ignored settings that are common to `proxy-defaults`,
/// `service-defaults` and proxy registrations.
const IGNORED_COMMON_PROXY_PATHS: &[&str] = &[
    "Mode",
    "TransparentProxy",
    "MutualTLSMode",
    "MeshGateway.Mode",
    "Expose",
    "EnvoyExtensions",
    "AccessLogs.Enabled",
];
const IGNORED_PROXY_DEFAULTS_PATHS: &[&str] = &["FailoverPolicy", "PrioritizeByLocality"];
const IGNORED_SERVICE_DEFAULTS_PATHS: &[&str] = &[
    "ExternalSNI",
    "Destination",
    "MaxInboundConnections",
    "LocalRequestTimeoutMs",
    "BalanceInboundConnections",
    "RateLimits",
    "UpstreamConfig.Defaults.Limits",
    "UpstreamConfig.Defaults.PassiveHealthCheck",
    "UpstreamConfig.Defaults.MeshGateway.Mode",
    "UpstreamConfig.Overrides.Limits",
    "UpstreamConfig.Overrides.PassiveHealthCheck",
    "UpstreamConfig.Overrides.MeshGateway.Mode",
];
const IGNORED_RESOLVER_PATHS: &[&str] = &[
    "DefaultSubset",
    "Subsets",
    "Redirect",
    "Failover",
    "PrioritizeByLocality",
    "ConnectTimeout",
    "RequestTimeout",
    "LoadBalancer",
];
const IGNORED_MESH_PATHS: &[&str] = &[
    "Peering.PeerThroughMeshGateways",
    "TransparentProxy.MeshDestinationsOnly",
    "TLS",
    "HTTP",
    "ValidateClusters",
];
const IGNORED_REGISTRATION_PATHS: &[&str] = &["Upstreams.MeshGateway.Mode"];

/// Values of `Mode` settings that match the built-in proxy's behavior and therefore cause no
/// warning.
const SUPPORTED_MODES: [&str; 3] = ["direct", "none", "strict"];

impl ConfigEntry {
    /// Returns a warning listing the entry's settings that have no effect, if any.
    pub(super) fn ignored_settings(&self) -> Option<String> {
        const UNSUPPORTED_BY_PROXY: &str = "the built-in proxy does not support these settings";
        let (paths, reason): (&[&[&str]], _) = match self {
            Self::ProxyDefaults(_) => {
                (&[IGNORED_COMMON_PROXY_PATHS, IGNORED_PROXY_DEFAULTS_PATHS], UNSUPPORTED_BY_PROXY)
            }
            Self::ServiceDefaults(_) => (
                &[IGNORED_COMMON_PROXY_PATHS, IGNORED_SERVICE_DEFAULTS_PATHS],
                UNSUPPORTED_BY_PROXY,
            ),
            Self::ServiceResolver(_) => (
                &[IGNORED_RESOLVER_PATHS],
                "the built-in proxy connects directly to upstream instances; for failover or \
                 tag filtering, use a prepared query as the upstream",
            ),
            Self::Mesh(_) => (
                &[IGNORED_MESH_PATHS],
                "this version does not support mesh gateways or Envoy, and servers dial their \
                 peers directly",
            ),
            _ => return None,
        };
        let names = configured_paths(&serde_json::to_value(self).ok()?, paths);
        let (kind, name) = (self.kind(), &**self.name());
        let verb = if names.len() == 1 { "has" } else { "have" };
        let list = names.join(", ");
        (!names.is_empty())
            .then(|| format!("{kind} {name:?} is stored, but {list} {verb} no effect: {reason}"))
    }
}

impl ConnectProxy {
    /// Returns the settings of this registration that the built-in proxy does not support.
    pub fn ignored_settings(&self) -> Vec<&'static str> {
        let json = serde_json::to_value(self).unwrap_or_default();
        configured_paths(&json, &[IGNORED_COMMON_PROXY_PATHS, IGNORED_REGISTRATION_PATHS])
    }
}

fn configured_paths(json: &Value, paths: &[&[&'static str]]) -> Vec<&'static str> {
    paths.iter().flat_map(|paths| paths.iter().copied()).filter(|path| is_set(json, path)).collect()
}

/// Returns `true` if the value at a dotted path differs from its default. Lists are searched item
/// by item.
fn is_set(json: &Value, path: &str) -> bool {
    if let Value::Array(items) = json {
        return items.iter().any(|item| is_set(item, path));
    }
    match path.split_once('.') {
        Some((field, rest)) => is_set(&json[field], rest),
        None if path.ends_with("Mode") => json[path]
            .as_str()
            .is_some_and(|mode| !mode.is_empty() && !SUPPORTED_MODES.contains(&mode)),
        None => has_content(&json[path]),
    }
}

fn has_content(json: &Value) -> bool {
    match json {
        Value::Null => false,
        Value::Bool(flag) => *flag,
        Value::Number(number) => number.as_i64() != Some(0),
        Value::String(text) => !text.is_empty(),
        Value::Array(items) => !items.is_empty(),
        Value::Object(fields) => fields.values().any(has_content),
    }
}
