//! The agent's metrics under their full names, for those who ask for them and for those to whom
//! they are sent.

mod aliases;
mod datagrams;
mod gauges;
mod line;
mod peerings;
mod process;
mod sinks;

use config::TelemetryConfig;

pub use gauges::{Gauge, Labels};
pub use process::{ProcessMetric, process_metrics};

use crate::Agent;

/// How metrics are called here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetricNames {
    prefix: String,
    /// Stands in the names of gauges; empty if it does not.
    host: String,
    filter: config::MetricFilter,
}

impl MetricNames {
    /// The names by these settings, on a machine that is called so.
    pub fn new(config: &TelemetryConfig, host: String) -> Self {
        let host = if config.without_hostname { String::new() } else { host };
        Self { prefix: config.prefix.clone(), host, filter: config.filter.clone() }
    }

    /// The full name of something that is counted or measured; `None` if it is not to count.
    pub fn of(&self, name: &str) -> Option<String> {
        self.allowed([&self.prefix, name])
    }

    /// The full name of a gauge; `None` if it is not to count.
    pub fn of_gauge(&self, name: &str) -> Option<String> {
        self.allowed([&self.prefix, &self.host, name])
    }

    /// The gauges that pass the filter, under their full names.
    fn named(&self, gauges: Vec<Gauge>) -> Vec<Gauge> {
        let named = |gauge: Gauge| Some(Gauge { name: self.of_gauge(&gauge.name)?, ..gauge });
        gauges.into_iter().filter_map(named).collect()
    }

    fn allowed<const N: usize>(&self, parts: [&str; N]) -> Option<String> {
        let parts = parts.into_iter().filter(|part| !part.is_empty());
        let name = parts.collect::<Vec<_>>().join(".");
        self.filter.allows(&name).then_some(name)
    }
}

impl Agent {
    /// How this agent's metrics are called.
    pub fn metric_names(&self) -> MetricNames {
        let (first, now) = (&self.first_config().telemetry, &self.config().telemetry);
        // Of these settings, a reload takes up only the filter.
        MetricNames { filter: now.filter.clone(), ..MetricNames::new(first, host_name()) }
    }

    /// The gauges of `/v1/agent/metrics`: under their full names, and under those of earlier
    /// releases.
    pub async fn gauges(&self) -> Vec<Gauge> {
        let (names, gauges) = (self.metric_names(), self.unnamed_gauges().await);
        let mut all = aliases::of(&gauges, &names, &host_name());
        all.extend(names.named(gauges));
        all.sort_by(|a, b| a.name.cmp(&b.name));
        all
    }

    /// The gauges without prefix and host name.
    async fn unnamed_gauges(&self) -> Vec<Gauge> {
        let mut gauges = gauges::of_agent(self);
        gauges.extend(peerings::peerings(self.cluster()).await);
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
    fn gauges_have_the_name_of_their_machine() {
        let args = config::parse_args(&["-dev", "-node", "n"]).unwrap();
        let mut config = crate::load(&args).unwrap().0.telemetry;
        let names = MetricNames::new(&config, "box".to_owned());
        assert_eq!(names.of("raft.apply").as_deref(), Some("consul.raft.apply"));
        assert_eq!(names.of_gauge("raft.peers").as_deref(), Some("consul.box.raft.peers"));
        config.without_hostname = true;
        let names = MetricNames::new(&config, "box".to_owned());
        assert_eq!(names.of_gauge("raft.peers").as_deref(), Some("consul.raft.peers"));
    }
}
