//! The caller of a diagnosis, and the part of it that the caller may see.
//!
//! A token with `operator:read` sees what its other permissions allow. A token of a joined host has
//! almost none of them, so the agents read on its behalf, and reduce the result to what the host's
//! administrator needs: faults and their remedies, but no log lines and no weak settings.
//! A host chooses the addresses of its instances, so the servers dial none of them on its behalf.

use std::collections::BTreeSet;

use model::{Caller, Str, acl::Resource, mesh::traffic::FlowEnd};
use server::{Identity, RpcError};
use state::{
    Reader,
    query::{PartitionList, host_tokens},
};
use troubleshoot::{
    cluster::agents::{AgentReport, Outcome},
    report::{Code, Finding, Status},
};

use super::require_read;
use crate::Agent;

/// The first parts of the codes whose warnings a host's token may read. The other warnings name
/// weak settings, tokens, or the services of any partition.
const HOST_TOPICS: [&str; 13] = [
    "agent",
    "agent-ca",
    "backup",
    "ca",
    "certificate",
    "disk",
    "dns",
    "failure",
    "gossip",
    "join",
    "limits",
    "proxy",
    "upstream",
];
/// The first parts of the codes whose findings can name the services of any partition.
const SERVICE_TOPICS: [&str; 4] = ["dns", "failure", "proxy", "upstream"];
/// Replaces the error of a connection to a member. A host can announce a member at any address, and
/// the error would show whether that port is open.
const HIDDEN_ERROR: &str = "a host's token may not read the error";

#[derive(Clone, Debug)]
pub(super) struct Viewer {
    /// The caller as it arrived, which every server authorizes again.
    pub(super) presented: Caller,
    /// The caller with whose permissions the facts are read.
    pub(super) reader: Caller,
    /// Set for the token of a joined host.
    pub(super) host: Option<HostScope>,
}

/// The part of the mesh that a host's token may see.
#[derive(Clone, Debug)]
pub(super) struct HostScope {
    pub(super) partition: Str,
    namespaces: BTreeSet<Str>,
    /// `true` if other partitions exist. A host chooses its own upstreams and routes, so the cause
    /// of a failing call could then describe any service of theirs.
    has_neighbors: bool,
}

impl Viewer {
    /// Fails unless `caller` has `operator:read`, or is a token of a joined host.
    pub(super) fn authorize(agent: &Agent, caller: &Caller) -> Result<Self, RpcError> {
        let presented = caller.clone();
        let Err(denial) = require_read(agent, caller, Resource::Operator) else {
            return Ok(Self { presented, reader: caller.clone(), host: None });
        };
        let identity = agent.cluster().identify(caller)?;
        let host = HostScope::of(agent, &identity).ok_or(denial)?;
        Ok(Self { presented, reader: Caller::Agent, host: Some(host) })
    }

    pub(super) fn sees_partition(&self, partition: &str) -> bool {
        self.host.as_ref().is_none_or(|host| *host.partition == *partition)
    }

    /// Returns `true` if the viewer may learn only the status of proxies and calls.
    pub(super) fn sees_only_status(&self) -> bool {
        self.host.as_ref().is_some_and(|host| host.has_neighbors)
    }

    /// Returns `true` unless a host's token is limited to other namespaces than the local `end`'s.
    pub(super) fn sees_service(&self, end: &FlowEnd) -> bool {
        let namespace = &end.service.namespace;
        self.sees_partition(&end.partition)
            && self
                .host
                .as_ref()
                .is_none_or(|it| end.peer.is_local() && it.namespaces.contains(namespace))
    }

    /// Reduces the report of the agent `name`, if the viewer is a host.
    pub(super) fn reduce(&self, name: &str, report: &mut AgentReport) {
        if self.host.is_some() {
            report.acl_settings = None;
            report.denies_calls_by_default = None;
            for error in report.unreachable_servers.values_mut() {
                HIDDEN_ERROR.clone_into(error);
            }
            // The error of a repair is a line of the log.
            let own = report.comparison.iter_mut().filter_map(|state| state.divergence.as_mut());
            for divergence in own.chain(report.quarantined_servers.values_mut()) {
                divergence.error = None;
            }
            let findings = std::mem::take(&mut report.findings);
            report.findings = for_host(name, findings, self.sees_only_status());
        }
    }

    /// Hides the reason why a server is unreachable, if the viewer is a host.
    pub(super) fn hide_error(&self, outcome: &mut Outcome) {
        if self.host.is_some()
            && let Outcome::Unreachable(error) = outcome
        {
            HIDDEN_ERROR.clone_into(error);
        }
    }

    /// Gives a host the same outcome for every client agent without a report, because any program
    /// on a gossip port can cause the others.
    pub(super) fn hide_client_error(&self, outcome: &mut Outcome) {
        if self.host.is_some() && !matches!(outcome, Outcome::Responded { .. }) {
            *outcome = Outcome::Unreachable(HIDDEN_ERROR.to_owned());
        }
    }
}

