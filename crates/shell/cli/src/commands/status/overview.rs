//! The result of `consul status`, and its text of at most 40 lines.

use serde::Serialize;
use troubleshoot::cluster::{ClusterReport, gaps, list_names};
use troubleshoot::report::{EXIT_COULD_NOT_RUN, Finding, Status};

use super::lists::List;
use crate::commands::doctor::{OVERVIEWS, fit};

const MAX_FINDING_LINES: usize = 12;
const MAX_ERROR_LINES: usize = 4;

/// The agent that was asked. A field that could not be read is empty or `None`.
#[derive(Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct HostSummary {
    pub(super) node: String,
    pub(super) datacenter: String,
    pub(super) server: Option<bool>,
    pub(super) services: Option<Vec<String>>,
}

#[derive(Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Overview {
    pub(super) status: Status,
    /// The reason why the cluster could not be diagnosed.
    pub(super) error: Option<String>,
    pub(super) host: HostSummary,
    pub(super) cluster: ClusterReport,
    pub(super) services: List,
    pub(super) peers: List,
}

impl Overview {
    /// Returns the status of the diagnosis, unless a list shows something worse. The peers are
    /// read later, and also predict the failure of calls that nobody has made yet.
    pub(super) fn evaluate(&self) -> Status {
        if self.peers.has_broken_row() {
            Status::Broken
        } else if self.services.needs_attention() || self.peers.needs_attention() {
            self.cluster.status.worse(Status::Warning)
        } else {
            self.cluster.status
        }
    }

    pub(super) const fn exit_code(&self) -> u8 {
        if self.error.is_some() { EXIT_COULD_NOT_RUN } else { self.status.exit_code() }
    }

    /// Returns the text, which the caller must escape.
    pub(super) fn lines(&self) -> Vec<String> {
        let is_broken = self.cluster.status == Status::Broken;
        let is_hidden =
            |it: &Finding| gaps::is_gap(it) || (is_broken && OVERVIEWS.contains(&it.code));
        let found: Vec<_> =
            self.cluster.findings.iter().filter(|it| !is_hidden(it)).cloned().collect();
        let mut problems = fit(&found, MAX_FINDING_LINES);
        let error = self.error.iter().flat_map(|it| it.lines()).take(MAX_ERROR_LINES);
        problems.extend(error.map(str::to_owned).chain(gaps::line(&self.cluster.findings)));
        let mut verdict = vec![self.verdict(found.len())];
        verdict.extend(self.next_step().map(str::to_owned));
        let mut blocks = vec![
            vec![self.host_line(), self.cluster_line()],
            self.services.lines("Services"),
            self.peers.lines("Peers"),
            problems,
            verdict,
        ];
        blocks.retain(|block| !block.is_empty());
        blocks.join(&String::new())
    }

    fn host_line(&self) -> String {
        let HostSummary { node, server, services, .. } = &self.host;
        let mut parts = vec![if node.is_empty() { "unknown".to_owned() } else { node.clone() }];
        parts.extend(server.map(|it| if it { "server" } else { "client agent" }.to_owned()));
        let services = services.as_deref().filter(|names| !names.is_empty());
        parts.extend(services.map(|names| format!("with {}", list_names(names))));
        format!("Host      {}", parts.join(", "))
    }

    fn cluster_line(&self) -> String {
        let ClusterReport { leader, servers, failure_tolerance, left, .. } = &self.cluster;
        let healthy = servers.iter().filter(|server| server.status == Status::Ok).count();
        let parts = [
            Some(self.host.datacenter.clone()).filter(|name| !name.is_empty()),
            Some(
                leader
                    .as_ref()
                    .map_or_else(|| "no known leader".into(), |it| format!("leader {it}")),
            ),
            (!servers.is_empty()).then(|| format!("{healthy}/{} servers OK", servers.len())),
            failure_tolerance.map(|count| format!("failure tolerance {count}")),
            (!left.is_empty()).then(|| format!("agents that have left: {}", left.len())),
        ];
        format!("Cluster   {}", parts.into_iter().flatten().collect::<Vec<_>>().join(", "))
    }

    fn verdict(&self, findings: usize) -> String {
        let outcome = match (self.status, findings) {
            _ if self.error.is_some() => "the cluster was not checked".to_owned(),
            (Status::Ok, 0) if self.services.is_incomplete() || self.peers.is_incomplete() => {
                "no problems found, but ACLs may hide services or peers".to_owned()
            }
            (Status::Ok, 0) => "no problems found".to_owned(),
            (Status::Broken, _) if self.cluster.status != Status::Broken => {
                "see the peers above".to_owned()
            }
            (Status::Warning, 0) if self.cluster.status == Status::Ok => {
                "no findings, but see the services and peers above".to_owned()
            }
            (_, 0) => "the diagnosis is incomplete".to_owned(),
            (_, 1) => "1 finding".to_owned(),
            (_, count) => format!("{count} findings"),
        };
        let scope = self.cluster.scope.as_ref();
        let scope = scope.map(|it| format!(" Checked only the servers and {it}."));
        format!("{}: {outcome}.{}", self.status, scope.unwrap_or_default())
    }

    fn next_step(&self) -> Option<&'static str> {
        if self.host.node.is_empty() && self.cluster.leader.is_none() {
            Some("If you have no cluster yet, see `consul help cluster` or `consul help tutorial`.")
        } else if self.cluster.leader.is_some() && self.peers.needs_attention() {
            Some("For the details of a peer, run `consul peering doctor -name NAME`.")
        } else if self.status != Status::Ok {
            None
        } else if self.services.is_known_empty() {
            Some("To add a service, see `consul help connect`.")
        } else {
            self.peers.is_known_empty().then_some("To add a peer, see `consul help peering`.")
        }
    }
}
