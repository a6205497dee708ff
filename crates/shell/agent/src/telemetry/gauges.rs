//! The agent's gauges, using Consul's names where they exist.

use std::{collections::BTreeMap, sync::atomic::Ordering::Relaxed};

use metrics::CacheSize;
use model::{
    Caller, Timestamp, member::MemberStatus, release::COMPATIBLE_VERSION, tenancy::DEFAULT,
};
use server::{LocalStatus, Server, ServerHealth};
use state::{HistorySize, query};
use tokio::runtime::Handle;

use super::process::memory_bytes;
use crate::{Agent, ads::balancer::stream_limit, system::wall_clock::now};

/// Approximate sizes of a departed gossip member, and of the record of its last incarnation, in
/// bytes.
const MEMBER_BYTES: usize = 1_024;
const MEMBER_TOMBSTONE_BYTES: usize = 128;

/// Label names and values. They are in Consul's order, because statsd metric names include the
/// label values in that order.
pub type Labels = Vec<(&'static str, String)>;

/// A gauge reading.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gauge {
    pub name: String,
    pub value: u64,
    pub labels: Labels,
}

impl Gauge {
    pub(super) fn new(name: impl Into<String>, value: impl TryInto<u64>) -> Self {
        let value = value.try_into().unwrap_or(u64::MAX);
        Self { name: name.into(), value, labels: Labels::new() }
    }

    pub(super) fn with_label(mut self, name: &'static str, value: &str) -> Self {
        self.labels.push((name, value.to_owned()));
        self
    }
}

/// Collects the gauges that need no waiting, without prefix or host name.
pub(super) fn agent_gauges(agent: &Agent) -> Vec<Gauge> {
    let mut gauges = process_gauges();
    if let Some(server) = agent.server() {
        gauges.extend(server_gauges(server));
        gauges.extend(usage_gauges(agent));
    }
    gauges.extend(gossip_gauges(agent));
    gauges.extend(certificate_gauges(agent));
    gauges.extend(peer_usage_gauges(agent));
    gauges.extend(cache_gauges(agent));
    let streams = agent.xds_streams();
    gauges.extend([
        Gauge::new("xds.server.streams", streams.all.load(Relaxed)).with_label("version", "v3"),
        Gauge::new("xds.server.streamsUnauthenticated", streams.unauthenticated.load(Relaxed)),
    ]);
    gauges
}

fn process_gauges() -> Vec<Gauge> {
    let mut gauges = vec![
        Gauge::new("version", 1_u64)
            .with_label("version", COMPATIBLE_VERSION)
            .with_label("pre_release", ""),
    ];
    if let Some(bytes) = resident_bytes() {
        let names = ["runtime.alloc_bytes", "runtime.sys_bytes"];
        gauges.extend(names.map(|name| Gauge::new(name, bytes)));
    }
    if let Ok(runtime) = Handle::try_current() {
        // Consul reports goroutines under this name; tasks are the equivalent.
        gauges.push(Gauge::new("runtime.num_goroutines", runtime.metrics().num_alive_tasks()));
    }
    gauges
}

fn gossip_gauges(agent: &Agent) -> [Gauge; 4] {
    let stats = agent.pool().serf().stats();
    [
        Gauge::new("memberlist.health.score", stats.health_score),
        Gauge::new("serf.queue.Intent", stats.intent_queue),
        Gauge::new("serf.queue.Event", stats.event_queue),
        Gauge::new("serf.queue.Query", stats.query_queue),
    ]
}

/// Collects the size of each cache, and of each kind of history in a server's store.
fn cache_gauges(agent: &Agent) -> Vec<Gauge> {
    let mut sizes = agent.metrics().cache_sizes();
    let stats = agent.pool().serf().stats();
    let departed = stats.failed + stats.left;
    let departed_bytes = departed * MEMBER_BYTES + stats.tombstones * MEMBER_TOMBSTONE_BYTES;
    sizes.extend([
        ("leaf_certificates", agent.leaf_certs().size()),
        ("proxy_feeds", agent.proxy_configs().feeds_size()),
        ("xds_readers", agent.xds_access().readers_size()),
        ("departed_members", CacheSize { entries: departed, bytes: departed_bytes }),
    ]);
    if let Some(server) = agent.server() {
        for HistorySize { name, entries, bytes } in state::history_sizes(&server.store()) {
            sizes.insert(name, CacheSize { entries, bytes });
        }
    }
    let gauges = |(name, size): (&str, CacheSize)| {
        [Gauge::new("cache.entries", size.entries), Gauge::new("cache.bytes", size.bytes)]
            .map(|gauge| gauge.with_label("cache", name))
    };
    sizes.into_iter().flat_map(gauges).collect()
}

