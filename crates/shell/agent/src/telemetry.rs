//! Naming and collection of the agent's metrics, for the HTTP API and push sinks.

mod aliases;
mod comparison;
mod datagrams;
mod doctor;
mod gauges;
mod host;
mod line;
mod peerings;
mod process;
mod sinks;

use config::TelemetryConfig;
use futures_util::future::BoxFuture;
use server::ServerStatus;

use crate::Agent;

pub use gauges::{Gauge, Labels};
pub use process::{ProcessMetric, process_metrics};

/// Builds full metric names and applies the prefix filter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetricNames {
    prefix: String,
    /// Host name inserted in gauge names; empty if disabled.
    host: String,
    filter: config::MetricFilter,
}

impl MetricNames {
    /// Creates the naming rules for `config` on `host`.
    pub fn new(config: &TelemetryConfig, host: String) -> Self {
        let host = if config.disable_hostname { String::new() } else { host };
        Self { prefix: config.prefix.clone(), host, filter: config.filter.clone() }
    }

    /// Returns the full name of a counter or sample, or `None` if it is filtered out.
    pub fn full_name(&self, name: &str) -> Option<String> {
        self.join_if_allowed([&self.prefix, name])
    }

    /// Returns the full name of a gauge, or `None` if it is filtered out.
    pub fn gauge_name(&self, name: &str) -> Option<String> {
        self.join_if_allowed([&self.prefix, &self.host, name])
    }

    /// Applies the prefix filter to `gauges` and expands their names to full metric names.
    fn qualify(&self, gauges: Vec<Gauge>) -> Vec<Gauge> {
        let qualify = |gauge: Gauge| Some(Gauge { name: self.gauge_name(&gauge.name)?, ..gauge });
        gauges.into_iter().filter_map(qualify).collect()
    }

    fn join_if_allowed<const N: usize>(&self, parts: [&str; N]) -> Option<String> {
        let parts = parts.into_iter().filter(|part| !part.is_empty());
        let name = parts.collect::<Vec<_>>().join(".");
        self.filter.allows(&name).then_some(name)
    }
}

impl Agent {
    /// Returns this agent's current metric naming rules.
    pub fn metric_names(&self) -> MetricNames {
        let startup = &self.startup_config().telemetry;
        let current = &self.config().telemetry;
        // The metric filter is the only telemetry setting that a reload can change.
        MetricNames { filter: current.filter.clone(), ..MetricNames::new(startup, host_name()) }
    }

    /// Returns the gauges for `/v1/agent/metrics`, including aliases from earlier releases.
    pub fn gauges(&self) -> BoxFuture<'_, Vec<Gauge>> {
        Box::pin(async move {
            let names = self.metric_names();
            let gauges = self.raw_gauges().await;
            let mut all = aliases::legacy_gauges(&gauges, &names, &host_name());
            all.extend(names.qualify(gauges));
            all.sort_by(|a, b| a.name.cmp(&b.name));
            all
        })
    }

    /// Collects the gauges, without prefix or host name.
    async fn raw_gauges(&self) -> Vec<Gauge> {
        let mut gauges = gauges::agent_gauges(self);
        let config = self.startup_config();
        if config.telemetry.host_metrics {
            gauges.extend(host::host_gauges(config.data_dir.as_deref()));
        }
        gauges.extend(self.server().into_iter().flat_map(comparison::comparison_gauges));
        gauges.extend(doctor::collect_doctor_gauges(self).await);
        // Only the leader knows the status of the peering streams.
        let servers = self.server().map(|_| self.cluster().known_status().servers);
        let is_self = |server: &ServerStatus| server.is_leader && *server.id == *self.node_id();
        if servers.is_some_and(|servers| servers.iter().any(is_self)) {
            gauges.extend(peerings::collect_peering_gauges(self.cluster()).await);
        }
        gauges
    }
}

fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gauge_names_include_hostname_unless_disabled() {
        let args = config::parse_args(&["-dev", "-node", "n"]).unwrap();
        let mut config = crate::load(&args).unwrap().0.telemetry;
        let names = MetricNames::new(&config, "box".to_owned());
        assert_eq!(names.full_name("raft.apply").as_deref(), Some("consul.raft.apply"));
        assert_eq!(names.gauge_name("raft.peers").as_deref(), Some("consul.box.raft.peers"));
        config.disable_hostname = true;
        let names = MetricNames::new(&config, "box".to_owned());
        assert_eq!(names.gauge_name("raft.peers").as_deref(), Some("consul.raft.peers"));
    }
}
