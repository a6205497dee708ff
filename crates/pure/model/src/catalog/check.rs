//! Health checks of nodes and service instances.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::{
    Tags,
    encoding_hints::{EncodingHints, hide_hints_from_json},
};
use crate::{NodeName, PeerName, ServiceName, Str, shape, string_enum::string_enum};

/// ID of the check that reports whether a node's agent is alive.
pub const SERF_HEALTH: &str = "serfHealth";
/// ID of the node maintenance check.
pub const NODE_MAINTENANCE: &str = "_node_maintenance";
/// ID prefix of service maintenance checks. It is followed by a colon and the service ID.
pub const SERVICE_MAINTENANCE_PREFIX: &str = "_service_maintenance";

/// Status of a check, ordered from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum CheckStatus {
    Passing,
    /// Degraded. Still included in DNS answers unless `only_passing` is set.
    Warning,
    /// Unhealthy. Never included in DNS answers.
    Critical,
    /// Reported by a peer for an instance in maintenance. Treated as critical.
    Maintenance,
}

impl CheckStatus {
    /// Returns the string used in JSON.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Passing => "passing",
            Self::Warning => "warning",
            Self::Critical => "critical",
            Self::Maintenance => "maintenance",
        }
    }

    /// Parses a status string, returning `None` if it is unknown.
    pub fn parse(status_str: &str) -> Option<Self> {
        [Self::Passing, Self::Warning, Self::Critical, Self::Maintenance]
            .into_iter()
            .find(|status| status.as_str() == status_str)
    }

    /// Like [`Self::parse`], but accepts only the three statuses that clients may set.
    pub fn parse_settable(status_str: &str) -> Option<Self> {
        Self::parse(status_str).filter(|status| *status != Self::Maintenance)
    }
}

impl fmt::Display for CheckStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

string_enum! {
    /// The status field of a check, in which a peer or a catalog registration may put any text.
    /// Convert it to a [`CheckStatus`] to compare by severity.
    pub enum StoredStatus {
        Unset = "",
        Passing = "passing",
        Warning = "warning",
        Critical = "critical",
        Maintenance = "maintenance",
    }
}

impl StoredStatus {
    /// Returns `None` if the status is unset or unrecognized.
    pub const fn known(&self) -> Option<CheckStatus> {
        match self {
            Self::Passing => Some(CheckStatus::Passing),
            Self::Warning => Some(CheckStatus::Warning),
            Self::Critical => Some(CheckStatus::Critical),
            Self::Maintenance => Some(CheckStatus::Maintenance),
            Self::Unset | Self::Other(_) => None,
        }
    }

    /// Returns the status, treating an unset or unrecognized one as critical.
    #[inline]
    pub fn or_critical(&self) -> CheckStatus {
        self.known().unwrap_or(CheckStatus::Critical)
    }
}

impl From<CheckStatus> for StoredStatus {
    fn from(status: CheckStatus) -> Self {
        status.as_str().into()
    }
}

impl PartialEq<CheckStatus> for StoredStatus {
    #[inline]
    fn eq(&self, other: &CheckStatus) -> bool {
        self.known() == Some(*other)
    }
}

/// A health check row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", remote = "Self")]
pub struct HealthCheck {
    pub node: NodeName,
    /// Check ID, unique per node.
    #[serde(rename = "CheckID")]
    pub check_id: Str,
    #[serde(default)]
    pub name: Str,
    /// Status of the check: `passing`, `warning` or `critical`. Checks imported from a peer may
    /// also have the status `maintenance`.
    #[serde(default)]
    pub status: StoredStatus,
    #[serde(default)]
    pub notes: Str,
    /// Output of the last run.
    #[serde(default)]
    pub output: Str,
    /// ID of the service instance that the check belongs to. Empty for a node check.
    #[serde(rename = "ServiceID", default)]
    pub service_id: Str,
    #[serde(default)]
    pub service_name: ServiceName,
    #[serde(default, deserialize_with = "shape::null_is_default")]
    pub service_tags: Tags,
    /// Check type, such as `http`, `ttl` or `tcp`.
    #[serde(rename = "Type", default)]
    pub kind: Str,
    /// Time between runs, as a Go duration. Empty for checks that are not periodic.
    #[serde(default)]
    pub interval: Str,
    /// Timeout for one execution of the check, as a Go duration.
    #[serde(default)]
    pub timeout: Str,
    /// Port on which a proxy exposes the check's endpoint.
    #[serde(default)]
    pub exposed_port: u16,
    /// The peer that the check was imported from.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub peer_name: PeerName,
    /// Check definition for an external monitor. `{}` for checks run by agents.
    #[serde(default, deserialize_with = "shape::null_is_default")]
    pub definition: Map<String, Value>,
    /// Partition of the check. Omitted from JSON if it is `default`.
    #[serde(default = "shape::default_name", skip_serializing_if = "shape::is_default_name")]
    pub partition: Str,
    /// Namespace of the check. Omitted from JSON if it is `default`.
    #[serde(default = "shape::default_name", skip_serializing_if = "shape::is_default_name")]
    pub namespace: Str,
    #[serde(default, skip_serializing_if = "EncodingHints::is_none")]
    pub encoding_hints: EncodingHints,
    /// Raft index at creation.
    #[serde(default)]
    pub create_index: u64,
    /// Raft index of the last modification.
    #[serde(default)]
    pub modify_index: u64,
}

hide_hints_from_json!(HealthCheck);

impl HealthCheck {
    /// Returns the check ID, falling back to the name.
    pub fn effective_id(&self) -> &Str {
        if self.check_id.is_empty() { &self.name } else { &self.check_id }
    }

    /// Creates a critical check on `node`, named after its ID.
    pub fn new(node: NodeName, check_id: Str) -> Self {
        Self {
            node,
            name: check_id.clone(),
            check_id,
            status: StoredStatus::Critical,
            notes: "".into(),
            output: "".into(),
            service_id: "".into(),
            service_name: "".into(),
            service_tags: Tags::default(),
            kind: "".into(),
            interval: "".into(),
            timeout: "".into(),
            exposed_port: 0,
            peer_name: PeerName::local(),
            definition: Map::new(),
            partition: shape::default_name(),
            namespace: shape::default_name(),
            encoding_hints: EncodingHints::NONE,
            create_index: 0,
            modify_index: 0,
        }
    }
}
