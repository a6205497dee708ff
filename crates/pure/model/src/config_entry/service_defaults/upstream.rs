//! Upstream defaults and overrides in `service-defaults`.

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
    config_entry::settings::{Part, settings},
    shape::is_zero,
    stored_times::{nanoseconds, optional_nanoseconds},
};

const MAX_PERCENT: u32 = 100;

settings! {
    /// The `UpstreamConfig` block of `service-defaults`: upstream defaults and per-upstream
    /// overrides.
    pub struct UpstreamConfiguration {
        /// Settings for individual upstreams, identified by name and peer.
        overrides: Vec<UpstreamSettings> as "Overrides" unless "is_zero",
        /// Settings that apply to all upstreams. Their `name` must be empty.
        defaults: Option<UpstreamSettings> as "Defaults" unless "is_zero",
    }

    /// Upstream settings, used either as an override for one upstream or as the defaults for all
    /// upstreams.
    pub struct UpstreamSettings {
        /// Name of the upstream service. Set only in overrides.
        name: ServiceName as "Name" unless "is_zero",
        /// The peer from which the upstream service is imported.
        peer: PeerName as "Peer",
        /// Envoy listener configuration, as JSON, that replaces the generated listener.
        envoy_listener_json: Str as "EnvoyListenerJSON" unless "is_zero",
        /// Envoy cluster configuration, as JSON, that replaces the generated cluster.
        envoy_cluster_json: Str as "EnvoyClusterJSON" unless "is_zero",
        protocol: Protocol as "Protocol" unless "is_zero",
        /// Connect timeout, in milliseconds. Zero selects the default.
        connect_timeout_ms: i64 as "ConnectTimeoutMs" unless "is_zero",
        limits: Option<UpstreamLimits> as "Limits" unless "is_zero",
        passive_health_check: Option<PassiveHealthCheck> as "PassiveHealthCheck" unless "is_zero",
        mesh_gateway: MeshGatewayConfig as "MeshGateway",
        /// Strategy for balancing outbound connections across proxy threads: `""` or
        /// `exact_balance`.
        balance_outbound_connections: Str as "BalanceOutboundConnections" unless "is_zero",
    }

    /// Limits on traffic from one proxy to one upstream.
    pub struct UpstreamLimits {
        max_connections: Option<i64> as "MaxConnections" unless "is_zero",
        /// Maximum number of requests waiting for a connection.
        max_pending_requests: Option<i64> as "MaxPendingRequests" unless "is_zero",
        max_concurrent_requests: Option<i64> as "MaxConcurrentRequests" unless "is_zero",
    }

    /// Outlier detection, which ejects failing instances from load balancing.
    pub struct PassiveHealthCheck {
        /// Time between ejection sweeps. Zero selects the default.
        #[serde(with = "nanoseconds")]
        interval: GoDuration as "Interval" unless "is_zero",
        /// Consecutive failures that trigger ejection. Zero selects the default.
        max_failures: u32 as "MaxFailures" unless "is_zero",
        /// Probability that a detected outlier is ejected, in percent.
        enforcing_consecutive_5xx: Option<u32> as "EnforcingConsecutive5xx" unless "is_zero",
        /// Maximum percentage of instances ejected at once.
        max_ejection_percent: Option<u32> as "MaxEjectionPercent" unless "is_zero",
        /// Base ejection duration, multiplied by the number of times the instance has been ejected.
        #[serde(with = "optional_nanoseconds")]
        base_ejection_time: Option<GoDuration> as "BaseEjectionTime" unless "is_zero",
    }
}

impl UpstreamConfiguration {
    pub(super) fn normalize(&mut self) {
        for upstream in self.overrides.iter_mut().chain(&mut self.defaults) {
            upstream.protocol = upstream.protocol.folded();
            upstream.connect_timeout_ms = upstream.connect_timeout_ms.max(0);
        }
    }

    pub(super) fn problems(&self) -> Vec<String> {
        let in_override = |upstream: &UpstreamSettings| {
            let name = &*upstream.name;
            let peer = &*upstream.peer;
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
        decode_opaque(value, Self::parts, Self::problem)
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
        decode_opaque(value, Self::parts, Self::problem)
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