impl HostScope {
    fn of(agent: &Agent, identity: &Identity) -> Option<Self> {
        let token = identity.token().filter(|token| token.host.is_some())?;
        let tenancy = token.tenancy();
        let mut namespaces = BTreeSet::from([tenancy.namespace]);
        // An agent token can read the tokens of its host's services, and so their namespaces.
        if let Some((server, node)) = agent.server().zip(token.grants.node_identities.first()) {
            let store = server.store();
            let own = host_tokens(&Reader::new(&store), &tenancy.partition, &node.node_name);
            let own = own.into_iter().flat_map(|tokens| tokens.0);
            namespaces.extend(own.map(|it| it.token.purpose.tenancy(&tenancy.partition).namespace));
        }
        let has_neighbors = match agent.server() {
            Some(server) => server.store().query(&PartitionList).len() > 1,
            None => *agent.local().node().partition != *tenancy.partition,
        };
        Some(Self { partition: tenancy.partition, namespaces, has_neighbors })
    }
}

fn for_host(name: &str, findings: Vec<Finding>, hides_services: bool) -> Vec<Finding> {
    let mut shown = Vec::new();
    let mut withheld = None;
    for finding in findings {
        let topic = finding.code.as_str().split('.').next().unwrap_or_default();
        let is_hidden = hides_services && SERVICE_TOPICS.contains(&topic);
        // The details of a lasting failure quote the log, whatever its status.
        if !is_hidden && finding.is_broken() && topic != "failure" {
            shown.push(finding);
        } else if !is_hidden && HOST_TOPICS.contains(&topic) {
            let bare = Finding { details: Vec::new(), commands: Vec::new(), ..finding };
            shown.push(bare.with_remedy());
        } else {
            withheld = Some(finding.status.worse(withheld.unwrap_or(Status::Ok)));
        }
    }
    shown.extend(withheld.map(|status| hidden(status, &format!("{name} has findings"))));
    shown
}

/// Returns the finding that stands for those which a host's token may not read.
pub(super) fn hidden(status: Status, subject: &str) -> Finding {
    let summary = format!("{subject} that a host's token may not read");
    Finding::new(Code::DoctorHidden, summary).with_status(status).with_remedy()
}

#[test]
fn host_cannot_tell_a_closed_port_of_a_member_from_an_open_one() {
    let scope = HostScope {
        partition: "default".into(),
        namespaces: BTreeSet::new(),
        has_neighbors: false,
    };
    for (host, expected) in [(Some(scope), HIDDEN_ERROR), (None, "refused")] {
        let viewer = Viewer { presented: Caller::Agent, reader: Caller::Agent, host };
        let mut outcome = Outcome::Unreachable("refused".to_owned());
        viewer.hide_error(&mut outcome);
        assert!(matches!(outcome, Outcome::Unreachable(error) if error == expected));
        let mut outcome = Outcome::Unsupported;
        viewer.hide_client_error(&mut outcome);
        assert_eq!(matches!(outcome, Outcome::Unreachable(_)), viewer.host.is_some());
        let unreachable_servers = [("s2".to_owned(), "refused".to_owned())].into();
        let mut report = AgentReport { unreachable_servers, ..AgentReport::default() };
        report.quarantined_servers.entry("s2".to_owned()).or_default().error = Some("log".into());
        viewer.reduce("s1", &mut report);
        assert_eq!(report.quarantined_servers["s2"].error.is_none(), viewer.host.is_some());
        assert_eq!(report.unreachable_servers["s2"], expected);
    }
}

#[test]
fn host_sees_faults_but_neither_logs_nor_weak_settings() {
    let finding = |code: Code| Finding::new(code, "summary").detail("private");
    let all = [Code::CaCannotSign, Code::FailureReload, Code::SettingsXdsExposed];
    let shown = for_host("s1", all.map(finding).to_vec(), false);
    let codes: Vec<_> = shown.iter().map(|it| (it.code.as_str(), it.status)).collect();
    let expected = [
        ("ca.cannot-sign", Status::Broken),
        ("failure.reload", Status::Warning),
        ("doctor.hidden", Status::Warning),
    ];
    assert_eq!(codes, expected);
    let has_details: Vec<_> = shown.iter().map(|it| it.details == ["private"]).collect();
    assert_eq!(has_details, [true, false, false]);
}

#[test]
fn host_of_one_among_several_partitions_learns_only_the_status_of_services() {
    let all = [Code::ProxyFrozen, Code::FailureReload].map(|code| Finding::new(code, "private"));
    let shown = for_host("s1", all.to_vec(), true);
    assert_eq!(shown, [hidden(Status::Broken, "s1 has findings")]);
}
