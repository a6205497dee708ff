//! An agent's description of itself, and the result of asking for it.
//!
//! Agents of different releases exchange the description, so every field has a default.

use std::collections::BTreeMap;

use model::comparison::{ComparisonState, Divergence};
use serde::{Deserialize, Serialize};

use super::{one_line, withhold_commands};
use crate::report::{Code, Finding};

/// Limits to which a client agent's report is truncated, because that agent is not trusted.
const MAX_FINDINGS: usize = 24;
const MAX_DETAILS: usize = 12;
const MAX_TEXT_BYTES: usize = 12 << 10;
const MAX_UDP_FAILURES: usize = 16;

/// An agent's description of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AgentReport {
    pub node_id: String,
    /// Proconsul's version and commit.
    pub release: String,
    /// The system clock, in milliseconds since the Unix epoch.
    pub clock_ms: i64,
    /// The ACL settings that all agents must share; `None` if the caller lacks `agent:read`.
    pub acl_settings: Option<String>,
    /// `true` if the agent's own settings deny the calls that match no intention.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub denies_calls_by_default: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup_age_seconds: Option<u64>,
    /// `None` on a client agent.
    pub raft: Option<RaftView>,
    /// The problems that the agent found in itself, as far as the caller may see them.
    pub findings: Vec<Finding>,
    /// The errors of this server's new connections to the other servers, by node ID.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub unreachable_servers: BTreeMap<String, String>,
    /// The target of each recent gossip probe that was acknowledged only over TCP.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub udp_failures: Vec<String>,
    /// The IP addresses whose recent gossip could not be decrypted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub undecryptable: Vec<String>,
    /// `None` on a client agent, and before release 0.5.0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub comparison: Option<ComparisonState>,
    /// On the leader, the records of the quarantined servers by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub quarantined_servers: BTreeMap<String, Divergence>,
}

impl AgentReport {
    /// Truncates and sanitizes the report of the client agent `name`, which is not trusted.
    ///
    /// The result has no commands for the operator to paste and no facts that only servers report,
    /// and each of its findings names the agent. No remedy is assigned to another host or a peer.
    #[must_use]
    pub fn bounded(mut self, name: &str) -> Self {
        self.findings.sort_by_key(|finding| std::cmp::Reverse(finding.status.severity()));
        let mut findings = Vec::new();
        let mut bytes = 0;
        let mut bound = |text: &String| {
            let line = one_line(text);
            bytes += line.len();
            (bytes <= MAX_TEXT_BYTES).then_some(line)
        };
        for found in self.findings.iter().take(MAX_FINDINGS) {
            let summary = one_line(&found.summary);
            let summary =
                if summary.contains(name) { summary } else { format!("{name}: {summary}") };
            let code = Code::decode(&one_line(found.code.as_str()));
            let mut finding = Finding { code, status: found.status, summary, ..Finding::default() };
            finding.remedy.text = bound(&found.remedy.text).unwrap_or_default();
            finding.effect = bound(&found.effect).unwrap_or_default();
            finding.since = found.since;
            finding.partition = found.partition.as_deref().map(|it| one_line(it).into());
            finding.evidence.extend(found.evidence.iter().take(MAX_DETAILS).filter_map(&mut bound));
            if found.remedy.host == name {
                finding = finding.on_host(name);
            }
            if !found.remedy.commands().is_empty() {
                withhold_commands(&mut finding, name);
            }
            findings.push(finding);
        }
        let udp_failures = self.udp_failures.iter().take(MAX_UDP_FAILURES);
        Self {
            release: one_line(&self.release),
            clock_ms: self.clock_ms,
            acl_settings: self.acl_settings.as_deref().map(one_line),
            findings,
            udp_failures: udp_failures.map(|name| one_line(name)).collect(),
            ..Self::default()
        }
    }
}

/// A server's own view of Raft.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RaftView {
    /// `true` if the server holds the leader's lease.
    pub is_leader: bool,
    pub term: u64,
    pub applied_index: u64,
    pub can_write: bool,
    pub max_apply_version: u32,
    /// `true` if `raft_max_apply_version` has lowered that version. Release 0.6.0 omits it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_version_held: bool,
    /// The latest Raft configuration that the server has.
    pub servers: Vec<RaftServer>,
}

/// A server in a Raft configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RaftServer {
    pub node_id: String,
    pub name: String,
    pub address: String,
    pub is_voter: bool,
    /// `true` if the reporting server follows this one, or is this one and leads.
    pub is_leader: bool,
    /// Reported only by the leader, and only for an unhealthy server.
    pub problem: Option<RaftProblem>,
}

/// Autopilot's reason to consider a server unhealthy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RaftProblem {
    pub reason: String,
    /// Time for which the server has been unhealthy or out of date, in seconds.
    pub seconds: u64,
    /// Number of committed entries that the server lacks.
    pub missing_entries: u64,
    /// The condition under which autopilot removes the server.
    pub removal: Option<String>,
}

/// The attempt to get the report of one agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probe {
    pub node_id: String,
    pub name: String,
    /// The RPC address of a server; `None` for a client agent.
    pub address: Option<String>,
    pub outcome: Outcome,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(clippy::large_enum_variant, reason = "nearly every agent responds")]
pub enum Outcome {
    /// The times are those of the asking agent's system clock, in milliseconds.
    Responded { report: AgentReport, sent_ms: i64, received_ms: i64 },
    /// No response, for this reason.
    Unreachable(String),
    /// The server runs a release that makes no report.
    Unsupported,
    /// The server responded with this error, for example because it does not know the token.
    Rejected(String),
}

impl Probe {
    pub(super) const fn report(&self) -> Option<&AgentReport> {
        match &self.outcome {
            Outcome::Responded { report, .. } => Some(report),
            _ => None,
        }
    }

    pub(super) fn raft(&self) -> Option<&RaftView> {
        self.report()?.raft.as_ref()
    }

    pub(super) const fn is_unreachable(&self) -> bool {
        matches!(self.outcome, Outcome::Unreachable(_))
    }
}
