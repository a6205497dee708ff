//! Upstream defaults and overrides in `service-defaults`.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use syntax::{
    decoder::{Fields, read_object},
    duration::GoDuration,
    multierror::format_errors,
};

use super::is_balance_strategy;
use crate::{
    PeerName, Protocol, ServiceName, Str,
    catalog::MeshGatewayConfig,
    config_entry::reading::read_optional_number,
    shape,
    stored_times::{nanoseconds, optional_nanoseconds},
};

const MAX_PERCENT: u32 = 100;

/// The `UpstreamConfig` block of `service-defaults`: upstream defaults and per-upstream overrides.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct UpstreamConfiguration {
    /// Settings for individual upstreams, identified by name and peer.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub overrides: Vec<UpstreamSettings>,
    /// Settings that apply to all upstreams. Their `name` must be empty.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub defaults: Option<UpstreamSettings>,
}

/// Upstream settings, used either as an override for one upstream or as the defaults for all
/// upstreams.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct UpstreamSettings {
    /// Name of the upstream service. Set only in overrides.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub name: ServiceName,
    /// The peer from which the upstream service is imported.
    pub peer: PeerName,
    /// Envoy listener configuration, as JSON, that replaces the generated listener.
    #[serde(rename = "EnvoyListenerJSON", skip_serializing_if = "str::is_empty")]
    pub envoy_listener_json: Str,
    /// Envoy cluster configuration, as JSON, that replaces the generated cluster.
    #[serde(rename = "EnvoyClusterJSON", skip_serializing_if = "str::is_empty")]
    pub envoy_cluster_json: Str,
    #[serde(skip_serializing_if = "Protocol::is_empty")]
    pub protocol: Protocol,
    /// Connect timeout, in milliseconds. Zero selects the default.
    #[serde(skip_serializing_if = "shape::is_zero")]
    pub connect_timeout_ms: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limits: Option<UpstreamLimits>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub passive_health_check: Option<PassiveHealthCheck>,
    pub mesh_gateway: MeshGatewayConfig,
    /// Strategy for balancing outbound connections across proxy threads: `""` or `exact_balance`.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub balance_outbound_connections: Str,
}

/// Limits on traffic from one proxy to one upstream.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct UpstreamLimits {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_connections: Option<i64>,
    /// Maximum number of requests waiting for a connection.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_pending_requests: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_concurrent_requests: Option<i64>,
}

/// Outlier detection, which ejects failing instances from load balancing.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct PassiveHealthCheck {
    /// Time between ejection sweeps. Zero selects the default.
    #[serde(with = "nanoseconds", skip_serializing_if = "shape::is_zero")]
    pub interval: GoDuration,
    /// Consecutive failures that trigger ejection. Zero selects the default.
    #[serde(skip_serializing_if = "shape::is_zero")]
    pub max_failures: u32,
    /// Probability that a detected outlier is ejected, in percent.
    #[serde(rename = "EnforcingConsecutive5xx", skip_serializing_if = "Option::is_none")]
    pub enforcing_consecutive_5xx: Option<u32>,
    /// Maximum percentage of instances ejected at once.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_ejection_percent: Option<u32>,
    /// Base ejection duration, multiplied by the number of times the instance has been ejected.
    #[serde(with = "optional_nanoseconds", skip_serializing_if = "Option::is_none")]
    pub base_ejection_time: Option<GoDuration>,
}

impl UpstreamConfiguration {
    pub(super) fn read(fields: &mut Fields<'_, '_>) -> Self {
        Self {
            overrides: fields.objects("Overrides", UpstreamSettings::read),
            defaults: fields.nested("Defaults", UpstreamSettings::read),
        }
    }

    pub(super) fn normalize(&mut self) {
        for upstream in self.overrides.iter_mut().chain(&mut self.defaults) {
            upstream.protocol = upstream.protocol.folded();
            upstream.connect_timeout_ms = upstream.connect_timeout_ms.max(0);
        }
    }

    pub(super) fn problems(&self) -> Vec<String> {
        let in_override = |upstream: &UpstreamSettings| {
            let (name, peer) = (&*upstream.name, &*upstream.peer);
            let peer = if name.is_empty() { "" } else { peer };
            let text = upstream.name_problem().or_else(|| upstream.problem())?;
            Some(format!("error in upstream override for {name}:{peer}: {text}"))
        };
        let in_defaults = |upstream: &UpstreamSettings| {
            let named = (!upstream.name.is_empty()).then(|| "Name must be empty".to_owned());
            let text = named.or_else(|| upstream.problem())?;
            Some(format!("error in upstream defaults: {text}"))
        };
        let overrides = self.overrides.iter().filter_map(in_override);
        overrides.chain(self.defaults.iter().filter_map(in_defaults)).collect()
    }
}

impl UpstreamSettings {
    /// Writes the non-empty settings into an upstream's opaque config.
    pub(crate) fn write_to(&self, config: &mut Map<String, Value>) {
        // Skip unset values, which would otherwise override lower-precedence settings.
        let mut set = |key: &str, value: Option<Value>| {
            config.extend(value.map(|value| (key.to_owned(), value)));
        };
        let text = |text: &str| (!text.is_empty()).then(|| Value::from(text));
        let gateway = &self.mesh_gateway;
        let timeout = self.connect_timeout_ms;
        set("envoy_listener_json", text(&self.envoy_listener_json));
        set("envoy_cluster_json", text(&self.envoy_cluster_json));
        set("protocol", text(self.protocol.as_str()));
        set("connect_timeout_ms", (timeout != 0).then(|| timeout.into()));
        set("mesh_gateway", (!gateway.mode.is_empty()).then(|| json!(gateway)));
        set("limits", self.limits.as_ref().map(|limits| json!(limits)));
        set("passive_health_check", self.passive_health_check.as_ref().map(|check| json!(check)));
        set("balance_outbound_connections", text(&self.balance_outbound_connections));
    }

