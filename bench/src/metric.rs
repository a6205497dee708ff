//! Metric definitions, in table order, and their performance goals.

use crate::case::Case;

/// Definition of a metric that a benchmark case reports.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Metric {
    pub case: Case,
    /// Identifier under which the case reports the value.
    pub id: &'static str,
    /// Row label, including the unit.
    pub label: &'static str,
    pub goal: Goal,
}

impl Metric {
    /// Returns `true` if the baseline server also reports this metric. The baseline has no session
    /// expiry, ACLs, sidecars, cluster or stored data, and for peering it simulates only one
    /// replicated change.
    pub fn has_baseline(&self) -> bool {
        match self.case {
            Case::Expiry | Case::Tokens | Case::Gateways | Case::Xds | Case::Dataplanes => false,
            Case::Reports | Case::ConsulQueries | Case::Tunnels => false,
            Case::Peering => self.id == "change",
            Case::SidecarCalls => ["rate", "p99", "stream"].contains(&self.id),
            Case::Growth | Case::Keys | Case::ConfigEntries | Case::Exports | Case::Hub => false,
            case => !case.needs_cluster() && !case.needs_large_import(),
        }
    }
}

/// Performance goal for the first binary, relative to another.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Goal {
    /// No goal; the metric is informational.
    None,
    /// Met if the value is at least this factor times the other binary's value.
    AtLeast(f64),
    /// Met if the value is at most this factor times the other binary's value.
    AtMost(f64),
    /// Met if the value is at least the first factor times the other binary's value, or at least
    /// the second factor times the baseline server's.
    AtLeastOrNearBaseline(f64, f64),
    /// Met if the value is at most the first factor times the other binary's value, or at most the
    /// second factor times the baseline server's.
    AtMostOrNearBaseline(f64, f64),
    /// Met if the value is at most this absolute limit.
    AtMostAbsolute(f64),
    AtLeastAbsolute(f64),
}

impl Goal {
    /// Checks the first binary's median against the goal. Returns `None` if there is no goal or no
    /// value to compare with.
    pub fn is_met(self, first: f64, other: Option<f64>, baseline: Option<f64>) -> Option<bool> {
        let scaled_other = |factor: f64| other.map(|other| other * factor);
        let scaled_baseline = |factor: f64| baseline.map(|baseline| baseline * factor);
        match self {
            Self::None => None,
            Self::AtMostAbsolute(bound) => Some(first <= bound),
            Self::AtLeastAbsolute(bound) => Some(first >= bound),
            Self::AtLeast(factor) => scaled_other(factor).map(|bound| first >= bound),
            Self::AtMost(factor) => scaled_other(factor).map(|bound| first <= bound),
            Self::AtLeastOrNearBaseline(factor, baseline_factor) => either_met(
                scaled_other(factor).map(|bound| first >= bound),
                scaled_baseline(baseline_factor).map(|bound| first >= bound),
            ),
            Self::AtMostOrNearBaseline(factor, baseline_factor) => either_met(
                scaled_other(factor).map(|bound| first <= bound),
                scaled_baseline(baseline_factor).map(|bound| first <= bound),
            ),
        }
    }

    /// Formats the goal for the table.
    pub fn label(self) -> String {
        match self {
            Self::None => String::new(),
            Self::AtLeast(factor) => format!("≥ {factor}×"),
            Self::AtMost(factor) => format!("≤ {}", format_fraction(factor)),
            Self::AtLeastOrNearBaseline(factor, baseline_factor) => {
                format!("≥ {factor}×, or {:.0} % of the limit", baseline_factor * 100.0)
            }
            Self::AtMostOrNearBaseline(factor, baseline_factor) => {
                format!("≤ {}, or {baseline_factor}× the limit", format_fraction(factor))
            }
            Self::AtLeastAbsolute(bound) => format!("≥ {bound} (absolute)"),
            Self::AtMostAbsolute(bound) => format!("≤ {bound} (absolute)"),
        }
    }
}

fn either_met(left: Option<bool>, right: Option<bool>) -> Option<bool> {
    match (left, right) {
        (None, result) | (result, None) => result,
        (Some(left), Some(right)) => Some(left || right),
    }
}

