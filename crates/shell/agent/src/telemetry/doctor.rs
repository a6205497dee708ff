//! The gauges for the conditions that `consul doctor` reports.

use futures_util::future::BoxFuture;
use model::Caller;
use server::ServerHealth;
use troubleshoot::{
    cluster::{backup, node::GAUGE_CODES, stored_data},
    report::Code,
};

use super::gauges::Gauge;
use crate::{
    Agent,
    agent::diagnosis::doctor::local::{self, Inspection, TokenLookup},
};

/// Maximum number of series of `agent.sync.blocked`. `consul doctor` names the rest.
const MAX_BLOCKED_SERIES: usize = 100;

/// Erases the future's type: proving `Send` through it exceeds the compiler's recursion limit.
pub(super) fn collect_doctor_gauges(agent: &Agent) -> BoxFuture<'_, Vec<Gauge>> {
    Box::pin(collect(agent))
}

async fn collect(agent: &Agent) -> Vec<Gauge> {
    let Inspection { disk, status, backup_age, findings } =
        local::inspect(agent, &Caller::Agent, TokenLookup::Cached).await;
    let mut gauges = vec![
        Gauge::new("agent.release", 1_u64).with_label("release", &local::release()),
        Gauge::new("agent.clock", local::clock_ms() / 1_000),
        Gauge::new("agent.gossip_keys", agent.pool().serf().key_count()),
    ];
    gauges.extend(backup_age.map(|age| Gauge::new("backup.age", age.as_secs())));
    let codes = GAUGE_CODES.into_iter().chain(stored_data::GAUGE_CODES).chain(backup::GAUGE_CODES);
    gauges.extend(codes.map(|code| {
        let count = findings.iter().filter(|finding| finding.code == code).count();
        Gauge::new("doctor.findings", count).with_label("code", code.as_str())
    }));
    let blocked = agent.local().sync_control().blocked_rows();
    gauges.extend(blocked.is_empty().then(|| Gauge::new("agent.sync.blocked", 0_u64)));
    gauges.extend(blocked.iter().take(MAX_BLOCKED_SERIES).map(|row| {
        Gauge::new("agent.sync.blocked", 1_u64)
            .with_label("kind", row.kind)
            .with_label("id", &row.id)
    }));
    if let Some(disk) = disk {
        gauges.push(Gauge::new("agent.disk.available_bytes", disk.available_bytes));
        gauges.push(Gauge::new("agent.disk.total_bytes", disk.total_bytes));
    }
    let mut health = status.map(|status| status.health).unwrap_or_default();
    // Non-voters do not count, and a single voter tolerates no failure by design.
    let voters = health.iter().filter(|health| health.server.is_voter).count();
    let lacks_tolerance = voters > 1 && ServerHealth::summarize(&health).1 == 0;
    let tolerance = Gauge::new("doctor.findings", lacks_tolerance);
    gauges.push(tolerance.with_label("code", Code::QuorumNoTolerance.as_str()));
    // A node that returned without its data is listed twice, and a series must be unique.
    health.dedup_by(|a, b| a.server.node == b.server.node);
    gauges.extend(health.iter().map(|health| {
        let lag = Gauge::new("raft.replication.lag", health.last_contact.as_millis());
        lag.with_label("server", &health.server.node)
    }));
    gauges
}
