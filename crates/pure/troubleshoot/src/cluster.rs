//! Diagnosis of the cluster itself, for `consul doctor`.
//!
//! Each agent evaluates what only it can see, such as its disk and its settings ([`node`]), and
//! describes itself in an [`agents::AgentReport`]. The agent that was asked collects the reports of
//! all servers directly, so that no leader is needed, and [`diagnose`] compares them. One server
//! adds the reports of the [`clients`]. Only problems are findings: a healthy cluster has none.

pub mod admission;
pub mod agent_ca;
pub mod agents;
pub mod backup;
pub mod catalog;
pub mod clients;
mod clock;
mod comparison;
pub mod dataplanes;
mod default_intention;
mod error_cause;
pub mod failures;
pub mod gaps;
pub mod host;
mod network;
pub mod node;
pub mod pool;
mod quorum;
pub mod removed;
pub mod stored_data;
pub mod sync;
pub mod tokens;
pub mod vault;
mod versions;

#[cfg(test)]
mod tests;

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};

use self::agents::Probe;
pub use self::quorum::{is_electing, possibly_empty_servers};
pub use crate::name_list::list_names;
use crate::{
    clock::{format_span, seconds_between},
    name_list::MAX_LISTED,
    report::{Finding, Status},
};

/// Maximum length of a quoted error, in characters.
const MAX_LINE_CHARS: usize = 600;

/// The observations of the agent that was asked.
#[derive(Clone, Debug, Default)]
pub struct ClusterFacts {
    /// Node name of that agent.
    pub agent: String,
    /// The agent itself, and every server that it knows.
    pub probes: Vec<Probe>,
    pub pool: pool::PoolFacts,
    /// Names of the servers that respond on their gossip port.
    pub running: Vec<String>,
    /// Node IDs of the [`possibly_empty_servers`] whose handshake states no Raft configuration.
    pub empty_servers: Vec<String>,
    /// `true` if the cluster manages the servers' certificates.
    pub has_agent_ca: bool,
    pub clients: clients::ClientSurvey,
}

/// The response of `/v1/operator/doctor`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ClusterReport {
    pub status: Status,
    /// Node name of the agent that made the report.
    pub agent: String,
    /// The part of the cluster that was checked besides the servers, unless it is the whole.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scope: Option<String>,
    /// Node name of the leader.
    pub leader: Option<String>,
    /// Number of voters that can fail without loss of quorum; `None` without a leader.
    pub failure_tolerance: Option<usize>,
    pub servers: Vec<ServerSummary>,
    /// Agents that have left. They cause no finding, because scaling down is not a problem.
    pub left: Vec<String>,
    /// The problems, most severe first, and then the [`gaps`].
    pub findings: Vec<Finding>,
    /// The pairs of services that the findings affect.
    pub calls: Vec<FailingCall>,
}

/// The calls from one service to another, which fail or would fail. An unknown end is `None`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct FailingCall {
    pub source: Option<String>,
    pub destination: Option<String>,
    /// The port that the calls name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub port: Option<String>,
    pub status: Status,
    pub summary: String,
}

/// One server in a [`ClusterReport`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ServerSummary {
    pub name: String,
    pub address: String,
    /// `leader`, `voter`, `non-voter` or `unknown`.
    pub role: String,
    /// The most severe status of the server's Raft state and of its own findings.
    pub status: Status,
    /// Proconsul's version and commit; empty if the server did not respond.
    pub release: String,
    pub applied_index: Option<u64>,
    /// Age of the newest scheduled backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup_age_seconds: Option<u64>,
}

