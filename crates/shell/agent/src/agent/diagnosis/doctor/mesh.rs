//! Finds the peerings and proxies that keep failing. It reads their current state instead of the
//! log, because the log would still show the failure of one that has since been deleted.

use std::time::Duration;

use model::{Caller, PeeringState, tenancy::ALL_PARTITIONS};
use server::ReadOptions;
use state::query::PeeringList;
use troubleshoot::{
    cluster::one_line,
    commands::Command,
    report::{Code, Finding},
};

use crate::Agent;

const MAX_LISTED: usize = 10;
const READ_TIMEOUT: Duration = Duration::from_millis(500);

/// Reports the peerings that `caller` may read. Only the leader knows the state of their streams.
pub(super) async fn failing_peerings(agent: &Agent, caller: &Caller) -> Option<Finding> {
    let query = PeeringList { partition: ALL_PARTITIONS.into() };
    let read = agent.cluster().query(caller, &query, ReadOptions::STALE);
    let rows = tokio::time::timeout(READ_TIMEOUT, read).await.ok()?.ok()?.result.into_value();
    let mut lines = Vec::new();
    for row in &rows {
        let error = row.live.as_ref().and_then(|live| live.trouble.as_deref());
        let error = match row.peering.state {
            PeeringState::Failing => error.or(Some("its stream is down")),
            PeeringState::Establishing | PeeringState::Active => error,
            _ => None,
        };
        lines.extend(error.map(|error| format!("{}: {error}", row.peering.name)));
    }
    let summary = format!("errors are reported for {} of {} peerings", lines.len(), rows.len());
    listing(Finding::new(Code::FailurePeering, summary), &lines)
}

pub(super) fn failing_proxies(agent: &Agent) -> Option<Finding> {
    let problem = |id: model::agent::ScopedId| {
        Some(format!("{id}: {}", agent.proxy_configs().status_for_leader(&id).problem?))
    };
    let lines: Vec<String> =
        agent.local().proxies().ids().into_iter().filter_map(problem).collect();
    let summary =
        format!("{} has proxies without a working configuration", agent.local().node().node);
    listing(Finding::new(Code::FailureProxy, summary).command(Command::Proxies), &lines)
}

/// Warns if this agent has no gRPC port, which Envoy needs, and has a proxy that has never
/// connected.
pub(super) fn missing_grpc_port(agent: &Agent) -> Option<Finding> {
    let listeners = &agent.startup_config().listeners;
    if !listeners.grpc.is_empty() || !listeners.grpc_tls.is_empty() {
        return None;
    }
    let mut ids = agent.local().proxies().ids().into_iter();
    let id = ids.find(|id| agent.proxy_configs().status_for_leader(id).software.is_empty())?;
    let node = agent.local().node().node.as_str();
    let summary = format!("{node} has no gRPC port, and its proxy {id} has never connected");
    Some(Finding::new(Code::SettingsNoGrpc, summary).on_host(node).fix(
        "For Envoy, set ports.grpc = 8502 and restart the agent. The built-in proxy needs no port.",
    ))
}

fn listing(finding: Finding, lines: &[String]) -> Option<Finding> {
    let listed = lines.iter().take(MAX_LISTED).map(|line| one_line(line));
    (!lines.is_empty()).then(|| finding.evidence_lines(listed))
}
