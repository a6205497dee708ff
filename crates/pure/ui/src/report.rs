//! Diagnostic reports, which come from running checks and not from the store.
//!
//! Checks may take seconds, so a page is first served with an empty panel for each report. The
//! script then requests the filled panel with `?report=KIND&panel`. Without `panel`, the response
//! is the whole page, for browsers without JavaScript.

use std::time::Duration;

use model::{
    Str, Timestamp,
    join::{HostInfo, JoinTokenInfo},
    peering::Diagnosis,
};
use troubleshoot::{cluster::ClusterReport, report::Finding};

use crate::{page::PageKind, url};

/// The subject of a report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReportKind {
    /// The autopilot health of the servers.
    Servers,
    /// The findings of `consul doctor`.
    Doctor,
    /// The findings of `consul peering doctor`, for the page's peer or else for all peers.
    Peerings,
    /// The hops of `consul troubleshoot call`.
    Call,
    /// The hosts that left or were removed, and the join tokens.
    Hosts,
}

/// The result of one run of checks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    pub kind: ReportKind,
    pub checked_at: Timestamp,
    pub content: ReportContent,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReportContent {
    Servers {
        servers: Vec<ServerRow>,
        /// Number of voters that can fail without a loss of quorum.
        failure_tolerance: usize,
    },
    Cluster(Box<ClusterReport>),
    /// The hops of a call.
    Findings(Vec<Finding>),
    Hosts(Hosts),
    Diagnoses(Vec<Diagnosis>),
    /// The checks could not run, for this reason.
    Failed(String),
    /// The reader may not run the checks, for this reason.
    Denied(String),
}

/// The changes of a partition's membership. An error is the reason why a list is not available.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hosts {
    /// The agents that gossip knows to have left.
    pub left: Vec<Str>,
    pub records: Result<Vec<HostInfo>, String>,
    pub tokens: Result<Vec<JoinTokenInfo>, String>,
}

/// A server's Raft role and health, as the leader sees them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerRow {
    /// The node's UUID. Names are not unique while a server is being replaced.
    pub id: Str,
    pub name: Str,
    pub address: String,
    /// Proconsul's release; empty if the server does not report it.
    pub release: Str,
    /// The version of Consul with which the server is compatible.
    pub version: Str,
    pub is_leader: bool,
    pub is_voter: bool,
    /// Time since the last contact with the leader.
    pub last_contact: Duration,
    /// Index of the last entry in the server's Raft log; 0 if unknown.
    pub last_index: u64,
    /// The reason why the server is unhealthy; `None` if it is healthy.
    pub problem: Option<String>,
}

impl ReportKind {
    /// Returns the report that the query string asks for, if the page has a panel for it.
    pub fn requested(topic: &PageKind, query: &str) -> Option<Self> {
        let (_, name) = url::query_pairs(query).find(|(name, _)| name == "report")?;
        let offered: &[Self] = match topic {
            PageKind::Overview => &[Self::Servers, Self::Doctor, Self::Peerings, Self::Hosts],
            PageKind::Services => &[Self::Doctor],
            PageKind::Nodes => &[Self::Servers],
            PageKind::Peers | PageKind::Peer { .. } | PageKind::Group { .. } => &[Self::Peerings],
            PageKind::Call(draft) if draft.is_complete() => &[Self::Call],
            _ => &[],
        };
        offered.iter().copied().find(|kind| kind.as_str() == name)
    }

    /// Returns the value of the query parameter `report`.
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Servers => "servers",
            Self::Doctor => "doctor",
            Self::Peerings => "peerings",
            Self::Call => "call",
            Self::Hosts => "hosts",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::page::Page;

    #[test]
    fn only_reports_of_the_page_can_be_requested() {
        let requested = |path: &str, query: &str| {
            ReportKind::requested(&Page::parse(path, query).unwrap().topic, query)
        };
        assert_eq!(requested("dc1/overview", "report=doctor"), Some(ReportKind::Doctor));
        assert_eq!(requested("dc1/overview", ""), None);
        assert_eq!(requested("dc1/peers", "report=doctor"), None);
        assert_eq!(requested("dc1/call", "source=a&report=call"), None);
        let complete = "source=a&destination=b&report=call";
        assert_eq!(requested("dc1/call", complete), Some(ReportKind::Call));
    }
}
