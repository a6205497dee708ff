//! Legacy gauge names from the first release, which ignored `telemetry.disable_hostname`. They are
//! reported alongside the current names, so that existing dashboards keep working.

use super::{Gauge, Labels, MetricNames};

/// Gauges whose legacy name never included the host name.
const GAUGES_WITHOUT_HOST: [&str; 9] = [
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
/// Gauges whose legacy name always included the host name.
const GAUGES_WITH_HOST: [&str; 2] = ["runtime.alloc_bytes", "runtime.num_goroutines"];

/// Returns an additional gauge for each legacy name that differs from the current name. Each such
/// gauge has no labels, and its value is the sum of all series of that metric.
pub(super) fn legacy_gauges(gauges: &[Gauge], names: &MetricNames, host: &str) -> Vec<Gauge> {
    let (old, host) = if names.host.is_empty() {
        (&GAUGES_WITH_HOST[..], host)
    } else {
        (&GAUGES_WITHOUT_HOST[..], "")
    };
    if host == names.host {
        return Vec::new();
    }
    let alias = |name: &&str| {
        let values = gauges.iter().filter(|gauge| gauge.name == *name).map(|gauge| gauge.value);
        let value = values.reduce(u64::saturating_add)?;
        let name = names.join_if_allowed([&names.prefix, host, name])?;
        Some(Gauge { name, value, labels: Labels::new() })
    };
    old.iter().filter_map(alias).collect()
}