/// Formats `factor` as a fraction such as `1/3` if it is the reciprocal of an integer above 1, and
/// as a decimal otherwise.
fn format_fraction(factor: f64) -> String {
    let parts = (1.0 / factor).round();
    if (parts * factor - 1.0).abs() < 1e-9 && parts > 1.0 {
        format!("1/{parts}")
    } else {
        format!("{factor}")
    }
}

const fn metric(case: Case, id: &'static str, label: &'static str, goal: Goal) -> Metric {
    Metric { case, id, label, goal }
}

/// Defines a metric that scales with `--size`. Its goal is a value no higher than the other
/// binary's at every size.
const fn scaling_metric(case: Case, id: &'static str, label: &'static str) -> Metric {
    metric(case, id, label, Goal::AtMost(1.0))
}

/// Defines a metric whose goal is an absolute maximum.
const fn bounded(case: Case, id: &'static str, label: &'static str, max: f64) -> Metric {
    metric(case, id, label, Goal::AtMostAbsolute(max))
}

const fn informational(case: Case, id: &'static str, label: &'static str) -> Metric {
    metric(case, id, label, Goal::None)
}

/// All metrics, in table order.
pub const METRICS: &[Metric] = &[
    metric(
        Case::Start,
        "first_write",
        "start to first acknowledged write, ms",
        Goal::AtMost(1.0 / 20.0),
    ),
    metric(Case::Idle, "rss", "idle memory, MB", Goal::AtMost(1.0 / 3.0)),
    metric(Case::Idle, "cpu", "idle CPU, ms per s", Goal::AtMost(1.0)),
    metric(Case::Kv, "put_rate", "KV put, 64 clients, 128 B, per s", Goal::AtLeast(1.7)),
    metric(Case::Kv, "put_p99", "KV put, p99, ms", Goal::AtMost(0.5)),
    metric(Case::Kv, "put_cpu", "KV put, server CPU, µs each", Goal::AtMost(0.3)),
    metric(Case::Kv, "get_rate", "KV get, 64 clients, per s", Goal::AtLeast(2.0)),
    metric(Case::Kv, "get_p99", "KV get, p99, ms", Goal::None),
    metric(Case::Kv, "get_cpu", "KV get, server CPU, µs each", Goal::AtMost(0.25)),
    metric(Case::SingleWriter, "p50", "one writer, 128 B, p50, ms", Goal::AtMost(1.0)),
    metric(Case::SingleWriter, "cpu", "one writer, server CPU, µs each", Goal::AtMost(1.0)),
    metric(Case::SingleWriter, "bytes", "one writer, written to disk, kB each", Goal::AtMost(1.5)),
    metric(
        Case::Snapshots,
        "instances",
        "max write latency while registering instances, ms",
        Goal::AtMostAbsolute(50.0),
    ),
    metric(
        Case::Snapshots,
        "keys",
        "max write latency while loading keys, ms",
        Goal::AtMostAbsolute(50.0),
    ),
    metric(
        Case::Snapshots,
        "longest",
        "max write latency during snapshots, ms",
        Goal::AtMostOrNearBaseline(1.0 / 3.0, 2.0),
    ),
    metric(Case::Txn, "rate", "transaction of 64 keys, 16 clients, per s", Goal::AtLeast(3.0)),
    metric(Case::Txn, "p99", "transaction of 64 keys, p99, ms", Goal::None),
    metric(Case::Txn, "cpu", "transaction of 64 keys, server CPU, µs each", Goal::AtMost(1.0)),
    metric(
        Case::Session,
        "rate",
        "session create or destroy, 64 clients, per s",
        Goal::AtLeast(3.0),
    ),
    metric(Case::Session, "p99", "session create or destroy, p99, ms", Goal::None),
    metric(
        Case::Session,
        "cpu",
        "session create or destroy, server CPU, µs each",
        Goal::AtMost(1.0),
    ),
    metric(Case::Lock, "hand_over", "lock handover, p50, ms", Goal::AtMost(0.5)),
    metric(
        Case::Expiry,
        "longest",
        "max write latency while 10,000 sessions expire, ms",
        Goal::AtMostAbsolute(50.0),
    ),
    metric(Case::Register, "rate", "catalog register, 64 clients, per s", Goal::AtLeast(3.0)),
    metric(Case::Register, "p99", "catalog register, p99, ms", Goal::None),
    metric(Case::Register, "cpu", "catalog register, server CPU, µs each", Goal::AtMost(0.18)),
    metric(
        Case::Health,
        "rate",
        "health of 20 instances, 64 clients, per s",
        Goal::AtLeastOrNearBaseline(4.0, 0.85),
    ),
    metric(Case::Health, "p99", "health of 20 instances, p99, ms", Goal::None),
    metric(Case::Health, "cpu", "health of 20 instances, server CPU, µs each", Goal::AtMost(0.1)),
    metric(
        Case::Health,
        "go_rate",
        "health of 20 instances, gzip, per s",
        Goal::AtLeastOrNearBaseline(4.0, 0.85),
    ),
    metric(
        Case::Health,
        "go_cpu",
        "health of 20 instances, gzip, server CPU, µs each",
        Goal::AtMost(0.1),
    ),
    metric(Case::Health, "go_size", "health of 20 instances, gzip, bytes", Goal::AtMost(1.1)),
    metric(
        Case::Tokens,
        "cpu",
        "health with 10,000 tokens, server CPU, µs each",
        Goal::AtMost(0.1),
    ),
    metric(
        Case::Tokens,
        "share",
        "health with 10,000 tokens, CPU relative to ACLs disabled",
        Goal::AtMostAbsolute(1.2),
    ),
    metric(Case::Dns, "a_rate", "DNS A, 32 clients, per s", Goal::AtLeast(3.0)),
    metric(Case::Dns, "a_cpu", "DNS A, server CPU, µs each", Goal::AtMost(1.0 / 6.0)),
    metric(Case::Dns, "srv_rate", "DNS SRV, 32 clients, per s", Goal::AtLeast(3.0)),
    metric(Case::Dns, "srv_cpu", "DNS SRV, server CPU, µs each", Goal::AtMost(1.0 / 6.0)),
    metric(
        Case::BlockingQueries,
        "last_wake",
        "2,000 blocked readers, time to wake all, ms",
        Goal::AtMostOrNearBaseline(1.0 / 3.0, 1.3),
    ),
    metric(
        Case::BlockingQueries,
        "memory",
        "2,000 blocked readers, memory, kB each",
        Goal::AtMost(0.5),
    ),
    metric(
        Case::BlockingQueries,
        "cpu",
        "2,000 blocked readers, waking, server CPU, µs each",
        Goal::None,
    ),
    metric(
        Case::Peering,
        "active",
        "peering, establish to ACTIVE on both sides, ms",
        Goal::AtMostAbsolute(200.0),
    ),
    metric(
        Case::Peering,
        "sync",
        "peering, sync of 200 services with 20 instances, ms",
        Goal::AtMost(0.04),
    ),
    metric(Case::Peering, "sync_cpu", "peering, sync, CPU per side, ms", Goal::AtMost(1.0 / 8.0)),
    metric(Case::Peering, "sync_rss", "peering, memory per side after sync, MB", Goal::AtMost(0.4)),
    metric(
        Case::Peering,
        "change",
        "peering, one change to a blocked reader at the peer, p50, ms",
        Goal::AtMost(1.0 / 3.0),
    ),
    metric(
        Case::SidecarCalls,
        "first",
        "sidecars, start to first successful call, ms",
        Goal::AtMostAbsolute(1000.0),
    ),
    metric(Case::SidecarCalls, "rate", "sidecars, 64 callers, responses per s", Goal::AtLeast(1.0)),
    metric(Case::SidecarCalls, "p99", "sidecars, 64 callers, p99, ms", Goal::AtMost(1.0)),
    metric(Case::SidecarCalls, "cpu", "sidecars, CPU of both, µs per call", Goal::None),
    metric(Case::SidecarCalls, "stream", "sidecars, one stream, MB per s", Goal::AtLeast(1.0)),
    metric(Case::SidecarCalls, "rss", "sidecars, memory of both, MB", Goal::AtMost(1.0 / 3.0)),
    metric(
        Case::Gateways,
        "tcp_rate",
        "gateway, TCP, 64 callers, responses per s",
        Goal::AtLeast(1.0),
    ),
    metric(Case::Gateways, "tcp_p99", "gateway, TCP, 64 callers, p99, ms", Goal::AtMost(1.0)),
    metric(Case::Gateways, "tcp_cpu", "gateway, TCP, CPU, µs per call", Goal::None),
    metric(Case::Gateways, "tcp_stream", "gateway, TCP, one stream, MB per s", Goal::AtLeast(1.0)),
    metric(Case::Gateways, "tcp_rss", "gateway, TCP, memory, MB", Goal::AtMost(1.0 / 3.0)),
    metric(
        Case::Gateways,
        "http_rate",
        "gateway, HTTP, 64 callers, responses per s",
        Goal::AtLeast(1.0),
    ),
    metric(Case::Gateways, "http_p99", "gateway, HTTP, 64 callers, p99, ms", Goal::AtMost(1.0)),
    metric(Case::Gateways, "http_cpu", "gateway, HTTP, CPU, µs per call", Goal::None),
    metric(
        Case::Gateways,
        "http_stream",
        "gateway, HTTP, one stream, MB per s",
        Goal::AtLeast(1.0),
    ),
    metric(Case::Gateways, "http_rss", "gateway, HTTP, memory, MB", Goal::AtMost(1.0 / 3.0)),
    metric(
        Case::Gateways,
        "inbound_rate",
        "inbound HTTP, 64 callers, responses per s",
        Goal::AtLeast(1.0),
    ),
    metric(Case::Gateways, "inbound_p99", "inbound HTTP, 64 callers, p99, ms", Goal::AtMost(1.0)),
    metric(Case::Gateways, "inbound_cpu", "inbound HTTP, CPU, µs per call", Goal::None),
    metric(
        Case::Gateways,
        "inbound_stream",
        "inbound HTTP, one stream, MB per s",
        Goal::AtLeast(1.0),
    ),
    metric(Case::Gateways, "inbound_rss", "inbound HTTP, memory, MB", Goal::AtMost(1.0 / 3.0)),
    metric(Case::Gateways, "change_cpu", "2,000 exports, one health change, CPU, µs", Goal::None),
    metric(
        Case::Gateways,
        "change_growth",
        "2,000 exports, one health change, CPU relative to 5 exports",
        Goal::AtMostAbsolute(2.0),
    ),
    metric(Case::Tunnels, "rate", "tunnel, share of the direct rate", Goal::AtLeastAbsolute(0.85)),
    bounded(Case::Tunnels, "p99", "tunnel, multiple of the direct p99", 1.25),
    metric(Case::Tunnels, "stream", "tunnel, share of a direct stream", Goal::AtLeastAbsolute(0.7)),
    metric(Case::Tunnels, "distant", "tunnel at 50 ms, MB per s", Goal::AtLeastAbsolute(30.0)),
    bounded(Case::Tunnels, "site", "hub gateway, 1,000 idle sites, kB each", 150.0),
    informational(Case::Links, "call", "tunnel at 5 Mbit/s, call beside 4 downloads, ms"),
    bounded(Case::Links, "latency", "that call, multiple of the direct time", 1.5),
    metric(Case::Links, "downloads", "downloads, share of direct", Goal::AtLeastAbsolute(0.9)),
    metric(Case::Links, "distant", "fast tunnel at 50 ms, MB per s", Goal::AtLeast(0.9)),
    metric(Case::Links, "rate", "fast tunnel, requests per s", Goal::AtLeast(0.9)),
    metric(Case::Xds, "memory", "1,000 xDS streams, memory, kB per proxy", Goal::AtMost(1.0 / 3.0)),
    metric(
        Case::Xds,
        "last_update",
        "1,000 xDS streams, endpoint change to the last, ms",
        Goal::AtMost(1.0 / 3.0),
    ),
    metric(Case::Xds, "cpu", "1,000 xDS streams, CPU, µs per update", Goal::None),
    metric(Case::Dataplanes, "memory", "1,000 dataplanes, memory, MB", Goal::AtMost(0.25)),
    bounded(Case::Dataplanes, "memory_limit", "1,000 dataplanes, memory, MiB", 200.0),
    bounded(Case::Dataplanes, "idle_cpu", "1,000 dataplanes, idle CPU, ms per second", 100.0),
    metric(
        Case::Dataplanes,
        "start",
        "1,000 dataplanes, login to a complete configuration, ms",
        Goal::AtMost(1.0 / 3.0),
    ),
    informational(Case::Dataplanes, "start_cpu", "1,000 dataplanes, CPU, ms per start"),
    bounded(Case::Reporting, "cost", "reporting, built-in proxy, % of the rate", 2.0),
    bounded(Case::Reporting, "delay", "failing path shows, built-in proxy, s", 10.0),
    bounded(Case::Reporting, "tcp_cost", "reporting, built-in proxy, TCP, % of the rate", 2.0),
    bounded(Case::Reporting, "stall", "stalled connection shows, built-in proxy, s", 15.0),
    bounded(Case::Reporting, "repair", "its repair shows, built-in proxy, s", 10.0),
    bounded(Case::Reporting, "envoy_cost", "reporting, Envoy, % of the rate", 2.0),
    bounded(Case::Reporting, "envoy_delay", "failing path shows, Envoy, s", 10.0),
    bounded(Case::Reports, "cpu", "reports of 5,000 proxies, % of a core", 8.0),
    bounded(Case::Reports, "memory", "reports of 5,000 proxies, MB", 80.0),
    bounded(Case::Removals, "cost", "3,000 removals, built-in proxy, % per connection", 5.0),
    bounded(Case::Removals, "envoy_cost", "3,000 removals, Envoy, % per connection", 5.0),
    bounded(Case::Removals, "peer", "3,000 removals, one more to a peer, kB", 150.0),
    scaling_metric(Case::Growth, "instance", "growth, add an exported instance, CPU, µs"),
    scaling_metric(Case::Growth, "critical", "growth, critical checks, CPU, µs"),
    scaling_metric(Case::Growth, "nodes", "growth, UI node list, CPU, µs"),
    scaling_metric(Case::Growth, "services", "growth, UI service list, CPU, µs"),
    scaling_metric(Case::Growth, "memory", "growth, memory, MB"),
    scaling_metric(Case::Keys, "folders", "keys, list of folders, CPU, µs"),
    scaling_metric(Case::Keys, "deleted", "keys, list a prefix with many deleted keys, CPU, µs"),
    scaling_metric(Case::Keys, "memory", "keys, memory, MB"),
    scaling_metric(Case::Keys, "restart", "keys, restart to first acknowledged write, ms"),
    scaling_metric(Case::Keys, "memory_again", "keys, memory after the restart, MB"),
    scaling_metric(
        Case::ConfigEntries,
        "source",
        "entries, add a source to a large intention, CPU, µs",
    ),
    scaling_metric(Case::ConfigEntries, "intention", "entries, write an intention, CPU, µs"),
    scaling_metric(Case::ConfigEntries, "defaults", "entries, service-defaults, CPU, µs"),
    scaling_metric(Case::ConfigEntries, "call", "entries, intention check, CPU, µs"),
    scaling_metric(
        Case::ConfigEntries,
        "call_of_many",
        "entries, intention check with many sources, CPU, µs",
    ),
    scaling_metric(Case::ConfigEntries, "match", "entries, intention match, CPU, µs"),
    scaling_metric(Case::Exports, "comes_out", "exports, add a service, exporter, CPU, µs"),
    scaling_metric(Case::Exports, "comes_in", "exports, add a service, importer, CPU, µs"),
    scaling_metric(Case::Exports, "goes_out", "exports, remove a service, exporter, CPU, µs"),
    scaling_metric(Case::Exports, "goes_in", "exports, remove a service, importer, CPU, µs"),
    scaling_metric(Case::Exports, "read", "exports, health of an imported service, CPU, µs"),
    scaling_metric(Case::Hub, "cpu", "hub, add an instance, CPU, µs"),
    scaling_metric(Case::Hub, "all", "hub, replication to all peers, ms"),
    bounded(Case::Deltas, "sent", "check of 10,000, to a peer, bytes", 2048.0),
    bounded(Case::Deltas, "logged", "check of 10,000, importer's log, bytes", 2048.0),
    informational(Case::Deltas, "small_cpu", "check of 100, exporter and importer, CPU, µs"),
    informational(Case::Deltas, "out_cpu", "check of 10,000, exporter, CPU, µs"),
    informational(Case::Deltas, "in_cpu", "check of 10,000, importer, CPU, µs"),
    bounded(Case::Deltas, "out_growth", "check of 10,000, exporter, CPU relative to 100", 2.0),
    bounded(Case::Deltas, "in_growth", "check of 10,000, importer, CPU relative to 100", 2.0),
    bounded(Case::Deltas, "replace_sent", "replace 1 of 10,000, to a peer, bytes", 4096.0),
    bounded(Case::Deltas, "replace_logged", "replace 1 of 10,000, importer's log, bytes", 4096.0),
    bounded(Case::Deltas, "reconnect_sent", "reconnect after a change, sent, bytes", 131_072.0),
    bounded(Case::Deltas, "reconnect_logged", "reconnect after a change, logged, bytes", 16_384.0),
    informational(Case::Deploy, "time", "deploy of 10,000, until the catalogs are equal, s"),
    informational(Case::Deploy, "out_cpu", "deploy of 10,000, exporter, CPU, s"),
    informational(Case::Deploy, "in_cpu", "deploy of 10,000, importer, CPU, s"),
    bounded(Case::Deploy, "sent", "deploy of 10,000, to a peer, bytes each", 4096.0),
    bounded(Case::Deploy, "logged", "deploy of 10,000, importer's log, bytes each", 4096.0),
    informational(Case::Sync, "time", "sync of 100,000, s"),
    informational(Case::Sync, "sent", "sync of 100,000, sent, MB"),
    informational(Case::Sync, "cpu", "sync of 100,000, CPU of both sides, s"),
    informational(Case::Sync, "out_rss", "sync of 100,000, exporter's memory, MB"),
    informational(Case::Sync, "in_rss", "sync of 100,000, importer's memory, MB"),
    informational(Case::Sync, "delay", "sync of 100,000, max delay of another service, ms"),
    bounded(
        Case::Sync,
        "pause",
        "sync of 100,000, max latency of the importer's writes, ms",
        100.0,
    ),
    informational(Case::SlowSync, "time", "sync of 100,000 at 1 Mbit/s, s"),
    informational(Case::SlowSync, "sent", "sync at 1 Mbit/s, sent, MB"),
    informational(Case::SlowSync, "delay", "sync at 1 Mbit/s, max delay of another service, ms"),
    bounded(Case::Peers, "cpu", "1,000 peers, exported check, hub CPU, ms", 300.0),
    bounded(Case::Peers, "share", "1,000 peers, hub CPU per peer relative to a local write", 0.2),
    informational(Case::Peers, "all", "1,000 peers, until the check is read at all, ms"),
    bounded(Case::Peers, "unexported", "1,000 peers, unexported check, CPU relative to none", 1.5),
    bounded(Case::Peers, "memory", "1,000 idle peers, hub memory, kB each", 100.0),
    bounded(Case::Group, "memory", "peer group, hub's anonymous memory, MiB", 200.0),
    bounded(Case::Group, "idle_cpu", "peer group, idle hub, % of a core", 10.0),
    informational(Case::Group, "tenth", "peer group, adding the 10th, hub CPU, ms"),
    informational(Case::Group, "last", "peer group, adding the last, hub CPU, ms"),
    bounded(Case::Group, "growth", "peer group, adding the last, relative to the 10th", 3.0),
    bounded(Case::Group, "updated", "peer group, other peers that were sent an update", 0.0),
    informational(Case::Group, "bytes", "peer group, 30 s with additions, bytes per other peer"),
    informational(Case::Group, "idle_bytes", "peer group, 30 s idle, bytes per peer"),
    informational(Case::Group, "restart", "peer group, restart until all are current, s"),
    bounded(Case::Subscribers, "sent", "check of 10,000, to a client agent, bytes", 2048.0),
    informational(Case::Subscribers, "small_cpu", "check of 100, server and client agent, CPU, µs"),
    informational(Case::Subscribers, "cpu", "check of 10,000, server and client agent, CPU, µs"),
    bounded(Case::Subscribers, "server", "check of 10,000, server, CPU relative to 100", 2.0),
    bounded(Case::Subscribers, "client", "check of 10,000, client agent, CPU relative to 100", 2.0),
    bounded(Case::Subscribers, "other", "check beside 10,000 watched, CPU relative to 100", 2.0),
    bounded(Case::Subscribers, "a", "DNS A of 10,000, CPU relative to 100", 2.0),
    bounded(Case::Subscribers, "srv", "DNS SRV of 10,000, CPU relative to 100", 2.0),
    bounded(Case::Subscribers, "fresh", "check of 10,000 and DNS A, CPU relative to 100", 2.0),
    bounded(Case::Subscribers, "proxy_sent", "check of 10,000, to a built-in proxy, bytes", 2048.0),
    bounded(Case::Subscribers, "proxy", "check of 10,000 to a proxy, CPU relative to 100", 2.0),
    bounded(Case::Local, "sent", "2,000 local services, check, bytes", 2048.0),
    informational(Case::Local, "cpu", "2,000 local services, check, CPU, µs"),
    bounded(Case::Local, "growth", "2,000 local services, check, CPU relative to 20", 2.0),
    informational(Case::Local, "add_cpu", "2,000 local services, register, CPU, µs"),
    bounded(Case::Local, "add_growth", "2,000 local services, register, CPU relative to 20", 2.0),
    metric(Case::Cluster, "leader_put_rate", "KV put at the leader, per s", Goal::AtLeast(2.0)),
    metric(Case::Cluster, "leader_put_p99", "KV put at the leader, p99, ms", Goal::AtMost(0.5)),
    metric(
        Case::Cluster,
        "leader_put_cpu",
        "KV put at the leader, cluster CPU, µs each",
        Goal::AtMost(0.3),
    ),
    metric(Case::Cluster, "client_put_rate", "KV put at a client agent, per s", Goal::AtLeast(2.0)),
    metric(Case::Cluster, "client_put_p99", "KV put at a client agent, p99, ms", Goal::AtMost(0.5)),
    metric(
        Case::Cluster,
        "client_put_cpu",
        "KV put at a client agent, cluster CPU, µs each",
        Goal::AtMost(0.3),
    ),
    metric(Case::Cluster, "follower_get_rate", "KV get at a follower, per s", Goal::AtLeast(1.5)),
    metric(
        Case::Cluster,
        "follower_get_cpu",
        "KV get at a follower, cluster CPU, µs each",
        Goal::AtMost(0.4),
    ),
    metric(Case::Cluster, "client_get_rate", "KV get at a client agent, per s", Goal::AtLeast(1.5)),
    metric(
        Case::Cluster,
        "client_get_cpu",
        "KV get at a client agent, cluster CPU, µs each",
        Goal::AtMost(0.4),
    ),
    metric(
        Case::Cluster,
        "follower_health_rate",
        "health at a follower, per s",
        Goal::AtLeast(4.0),
    ),
    metric(
        Case::Cluster,
        "follower_health_cpu",
        "health at a follower, cluster CPU, µs each",
        Goal::None,
    ),
    metric(
        Case::Cluster,
        "client_health_rate",
        "health at a client agent, per s",
        Goal::AtLeast(4.0),
    ),
    metric(
        Case::Cluster,
        "client_health_cpu",
        "health at a client agent, cluster CPU, µs each",
        Goal::None,
    ),
    metric(Case::Cluster, "elections", "elections under load", Goal::AtMostAbsolute(0.0)),
    metric(Case::Cluster, "client_rss", "idle client agent, memory, MB", Goal::AtMost(1.0 / 3.0)),
    metric(
        Case::Failover,
        "next_write",
        "killed leader to next acknowledged write, ms",
        Goal::AtMost(0.5),
    ),
    bounded(Case::Compare, "longest", "comparing the state, longest write, ms", 50.0),
    informational(Case::Compare, "undisturbed", "the same time without it, longest write, ms"),
    informational(Case::Compare, "duration", "comparing the state, ms"),
    bounded(Case::SmallWrites, "node", "new node, CPU at 100,000 nodes / 1,000", 2.0),
    bounded(Case::SmallWrites, "service", "new service, CPU at 100,000 nodes / 1,000", 2.0),
    bounded(Case::SmallWrites, "check", "check update, CPU at 100,000 nodes / 1,000", 2.0),
    bounded(Case::SmallWrites, "kv", "KV put, CPU at 100,000 nodes / 1,000", 2.0),
    bounded(Case::SmallWrites, "session", "new session, CPU at 100,000 nodes / 1,000", 2.0),
    bounded(Case::SmallWrites, "config", "config entry, CPU at 100,000 nodes / 1,000", 2.0),
    bounded(Case::SmallWrites, "intention", "intention, CPU at 100,000 nodes / 1,000", 2.0),
    bounded(Case::SmallWrites, "token", "new token, CPU at 100,000 nodes / 1,000", 2.0),
    bounded(Case::SmallWrites, "coordinate", "coordinate, CPU at 100,000 nodes / 1,000", 2.0),
    bounded(Case::SmallWrites, "deregister", "deregistration, CPU at 100,000 nodes / 1,000", 2.0),
    bounded(Case::SmallWrites, "metrics", "metrics request, CPU at 100,000 nodes / 1,000", 2.0),
    informational(Case::SmallWrites, "highest", "the costliest at 100,000 nodes, CPU, µs"),
    bounded(Case::Churn, "exporter", "after churn, exporter, anonymous memory, MiB", 50.0),
    bounded(Case::Churn, "exporter_growth", "churn, exporter, relative to 20,000 rounds", 1.1),
    bounded(Case::Churn, "importer", "after churn, importer, anonymous memory, MiB", 50.0),
    bounded(Case::Churn, "importer_growth", "churn, importer, relative to 20,000 rounds", 1.1),
    informational(Case::Churn, "client", "after churn, client agent, anonymous memory, MiB"),
    bounded(Case::Churn, "client_growth", "churn, client agent, relative to 20,000 rounds", 1.1),
    informational(Case::Churn, "held", "churn, queries that a Consul agent keeps open"),
    informational(Case::Churn, "each", "churn, server memory, kB per open query"),
    informational(Case::ConsulChurn, "held", "churn, queries that a Consul agent keeps open"),
    informational(Case::ConsulChurn, "each", "churn, server memory, kB per open query"),
    metric(Case::Doctor, "all", "doctor with 1,000 agents, s", Goal::AtMostAbsolute(5.0)),
    metric(Case::Doctor, "silent", "doctor, 100 of them silent, s", Goal::AtMostAbsolute(5.0)),
    metric(Case::Doctor, "pairs", "doctor, with 5,000 pairs too, s", Goal::AtMostAbsolute(5.0)),
    informational(Case::DoctorPeers, "small", "doctor, a tenth of the peers, s"),
    informational(Case::DoctorPeers, "small_cpu", "doctor, a tenth of the peers, CPU, s"),
    bounded(Case::DoctorPeers, "all", "doctor, all peers, s", 5.0),
    informational(Case::DoctorPeers, "cpu", "doctor, all peers, CPU, s"),
    bounded(Case::DoctorPeers, "growth", "doctor, CPU relative to a tenth", 15.0),
    informational(Case::DoctorPeers, "peering", "peering doctor, all peers, s"),
    informational(Case::DoctorPeers, "peering_cpu", "peering doctor, all peers, CPU, s"),
    bounded(Case::DoctorPeers, "peering_growth", "peering doctor, CPU relative to a tenth", 15.0),
    bounded(Case::Preview, "suspension", "preview, suspending all peers, s", 2.0),
    bounded(Case::Preview, "exports", "preview, deleting the exports, s", 2.0),
    bounded(Case::Preview, "deletions", "preview, deleting each peering, s", 2.0),
    bounded(Case::Preview, "longest", "previews, longest config write, ms", 50.0),
    informational(Case::Preview, "undisturbed", "without previews, longest config write, ms"),
    metric(Case::Setup, "total", "quick start on six hosts, s", Goal::AtMostAbsolute(30.0)),
    metric(Case::Connections, "rss", "1,000 client connections, server memory, MB", Goal::None),
    metric(
        Case::Connections,
        "memory",
        "1,000 client connections, server memory, kB each",
        Goal::None,
    ),
    metric(
        Case::Connections,
        "idle_cpu",
        "leader before the connections, CPU, ms per s",
        Goal::None,
    ),
    metric(Case::Connections, "cpu", "1,000 client connections, server CPU, ms per s", Goal::None),
    metric(
        Case::ConsulClients,
        "cpu",
        "10 Consul clients, servers' CPU, ms per step",
        Goal::AtMost(1.0 / 3.0),
    ),
    informational(Case::ConsulClients, "idle_cpu", "10 Consul clients, idle CPU, ms per second"),
    metric(
        Case::ConsulQueries,
        "memory",
        "2,000 agents with 20 queries each, memory, MB",
        Goal::AtMost(1.0 / 3.0),
    ),
    informational(Case::ConsulQueries, "each", "2,000 agents, memory, kB per query"),
    informational(Case::ConsulQueries, "wake_cpu", "2,000 agents, CPU, µs per woken query"),
];

#[cfg(test)]
mod tests;
