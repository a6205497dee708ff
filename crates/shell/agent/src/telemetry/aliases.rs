//! Gauge names of the first release, which did not depend on `telemetry.disable_hostname`. They are
//! served beside today's names, so that dashboards keep working.

use super::{Gauge, Labels, MetricNames};

/// Gauges that never had the host name.
const WITHOUT_HOST: [&str; 9] = [
    "raft.applied_index",
    "raft.last_index",
    "server.isLeader",
    "state.checks",
    "state.config_entries",
    "state.kv_entries",
    "state.nodes",
    "state.peerings",
    "state.service_instances",
];
/// Gauges that always had it.
const WITH_HOST: [&str; 2] = ["runtime.alloc_bytes", "runtime.num_goroutines"];

/// Returns gauges for the legacy names that differ from the current ones, unlabelled and summed
/// over their series.
pub(super) fn legacy_gauges(gauges: &[Gauge], names: &MetricNames, host: &str) -> Vec<Gauge> {
    let (old, host) =
        if names.host.is_empty() { (&WITH_HOST[..], host) } else { (&WITHOUT_HOST[..], "") };
    if host == names.host {
        return Vec::new();
    }
    let alias = |name: &&str| {
        let values = gauges.iter().filter(|gauge| gauge.name == *name).map(|gauge| gauge.value);
        let value = values.reduce(u64::saturating_add)?;
        let name = names.allowed([&names.prefix, host, name])?;
        Some(Gauge { name, value, labels: Labels::new() })
    };
    old.iter().filter_map(alias).collect()
}