/// Evaluates the cluster.
pub fn diagnose(facts: &ClusterFacts) -> ClusterReport {
    let quorum = quorum::assess(facts);
    let ClusterReport { leader, servers, mut findings, .. } = quorum.clone();
    findings.extend(comparison::undecided_finding(&facts.probes));
    findings.extend(facts.probes.iter().flat_map(comparison::file_findings));
    findings.extend(facts.probes.iter().flat_map(|probe| own_findings(probe, &facts.agent)));
    findings.extend(clients::findings(&facts.clients, &facts.agent));
    findings.extend(network::link_finding(&facts.probes));
    findings.extend(clock::findings(facts, leader.as_deref()));
    let clients = facts.clients.probes.iter().filter(|probe| probe.name != facts.agent);
    let agents: Vec<Probe> = facts.probes.iter().chain(clients).cloned().collect();
    findings.extend(versions::findings(&agents));
    findings.extend(versions::acl_finding(&agents));
    let udp_blocked = network::udp_blocked(&agents);
    findings.extend(network::udp_finding(&udp_blocked));
    findings.extend(default_intention::finding(&facts.probes, &facts.pool));
    let is_listed = |probe: &&Probe| servers.iter().any(|server| server.name == probe.name);
    let listed: Vec<&Probe> = facts.probes.iter().filter(is_listed).collect();
    let is_explained = |name: &str| {
        udp_blocked.contains(&name)
            || udp_blocked.contains(&facts.agent.as_str())
            || agents.iter().any(|probe| probe.name == name && probe.is_unreachable())
    };
    let other_key = network::members_with_other_key(facts);
    let mut pool = facts.pool.clone();
    pool.failed.retain(|member| !other_key.contains(&member.name));
    network::merge_key_findings(&mut findings, facts);
    findings.extend(pool::findings(&pool, &listed, &is_explained));
    failures::drop_consequences(&mut findings);
    if leader.is_some() {
        sync::add_stale_agents(&mut findings, &facts.pool.stale, &agents);
    }
    findings.sort_by_key(|finding| Reverse(finding.status.severity()));
    let status = Status::of(&findings);
    ClusterReport { status, agent: facts.agent.clone(), left: pool.left, findings, ..quorum }
}

/// Returns an agent's findings about itself. Their commands change the agent that the CLI talks to,
/// so only those of the `asked` agent are offered.
fn own_findings(probe: &Probe, asked: &str) -> Vec<Finding> {
    let name = &probe.name;
    let mut findings = probe.report().map(|report| report.findings.clone()).unwrap_or_default();
    for finding in findings.iter_mut().filter(|finding| !finding.remedy.commands().is_empty()) {
        if name == asked {
            finding.remedy.host.clone_from(name);
        } else {
            withhold_commands(finding, name);
        }
    }
    findings
}

/// Replaces the commands of the agent `name` with the way to get them.
fn withhold_commands(finding: &mut Finding, name: &str) {
    finding.remedy.clear_commands();
    let mut referral = format!("For a command to paste, run `consul doctor` on {name}.");
    if finding.code == crate::report::Code::AgentTokenRejected {
        // By default, it sends the host's agent token.
        referral += " Give it an operator's token in CONSUL_HTTP_TOKEN.";
    }
    finding.remedy.text = Vec::from_iter(finding.advice().into_iter().chain([referral])).join(" ");
}

/// The reason why the agent cannot verify a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outage {
    /// A client agent got no result from any server.
    NoServers,
    /// The servers have no tokens yet, because they have never had a leader.
    NeverFormed,
    /// The agent is a server whose state differs, which may include its tokens.
    Quarantined,
}

/// Returns the report for a caller whose token cannot be verified. It reveals only what
/// `/v1/status/leader`, or the error of any read, tells every client.
pub fn unverified(agent: &str, outage: Outage) -> ClusterReport {
    let unchecked = "Nothing else was checked, because no server can verify the ACL token.";
    let finding = match outage {
        Outage::NoServers => quorum::no_servers(agent)
            .fix(
                "Start the servers if they are down. Otherwise run `consul doctor` on one: if \
                 it has a leader, open ports 8300 and 8301, and check retry_join, encrypt and \
                 tls here.",
            )
            .evidence(unchecked),
        Outage::NeverFormed => quorum::never_formed()
            .fix(format!(
                "If this server has lost its data, run `consul doctor` on one that has not. {}",
                quorum::FORM_CLUSTER
            ))
            .evidence(unchecked),
        Outage::Quarantined => comparison::quarantined(agent)
            .evidence("It verifies no ACL token meanwhile.")
            .fix("Run `consul doctor` on another agent."),
    };
    let agent = agent.to_owned();
    let findings = vec![finding];
    ClusterReport { status: Status::Broken, agent, findings, ..ClusterReport::default() }
}

/// Shortens text from a log or from another agent, and replaces its control characters.
pub fn one_line(text: &str) -> String {
    text.chars().take(MAX_LINE_CHARS).map(|it| if it.is_control() { ' ' } else { it }).collect()
}
