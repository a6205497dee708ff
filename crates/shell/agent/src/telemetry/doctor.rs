//! The gauges for the conditions that `consul doctor` reports.

use std::time::Duration;

use futures_util::future::BoxFuture;
use model::Caller;
use troubleshoot::cluster::node::GAUGE_CODES;

use super::gauges::Gauge;
use crate::{
    Agent,
    agent::doctor::local::{self, Inspection},
};

/// Maximum delay of a scrape while a client agent reaches no server.
const TOKEN_WAIT: Duration = Duration::from_millis(500);

/// Erases the future's type: proving `Send` through it exceeds the compiler's recursion limit.
pub(super) fn collect_doctor_gauges(agent: &Agent) -> BoxFuture<'_, Vec<Gauge>> {
    Box::pin(collect(agent))
}

async fn collect(agent: &Agent) -> Vec<Gauge> {
    let Inspection { disk, status, findings } =
        local::inspect(agent, &Caller::Agent, TOKEN_WAIT).await;
    let mut gauges = vec![
        Gauge::new("agent.release", 1_u64).with_label("release", &local::release()),
        Gauge::new("agent.clock", local::clock_ms() / 1_000),
        Gauge::new("agent.gossip_keys", agent.pool().serf().key_count()),
    ];
    gauges.extend(GAUGE_CODES.map(|code| {
        let count = findings.iter().filter(|finding| finding.code == code).count();
        Gauge::new("doctor.findings", count).with_label("code", code)
    }));
    if let Some(disk) = disk {
        gauges.push(Gauge::new("agent.disk.available_bytes", disk.available_bytes));
        gauges.push(Gauge::new("agent.disk.total_bytes", disk.total_bytes));
    }
    let mut health = status.map(|status| status.health).unwrap_or_default();
    // A node that returned without its data is listed twice, and a series must be unique.
    health.dedup_by(|a, b| a.server.node == b.server.node);
    gauges.extend(health.iter().map(|health| {
        let lag = Gauge::new("raft.replication.lag", health.last_contact.as_millis());
        lag.with_label("server", &health.server.node)
    }));
    gauges
}
