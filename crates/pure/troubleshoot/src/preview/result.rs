//! The result of a preview, as `POST /v1/preview` returns it.

use model::{Str, config_entry::difference::Difference, mesh::traffic::FlowEnd};
use serde::{Deserialize, Serialize};

use crate::report::Code;

/// The effects that a list of writes would have, as far as the caller may read them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Preview {
    pub verdict: Verdict,
    /// One change for each write, in the same order.
    pub changes: Vec<ObjectChange>,
    /// The busiest first.
    pub ended_calls: Vec<EndedCall>,
    pub new_access: Vec<Access>,
    /// `true` if ACLs hide some of the new access.
    pub has_hidden_access: bool,
    pub removed_access: Vec<Access>,
    pub unknowns: Vec<Unknown>,
    /// Number of rows that the lists above omit, because each has a maximum length.
    pub omitted: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    EndsNoCalls,
    EndsCalls,
    /// No known call would end, but the writes remove or alter access whose use cannot be seen.
    Unknown,
}

impl Verdict {
    /// Returns the exit code of a command with `-dry-run`. An error exits with 1.
    pub const fn exit_code(self) -> u8 {
        match self {
            Self::EndsNoCalls => 0,
            Self::EndsCalls => 2,
            Self::Unknown => 3,
        }
    }
}

/// The effect of one write on the object that it addresses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ObjectChange {
    /// The kind of a config entry, [`Self::PEERING`] or [`Self::TERMS`].
    pub kind: Str,
    pub name: Str,
    pub partition: Str,
    /// Empty for a peering or its terms.
    pub namespace: Str,
    pub effect: Effect,
    /// Empty if ACLs hide the object.
    pub differences: Vec<Difference>,
    /// `true` for a config entry whose replaced version the servers would save for a rollback.
    pub has_history: bool,
}

impl ObjectChange {
    pub const PEERING: &str = "peering";
    pub const TERMS: &str = "peering-terms";
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Effect {
    Created,
    Updated,
    Deleted,
    Unchanged,
}

/// A pair of services whose calls can succeed now, and would fail.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct EndedCall {
    /// The ends, in the form that `consul troubleshoot call` accepts.
    pub source: String,
    pub destination: String,
    /// The port that the calls name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<Str>,
    /// The latest rate that is not zero. `None` for a declared upstream without a reported call in
    /// the last hour.
    pub calls_per_second: Option<f64>,
    /// `false` if the calls are connections.
    #[serde(rename = "HTTP")]
    pub is_http: bool,
    /// Time since the last successful call.
    pub last_call_seconds: Option<u64>,
    pub code: Code,
    /// A few words for a table, such as "no longer exported".
    pub reason: String,
}

/// An export, an import, or a permission to call.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Access {
    pub kind: AccessKind,
    /// The other side of an export or import, such as `peer:acme`, or the source of an intention.
    pub source: String,
    pub destination: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AccessKind {
    Export,
    Import,
    Intention,
}

impl std::fmt::Display for Access {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { kind, source, destination } = self;
        match kind {
            AccessKind::Export => write!(f, "{destination} exported to {source}"),
            AccessKind::Import => write!(f, "{destination} imported from {source}"),
            AccessKind::Intention => write!(f, "{source} may call {destination}"),
        }
    }
}

/// An effect that the preview cannot evaluate. Any of these makes the verdict at least
/// [`Verdict::Unknown`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Unknown {
    pub kind: UnknownKind,
    /// The service whose calls may end, if it is one that the caller may read.
    pub destination: Option<String>,
    /// One sentence without a final period.
    pub summary: String,
}

impl Unknown {
    pub(super) fn about(kind: UnknownKind, destination: &FlowEnd, summary: String) -> Self {
        Self { kind, destination: Some(destination.to_string()), summary }
    }

    pub(super) fn general(kind: UnknownKind, summary: &str) -> Self {
        Self { kind, destination: None, summary: summary.to_owned() }
    }

    pub(super) fn hidden() -> Self {
        let summary = "ACLs hide some of the affected services; use a token that reads all services and nodes";
        Self::general(UnknownKind::Hidden, summary)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum UnknownKind {
    /// The result depends on each request, as with HTTP permissions, JWT rules, routes and limits.
    Requests,
    /// A setting changes how proxies connect or what they speak, or ends calls at a later time.
    Settings,
    /// A service is used without a sidecar, as through DNS.
    NoSidecar,
    /// A proxy reports none, or only some, of its calls.
    NotReporting,
    /// ACLs hide some of the affected pairs.
    Hidden,
    /// The server has less than an hour of history.
    ShortHistory,
}
