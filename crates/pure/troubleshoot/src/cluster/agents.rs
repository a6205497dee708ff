//! An agent's description of itself, and the result of asking for it.
//!
//! Agents of different releases exchange the description, so every field has a default.

use serde::{Deserialize, Serialize};

use crate::report::Finding;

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
    /// `None` on a client agent.
    pub raft: Option<RaftView>,
    /// The problems that the agent found in itself, as far as the caller may see them.
    pub findings: Vec<Finding>,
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
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Probe {
    pub node_id: String,
    pub name: String,
    /// The RPC address of a server; `None` for a client agent.
    pub address: Option<String>,
    pub outcome: Outcome,
}

#[derive(Clone, Debug, PartialEq, Eq)]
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