    fn read(fields: &mut Fields<'_, '_>) -> Self {
        Self {
            name: fields.text("Name").into(),
            peer: fields.text("Peer").into(),
            envoy_listener_json: fields.text("EnvoyListenerJSON"),
            envoy_cluster_json: fields.text("EnvoyClusterJSON"),
            protocol: fields.text("Protocol").into(),
            connect_timeout_ms: fields.number("ConnectTimeoutMs"),
            limits: fields.nested("Limits", UpstreamLimits::read),
            passive_health_check: fields.nested("PassiveHealthCheck", PassiveHealthCheck::read),
            mesh_gateway: MeshGatewayConfig::read_from_parent(fields),
            balance_outbound_connections: fields.text("BalanceOutboundConnections"),
        }
    }

    fn name_problem(&self) -> Option<String> {
        match &*self.name {
            "" => Some("Name is required".to_owned()),
            "*" => Some("Wildcard name is not supported".to_owned()),
            _ => None,
        }
    }

    fn problem(&self) -> Option<String> {
        let check = self.passive_health_check.as_ref().and_then(PassiveHealthCheck::problem);
        let limits = self.limits.as_ref().and_then(UpstreamLimits::problem);
        let balance = &self.balance_outbound_connections;
        let balance = (!is_balance_strategy(balance))
            .then(|| format!("invalid value for balance_outbound_connections: {balance}"));
        let problems = check.into_iter().chain(limits).map(str::to_owned).chain(balance);
        let problems: Vec<String> = problems.collect();
        (!problems.is_empty()).then(|| format_errors(&problems))
    }
}

/// Decodes an object of an upstream's opaque config, in any spelling. Fails with the first problem.
fn decode_opaque<T>(
    value: &Value,
    read: impl FnOnce(&mut Fields<'_, '_>) -> T,
    validate: fn(&T) -> Option<&'static str>,
) -> Result<T, String> {
    let mut problems = Vec::new();
    let decoded = read_object("", value, &mut problems, read);
    let problem = problems.first().map(ToString::to_string);
    problem.or_else(|| validate(&decoded).map(str::to_owned)).map_or(Ok(decoded), Err)
}

impl UpstreamLimits {
    /// Decodes `limits` of an upstream's opaque config.
    ///
    /// # Errors
    /// Fails on an unknown key or an invalid value.
    pub fn decode(value: &Value) -> Result<Self, String> {
        decode_opaque(value, Self::read, Self::problem)
    }

    fn read(fields: &mut Fields<'_, '_>) -> Self {
        Self {
            max_connections: read_optional_number(fields, "MaxConnections"),
            max_pending_requests: read_optional_number(fields, "MaxPendingRequests"),
            max_concurrent_requests: read_optional_number(fields, "MaxConcurrentRequests"),
        }
    }

    fn problem(&self) -> Option<&'static str> {
        let negative = |limit: Option<i64>| limit.is_some_and(|limit| limit < 0);
        if negative(self.max_connections) {
            Some("max connections cannot be negative")
        } else if negative(self.max_pending_requests) {
            Some("max pending requests cannot be negative")
        } else if negative(self.max_concurrent_requests) {
            Some("max concurrent requests cannot be negative")
        } else {
            None
        }
    }
}

impl PassiveHealthCheck {
    /// Decodes `passive_health_check` of an upstream's opaque config.
    ///
    /// # Errors
    /// Fails on an unknown key or an invalid value.
    pub fn decode(value: &Value) -> Result<Self, String> {
        decode_opaque(value, Self::read, Self::problem)
    }

    pub(in crate::config_entry) fn read(fields: &mut Fields<'_, '_>) -> Self {
        Self {
            interval: fields.duration("Interval").unwrap_or_default(),
            max_failures: fields.number("MaxFailures"),
            enforcing_consecutive_5xx: read_optional_number(fields, "EnforcingConsecutive5xx"),
            max_ejection_percent: read_optional_number(fields, "MaxEjectionPercent"),
            base_ejection_time: fields.duration("BaseEjectionTime"),
        }
    }

    fn problem(&self) -> Option<&'static str> {
        let exceeds_100 =
            |percent: Option<u32>| percent.is_some_and(|percent| percent > MAX_PERCENT);
        if self.interval < GoDuration::ZERO {
            Some("passive health check interval cannot be negative")
        } else if exceeds_100(self.enforcing_consecutive_5xx) {
            Some(
                "passive health check enforcing_consecutive_5xx must be a percentage between 0 and 100",
            )
        } else if exceeds_100(self.max_ejection_percent) {
            Some("passive health check max_ejection_percent must be a percentage between 0 and 100")
        } else if self.base_ejection_time.is_some_and(|time| time < GoDuration::ZERO) {
            Some("passive health check base_ejection_time cannot be negative")
        } else {
            None
        }
    }
}