fn server_gauges(server: &Server) -> Vec<Gauge> {
    let LocalStatus { raft, cluster, health, .. } = server.local_status();
    let is_leader = !health.is_empty();
    let mut gauges = vec![
        Gauge::new("raft.applied_index", raft.applied_index),
        Gauge::new("raft.last_index", raft.last_log_index),
        Gauge::new("raft.peers", cluster.servers.len()),
        Gauge::new("server.isLeader", u64::from(is_leader)),
        Gauge::new("rpc.queries_blocking", server.blocked_readers()),
        Gauge::new("session_ttl.active", server.ttl_session_count()),
    ];
    // A follower does not know the other servers' health, unless there is no leader.
    if is_leader || cluster.leader.is_none() {
        let (is_healthy, tolerance) = ServerHealth::summarize(&health);
        gauges.push(Gauge::new("autopilot.healthy", u64::from(is_healthy)));
        gauges.push(Gauge::new("autopilot.failure_tolerance", tolerance));
    }
    gauges
}

fn usage_gauges(agent: &Agent) -> Vec<Gauge> {
    let Some(usage) = agent.cluster().usage() else { return Vec::new() };
    let members = agent.pool().members();
    let alive = || members.values().filter(|member| member.status == MemberStatus::Alive);
    let servers =
        alive().filter(|it| it.server_address().is_some() || it.is_consul_server()).count();
    let mut gauges = vec![
        Gauge::new("members.servers", servers),
        Gauge::new("members.clients", alive().count() - servers),
        Gauge::new("state.nodes", usage.nodes),
        Gauge::new("state.services", usage.services),
        Gauge::new("state.service_instances", usage.service_instances),
        Gauge::new("state.billable_service_instances", usage.billable_service_instances),
        Gauge::new("state.checks", usage.checks),
        Gauge::new("state.kv_entries", usage.kv_entries),
        Gauge::new("state.peerings", usage.peerings),
    ];
    let max_streams = match agent.xds_streams().servers.load(Relaxed) {
        0 => 0,
        healthy => stream_limit(&usage, healthy),
    };
    let by_kind = |name: &'static str, kinds: BTreeMap<&'static str, usize>| {
        kinds.into_iter().map(move |(kind, count)| Gauge::new(name, count).with_label("kind", kind))
    };
    gauges.extend(by_kind("state.connect_instances", usage.mesh_instances));
    if usage.config_entries.is_empty() {
        gauges.push(Gauge::new("state.config_entries", 0_u64));
    }
    gauges.extend(by_kind("state.config_entries", usage.config_entries));
    for gauge in &mut gauges {
        gauge.labels.insert(0, ("datacenter", agent.local().node().datacenter.to_string()));
    }
    gauges.push(Gauge::new("xds.server.idealStreamsMax", max_streams));
    gauges
}

/// Collects the totals of peers' calls. They are gauges because a counter's labels are constants,
/// and its series is never removed.
fn peer_usage_gauges(agent: &Agent) -> Vec<Gauge> {
    let mut gauges = Vec::new();
    for ((peer, service), usage) in agent.proxy_configs().peer_usage() {
        let mut labels =
            vec![("peer_name", peer.to_string()), ("service", service.name.to_string())];
        let tenancy = &service.tenancy;
        for (label, name) in [("partition", &tenancy.partition), ("namespace", &tenancy.namespace)]
        {
            labels.extend((&**name != DEFAULT).then(|| (label, name.to_string())));
        }
        let values = [
            ("peering.usage.calls", usage.calls),
            ("peering.usage.received_bytes", usage.received_bytes),
            ("peering.usage.sent_bytes", usage.sent_bytes),
        ];
        let gauge = |(name, value): (&str, u64)| Gauge {
            labels: labels.clone(),
            ..Gauge::new(name, value)
        };
        gauges.extend(values.map(gauge));
    }
    gauges
}

/// Collects the remaining validity of certificates, in seconds.
fn certificate_gauges(agent: &Agent) -> Vec<Gauge> {
    let seconds_until = |end: Timestamp| end.0.saturating_sub(now().0).max(0) / 1_000_000_000;
    let mut gauges = Vec::new();
    if agent.server().is_some()
        && let Ok(Some(roots)) = agent.cluster().query_stale(&Caller::Agent, &query::CaRootsGet)
        && let Some(root) = roots.roots.iter().find(|root| root.active)
    {
        let signer = pki::external_ca::signing_intermediate(root);
        let signer_end = signer.map_or(root.not_after, |signer| signer.not_after);
        gauges.push(Gauge::new("mesh.active-root-ca.expiry", seconds_until(root.not_after)));
        gauges.push(Gauge::new("mesh.active-signing-ca.expiry", seconds_until(signer_end)));
    }
    let end = agent.earliest_certificate_expiry();
    gauges.extend(end.map(|end| Gauge::new("agent.tls.cert.expiry", seconds_until(end))));
    gauges
}

/// Returns resident memory in bytes, or `None` without `/proc`.
fn resident_bytes() -> Option<u64> {
    memory_bytes("VmRSS:")
}
