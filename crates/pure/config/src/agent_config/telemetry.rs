//! `telemetry`: metric naming, filtering and sinks.

use std::time::Duration;

use crate::error::ConfigError;
use crate::read::{duration, is_enabled};
use crate::settings::Settings;
use crate::warning::Warning;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TelemetryConfig {
    /// `metrics_prefix`: first segment of every metric name; `consul` by default.
    pub prefix: String,
    /// `disable_hostname`: omits the hostname from gauge names.
    pub disable_hostname: bool,
    /// `enable_host_metrics`.
    pub host_metrics: bool,
    /// Metric filter built from `prefix_filter` and `filter_default`.
    pub filter: MetricFilter,
    /// `prometheus_retention_time`; zero disables `/v1/agent/metrics?format=prometheus`.
    pub prometheus_retention_time: Duration,
    /// `statsd_address`: StatsD sink (UDP).
    pub statsd: Option<String>,
    /// `statsite_address`: Statsite sink (TCP).
    pub statsite: Option<String>,
    /// `dogstatsd_addr`: DogStatsD sink (UDP), which receives labels as tags.
    pub dogstatsd: Option<String>,
    /// `dogstatsd_tags`: tags added to every DogStatsD metric.
    pub dogstatsd_tags: Vec<String>,
}

/// Allows or blocks metrics by name. The longest matching prefix wins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MetricFilter {
    /// `true` to allow metrics that match no rule.
    allow_by_default: bool,
    /// Filter rules as `(prefix, allow)` pairs, where `allow` is `false` for a block rule.
    rules: Vec<(String, bool)>,
}

impl TelemetryConfig {
    pub(super) fn build(
        settings: &Settings,
        warnings: &mut Vec<Warning>,
    ) -> Result<Self, ConfigError> {
        let address = |key| settings.text(key).map(str::to_owned);
        Ok(Self {
            prefix: settings.text_or_empty("telemetry.metrics_prefix").to_owned(),
            disable_hostname: is_enabled(settings, "telemetry.disable_hostname"),
            host_metrics: is_enabled(settings, "telemetry.enable_host_metrics"),
            filter: MetricFilter::build(settings, warnings),
            prometheus_retention_time: duration(settings, "telemetry.prometheus_retention_time")?,
            statsd: address("telemetry.statsd_address"),
            statsite: address("telemetry.statsite_address"),
            dogstatsd: address("telemetry.dogstatsd_addr"),
            dogstatsd_tags: settings
                .strings("telemetry.dogstatsd_tags")
                .into_iter()
                .map(str::to_owned)
                .collect(),
        })
    }
}

impl MetricFilter {
    fn build(settings: &Settings, warnings: &mut Vec<Warning>) -> Self {
        let mut rules = Vec::new();
        for rule in settings.strings("telemetry.prefix_filter") {
            if let Some(prefix) = rule.strip_prefix('+') {
                rules.push((prefix.to_owned(), true));
            } else if let Some(prefix) = rule.strip_prefix('-') {
                rules.push((prefix.to_owned(), false));
            } else {
                warnings.push(Warning::PrefixFilter { rule: rule.to_owned() });
            }
        }
        Self { allow_by_default: is_enabled(settings, "telemetry.filter_default"), rules }
    }

    /// Returns `true` if the metric passes the filter.
    pub fn allows(&self, name: &str) -> bool {
        let matching = self.rules.iter().filter(|(prefix, _)| name.starts_with(prefix));
        // As in Consul, a block rule wins over an allow rule with the same prefix.
        let best_match = matching.max_by_key(|(prefix, allows)| (prefix.len(), !allows));
        best_match.map_or(self.allow_by_default, |(_, allows)| *allows)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::agent_config::AgentConfig;
    use crate::environment::Environment;
    use crate::flags::parse_args;
    use crate::merge::assemble;

    fn build_telemetry(hcl: &str) -> (TelemetryConfig, Vec<String>) {
        let hcl = format!("telemetry {{ {hcl} }}");
        let args = parse_args(&["-dev", "-node", "n", "-hcl", &hcl]).unwrap();
        let (settings, _) = assemble(&args, &[]).unwrap();
        let (config, warnings) = AgentConfig::build(settings, &Environment::default()).unwrap();
        (config.telemetry, warnings.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn defaults_allow_all_metrics_and_have_no_sinks() {
        let (config, _) = build_telemetry("");
        assert_eq!((&*config.prefix, config.disable_hostname), ("consul", false));
        assert_eq!((&config.statsd, &config.statsite, &config.dogstatsd), (&None, &None, &None));
        assert!(config.filter.allows("consul.raft.apply"));
    }

    #[test]
    fn longest_prefix_wins() {
        let rules = "filter_default = false prefix_filter = [\"+consul.raft\", \"-consul.raft.apply\", \"raft\"]";
        let (config, warnings) = build_telemetry(rules);
        let allows = |name| config.filter.allows(name);
        assert!(allows("consul.raft.commitTime") && !allows("consul.raft.apply"));
        assert!(!allows("consul.kvs.apply"));
        assert_eq!(warnings, ["Filter rule must begin with either '+' or '-': \"raft\""]);
    }
}
