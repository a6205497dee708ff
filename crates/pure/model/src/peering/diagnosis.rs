//! The result of diagnosing a peering, as structured findings and as text.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Finding, PeeringState};
use crate::{Str, shape};

/// A health report for one peering.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Diagnosis {
    /// Local name of the peer.
    pub name: Str,
    /// The local partition. Omitted when `default`.
    #[serde(default = "shape::default_name", skip_serializing_if = "shape::is_default_name")]
    pub partition: Str,
    pub verdict: Verdict,
    /// One-line summary, shown after the verdict.
    pub summary: String,
    /// Observations and conclusions, one line each.
    pub details: Vec<String>,
    /// Suggested remediation steps.
    pub steps: Vec<Step>,
    /// Findings, in the order they should be fixed.
    pub findings: Vec<Finding>,
    /// State as seen by the leader. `None` if the peering does not exist.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<PeeringState>,
    /// Addresses this cluster dials, in order. Empty on the acceptor.
    pub addresses: Vec<Str>,
    /// Duration of the outage as observed by this server, in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub broken_for_ms: Option<u64>,
    /// Health of the services imported from the peer.
    pub imported: Vec<ServiceHealth>,
    /// Health of the services exported to the peer.
    pub exported: Vec<ServiceHealth>,
}

/// Overall health of a peering.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Verdict {
    /// No problems were found.
    Ok,
    /// The stream is up, but some data is not replicated or not usable.
    Impaired,
    /// No stream is established.
    Broken,
    /// The peer has not used its token yet.
    Waiting,
    /// Either side has deleted the peering.
    Ended,
    /// The peering does not exist.
    Missing,
}

impl Verdict {
    /// Returns `true` if no action is needed.
    pub const fn is_healthy(self) -> bool {
        matches!(self, Self::Ok)
    }
}

/// Formats the label that starts the report's first line.
impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ok => "OK",
            Self::Impaired => "CONNECTED, BUT",
            Self::Broken => "BROKEN",
            Self::Waiting => "WAITING",
            Self::Ended => "ENDED",
            Self::Missing => "MISSING",
        })
    }
}

/// A remediation step: a command to run or a line of configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Step {
    /// Goal of the step. Empty if this step continues the previous step.
    pub purpose: String,
    /// Cluster or host on which to run the command. Empty if the location is implied or irrelevant.
    #[serde(rename = "Place")]
    pub location: String,
    /// The command or configuration line.
    pub command: String,
    /// Optional explanation of the command.
    pub remark: String,
    /// The peer in which to run the command, or empty for this cluster.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub peer: String,
    /// The node on which to run it, or empty if any will do.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub host: String,
    /// `None` from release 0.5.0, which gives the peer and the host only as text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credential: Option<Credential>,
}

/// The host and the token that a command needs, on hosts from `cluster init` and `join`. Later
/// variants demand more.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Credential {
    /// On any host, with its saved token or without one.
    AnyHost,
    /// Only on the affected host, with a token that is saved there.
    Host,
    /// With an operator's token, which `cluster login` saves on a server.
    Operator,
    /// Only on the affected host, with an operator's token.
    OperatorOnHost,
    /// There is no command, or it is from another release.
    #[default]
    #[serde(other)]
    Unknown,
}

/// Instance counts of one service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ServiceHealth {
    /// Service name. It is prefixed with the namespace unless the namespace is `default`.
    pub name: Str,
    /// Number of instances that have no critical check. DNS lookups return only these instances.
    pub healthy: usize,
    /// Total number of instances.
    pub instances: usize,
    /// Local DNS name of an imported service. Empty for exports.
    #[serde(rename = "DNS", default, skip_serializing_if = "str::is_empty")]
    pub dns: Str,
}
