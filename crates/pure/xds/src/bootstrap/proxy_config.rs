//! The keys of a proxy's opaque `Config` that affect its bootstrap.

use std::net::{Ipv4Addr, SocketAddr};

use serde_json::{Map, Value};

const TEMPLATE_KEY: &str = "envoy_bootstrap_json_tpl";

/// Keys that configure HashiCorp's telemetry collector.
const COLLECTOR_KEYS: [&str; 2] =
    ["envoy_telemetry_collector_bind_socket_dir", "envoy_hcp_metrics_bind_socket_dir"];

/// An invalid setting. The message omits the value, which may contain credentials.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{key} {problem}")]
pub struct BootstrapError {
    key: &'static str,
    problem: String,
}

impl BootstrapError {
    pub(super) fn new(key: &'static str, problem: impl Into<String>) -> Self {
        Self { key, problem: problem.into() }
    }
}

/// A proxy's `Config`, merged with `proxy-defaults`. As in Consul, keys are case-insensitive, and
/// an empty string counts as unset.
#[derive(Debug, Clone, Default)]
pub struct ProxyConfig(pub Map<String, Value>);

impl ProxyConfig {
    /// Returns a line for each key that has no effect.
    pub fn warnings(&self) -> Vec<String> {
        let ignored = COLLECTOR_KEYS.into_iter().filter(|key| self.get(key).is_some());
        let describe = |key| {
            format!(
                "{key} has no effect, because the telemetry collector is not supported; use \
                 envoy_prometheus_bind_addr or envoy_extra_stats_sinks_json"
            )
        };
        ignored.map(describe).collect()
    }

    /// Parses `IP:PORT`, or `:PORT` for all interfaces.
    ///
    /// # Errors
    /// Fails if the value has another form.
    pub fn bind_address(&self, key: &'static str) -> Result<Option<SocketAddr>, BootstrapError> {
        let parse = |text: String| {
            let address = match text.strip_prefix(':').and_then(|port| port.parse().ok()) {
                Some(port) => Ok(SocketAddr::from((Ipv4Addr::UNSPECIFIED, port))),
                None => text.parse(),
            };
            address.map_err(|_| BootstrapError::new(key, "must be IP:PORT, such as 0.0.0.0:9102"))
        };
        self.text(key)?.map(parse).transpose()
    }

    /// Returns a string, number or boolean as text.
    ///
    /// # Errors
    /// Fails if the value is a list or an object.
    pub fn text(&self, key: &'static str) -> Result<Option<String>, BootstrapError> {
        self.get(key).map(|value| scalar(key, value)).transpose()
    }

    /// Fails if a bootstrap template is set. Ignoring it could drop settings that restrict access.
    pub(super) fn reject_template(&self) -> Result<(), BootstrapError> {
        let problem = "is not supported; remove it, and use the envoy_extra_*_json keys or edit \
                       the output of -bootstrap";
        self.get(TEMPLATE_KEY).map_or(Ok(()), |_| Err(BootstrapError::new(TEMPLATE_KEY, problem)))
    }

    /// Returns a list of strings. A single string is a list of one.
    pub(super) fn texts(&self, key: &'static str) -> Result<Vec<String>, BootstrapError> {
        match self.get(key) {
            Some(Value::Array(values)) => values.iter().map(|value| scalar(key, value)).collect(),
            _ => Ok(Vec::from_iter(self.text(key)?)),
        }
    }

    /// Parses a string of JSON objects that are separated by commas.
    pub(super) fn json_list(&self, key: &'static str) -> Result<Vec<Value>, BootstrapError> {
        let text = self.text(key)?.unwrap_or_default();
        let values: Vec<Value> = serde_json::from_str(&format!("[{text}]"))
            .map_err(|error| BootstrapError::new(key, format!("is not valid JSON: {error}")))?;
        if values.iter().all(Value::is_object) {
            Ok(values)
        } else {
            Err(BootstrapError::new(key, "must hold JSON objects, without a list around"))
        }
    }

    /// Parses a string that holds one JSON object.
    pub(super) fn json_object(&self, key: &'static str) -> Result<Option<Value>, BootstrapError> {
        let mut values = self.json_list(key)?;
        match values.len() {
            0 | 1 => Ok(values.pop()),
            _ => Err(BootstrapError::new(key, "must hold a single JSON object")),
        }
    }

    fn get(&self, key: &str) -> Option<&Value> {
        let any_case = || self.0.iter().find(|(name, _)| name.eq_ignore_ascii_case(key));
        let value = self.0.get(key).or_else(|| Some(any_case()?.1))?;
        (!value.is_null() && *value != "").then_some(value)
    }
}

fn scalar(key: &'static str, value: &Value) -> Result<String, BootstrapError> {
    match value {
        Value::String(text) => Ok(text.clone()),
        Value::Number(number) => Ok(number.to_string()),
        Value::Bool(flag) => Ok(u8::from(*flag).to_string()),
        _ => Err(BootstrapError::new(key, "must be a string")),
    }
}
