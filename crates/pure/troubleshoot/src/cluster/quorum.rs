//! Evaluates leadership, each server's part in Raft, and the failure tolerance.

use model::{
    agent_ca::READMISSION_STEPS,
    autopilot::{RESET_STEPS, failure_tolerance},
};

use super::{
    ClusterFacts, ClusterReport, ServerSummary,
    admission::connection_remedy,
    agents::{Outcome, Probe, RaftProblem, RaftServer, RaftView},
    comparison,
    error_cause::{RejectedCertificate, is_refused, is_untrusted, known_remedy},
    format_span, list_names, network,
};
use crate::clock::DateError;
use crate::report::{Code, Finding, Status};

/// Minimum duration of a reported lag. Autopilot's threshold of 200 ms is also crossed by a pause
/// on a healthy server.
const MIN_LAG_SECONDS: u64 = 2;

pub(super) const FORM_CLUSTER: &str = "Start as many servers as bootstrap_expect names, with the \
    same value on all, and a retry_join that names another server. If they are standbys beside \
    Consul's data, see `consul migrate status` instead.";

/// The reported Raft configuration against which all servers are compared.
#[derive(Clone, Copy)]
struct Reference<'a> {
    source: &'a Probe,
    view: &'a RaftView,
}

impl Reference<'_> {
    fn leader(&self) -> Option<&str> {
        let followed = || self.view.servers.iter().find(|server| server.is_leader);
        if self.view.is_leader {
            Some(self.source.name.as_str())
        } else {
            followed().map(|server| server.name.as_str())
        }
    }
}

/// Returns `true` if no server leads, but enough voters respond to elect one.
pub fn is_electing(probes: &[Probe]) -> bool {
    let may_lead = |probe: &Probe| match &probe.outcome {
        Outcome::Responded { .. } => leads(probe),
        Outcome::Unreachable(_) => false,
        Outcome::Unsupported | Outcome::Rejected(_) => true,
    };
    let can_vote = |server: &&RaftServer| {
        let probe = probes.iter().find(|probe| probe.node_id == server.node_id);
        probe.and_then(Probe::raft).is_some_and(|view| view.can_write)
    };
    let has_quorum = |view: &RaftView| {
        let voters = view.servers.iter().filter(|server| server.is_voter);
        voters.clone().filter(can_vote).count() > voters.count() / 2
    };
    !probes.iter().any(may_lead) && probes.iter().filter_map(Probe::raft).any(has_quorum)
}

/// Returns the servers that may have made no report because they have lost their data, and with it
/// the ACL tokens and the cluster secret. Returns none if there is a leader, which replaces them.
pub fn possibly_empty_servers(probes: &[Probe]) -> Vec<&Probe> {
    let may_be_empty = |probe: &&Probe| match &probe.outcome {
        Outcome::Rejected(_) => true,
        Outcome::Unreachable(cause) => is_untrusted(cause),
        Outcome::Responded { .. } | Outcome::Unsupported => false,
    };
    if probes.iter().any(leads) { Vec::new() } else { probes.iter().filter(may_be_empty).collect() }
}

fn leads(probe: &Probe) -> bool {
    probe.raft().is_some_and(|view| view.is_leader)
}

/// Returns `true` if the node of a voter runs with a new log, whose Raft ID has no vote.
fn has_lost_log(facts: &ClusterFacts, view: &RaftView, server: &RaftServer) -> bool {
    let probe = facts.probes.iter().find(|probe| probe.node_id == server.node_id);
    let is_empty = facts.empty_servers.contains(&server.node_id)
        || probe.and_then(Probe::raft).is_some_and(|own| own.servers.is_empty());
    let has_successor = view.servers.iter().any(|it| it.node_id == server.node_id && !it.is_voter);
    server.is_voter && (is_empty || has_successor)
}

pub(super) fn assess(facts: &ClusterFacts) -> ClusterReport {
    let probes = &facts.probes;
    let views = probes.iter().filter_map(|source| Some(Reference { source, view: source.raft()? }));
    // Of two clusters in one gossip pool, the larger one is taken for the intended one.
    let rank = |it: &Reference<'_>| {
        let view = it.view;
        let led_servers = if view.is_leader { view.servers.len() } else { 0 };
        (led_servers, it.leader().is_some(), view.term, view.applied_index)
    };
    let mut quorum = match views.max_by_key(rank) {
        Some(reference) if !reference.view.servers.is_empty() => {
            assess_configuration(facts, reference)
        }
        reference => assess_without_configuration(facts, reference.is_some()),
    };
    quorum.servers.sort_by(|a, b| a.name.cmp(&b.name));
    quorum
}

pub(super) fn never_formed() -> Finding {
    Finding::new(Code::QuorumNoLeader, "no leader: the servers have not formed a cluster")
        .fix(FORM_CLUSTER)
}

pub(super) fn no_servers(agent: &str) -> Finding {
    Finding::new(Code::QuorumNoServers, format!("{agent} reaches no working server")).fix(format!(
        "Start the servers if they are down. Otherwise open their ports 8300 and 8301, and \
             check retry_join, encrypt and tls on {agent}."
    ))
}

fn assess_without_configuration(facts: &ClusterFacts, has_response: bool) -> ClusterReport {
    let ClusterFacts { agent, probes, .. } = facts;
    let servers: Vec<&Probe> = probes.iter().filter(|probe| probe.address.is_some()).collect();
    let finding = if servers.iter().all(|probe| probe.is_unreachable()) {
        no_servers(agent)
    } else if has_response && servers.iter().all(|it| it.is_unreachable() || it.raft().is_some()) {
        never_formed()
    } else {
        Finding::new(Code::QuorumNotChecked, "the quorum is unknown: no server described it")
    };
    let mut quorum = ClusterReport { findings: vec![finding], ..ClusterReport::default() };
    for probe in servers {
        quorum.add(summarize(probe, "unknown"), response_finding(facts, probe, false));
    }
    quorum
}

fn assess_configuration(facts: &ClusterFacts, reference: Reference<'_>) -> ClusterReport {
    let ClusterFacts { agent, probes, running, pool, .. } = facts;
    // Followers still name a leader that has lost its lease or its data.
    let is_deposed = |name: &&str| {
        probes.iter().filter(|probe| probe.name == *name).any(|probe| {
            probe.raft().is_some_and(|view| !view.is_leader)
                || facts.empty_servers.contains(&probe.node_id)
        })
    };
    let leader = reference.leader().filter(|name| !is_deposed(name));
    let mut quorum =
        ClusterReport { leader: leader.map(str::to_owned), ..ClusterReport::default() };
    let mut voters = 0;
    let mut failing = Vec::new();
    let mut working = Vec::new();
    let mut blocked = Vec::new();
    let mut emptied = Vec::new();
    for server in &reference.view.servers {
        let absent = Probe {
            node_id: server.node_id.clone(),
            name: server.name.clone(),
            address: Some(server.address.clone()),
            outcome: Outcome::Unreachable(format!("it is not in the gossip pool of {agent}")),
        };
        let probe = probes.iter().find(|it| it.node_id == server.node_id).unwrap_or(&absent);
        let is_leader = leader == Some(server.name.as_str());
        let is_heard = is_leader || reference.view.is_leader && server.problem.is_none();
        let mut findings = server_findings(facts, server, probe, is_heard);
        if leader.is_none() && has_lost_log(facts, reference.view, server) {
            findings = vec![lost_log(&server.name)];
            emptied.push(server.name.as_str());
        } else if let Some(split) = split_finding(probe, reference) {
            findings = vec![split];
        } else if let Outcome::Unreachable(cause) = &probe.outcome
            && !is_heard
            && !fails_handshake(probe)
            && running.contains(&server.name)
        {
            findings = vec![running_but_unreachable(agent, server, cause)];
            blocked.push(server.name.as_str());
        }
        let state_finding = comparison::server_finding(probes, probe);
        if state_finding.as_ref().is_some_and(Finding::is_broken) {
            // The quarantine explains both. The server still votes, so it counts as working.
            findings
                .retain(|it| it.code != Code::ServerLagging && it.code != Code::ServerNotChecked);
        }
        let is_working = findings.iter().all(|finding| finding.status == Status::Unknown)
            && probe.raft().is_none_or(|raft| raft.can_write);
        if network::is_blocked(reference.source, probe) && leader.is_some() {
            // Do not report the lag, because the `server.link` finding reports its cause.
            findings.retain(|finding| finding.code != Code::ServerLagging);
            blocked.push(server.name.as_str());
        }
        if pool.failed.iter().any(|member| member.name == server.name)
            && server.problem.as_ref().is_some_and(|problem| problem.missing_entries == 0)
        {
            // Autopilot marks a server as unhealthy if it has failed in gossip, even if its log is
            // current. That failure has its own finding.
            findings.retain(|finding| finding.code != Code::ServerLagging);
        }
        voters += usize::from(server.is_voter);
        if server.is_voter && !is_working {
            failing.push(server.name.as_str());
        } else if server.is_voter {
            working.push(server.node_id.as_str());
        }
        let role = match (is_leader, server.is_voter) {
            (true, _) => "leader",
            (false, true) => "voter",
            (false, false) => "non-voter",
        };
        quorum.add(summarize(probe, role), state_finding.into_iter().chain(findings));
    }
    // A failed server that Raft has already removed is only a failed member.
    let is_listed = |id: &str| reference.view.servers.iter().any(|server| server.node_id == id);
    let outsiders = probes.iter().filter(|it| it.address.is_some() && !is_listed(&it.node_id));
    let is_locked_out =
        |it: &Probe| facts.has_agent_ca && fails_handshake(it) && running.contains(&it.name);
    for probe in outsiders.filter(|probe| !probe.is_unreachable() || is_locked_out(probe)) {
        let finding = split_finding(probe, reference)
            .or_else(|| leader.map(|leader| outsider_finding(probe, leader)));
        let findings = finding.into_iter().chain(response_finding(facts, probe, false));
        quorum.add(summarize(probe, "unknown"), findings);
    }
    let tolerance = network::tolerance(probes, &working, voters);
    quorum.failure_tolerance = leader.map(|_| tolerance);
    // A single server tolerates no failure by design.
    if leader.is_none() && probes.iter().any(fails_handshake) {
        quorum.findings.insert(0, no_visible_leader(agent));
    } else if leader.is_none() && !blocked.is_empty() {
        quorum.findings.insert(0, partitioned(agent, &blocked));
    } else if leader.is_none() {
        quorum.findings.insert(0, no_leader(voters, &failing, &emptied));
    } else if tolerance == 0 && voters > 1 {
        quorum.findings.push(no_tolerance(voters, &failing, &blocked));
    }
    quorum
}

impl ClusterReport {
    fn add(&mut self, mut server: ServerSummary, findings: impl IntoIterator<Item = Finding>) {
        for finding in findings {
            server.status = server.status.worse(finding.status);
            self.findings.push(finding);
        }
        self.servers.push(server);
    }
}

fn summarize(probe: &Probe, role: &str) -> ServerSummary {
    let report = probe.report();
    ServerSummary {
        name: probe.name.clone(),
        address: probe.address.clone().unwrap_or_default(),
        role: role.to_owned(),
        status: report.map_or(Status::Unknown, |report| {
            Status::of(report.findings.iter().filter(|it| super::gaps::affects_status(it)))
        }),
        release: report.map(|report| report.release.clone()).unwrap_or_default(),
        applied_index: probe.raft().map(|raft| raft.applied_index),
        backup_age_seconds: report.and_then(|report| report.backup_age_seconds),
    }
}

/// Evaluates one server of the Raft configuration. `is_heard` is set if Raft shows that the server
/// runs: it is the leader, or the leader reports no problem with it.
fn server_findings(
    facts: &ClusterFacts,
    server: &RaftServer,
    probe: &Probe,
    is_heard: bool,
) -> Vec<Finding> {
    let mut findings = Vec::from_iter(response_finding(facts, probe, is_heard));
    let Some(problem) = &server.problem else { return findings };
    if !probe.is_unreachable() {
        findings.extend((problem.seconds >= MIN_LAG_SECONDS).then(|| lagging(server, problem)));
    } else if let Some(finding) = findings.first_mut() {
        finding.evidence.push(format!("The leader reports: {}.", problem.reason));
        let removal = problem.removal.iter().map(|when| format!("Autopilot removes it {when}."));
        finding.evidence.extend(removal);
    }
    findings
}

/// Explains why a server made no report.
fn response_finding(facts: &ClusterFacts, probe: &Probe, is_heard: bool) -> Option<Finding> {
    let name = &probe.name;
    let unchecked = |cause: &str| {
        Finding::new(Code::ServerNotChecked, format!("server {name} was not checked: {cause}"))
    };
    Some(match &probe.outcome {
        Outcome::Responded { .. } => return None,
        Outcome::Unreachable(cause) => {
            let (summary, remedy) = describe_unreachable(facts, probe, cause, is_heard);
            let status = if is_heard { Status::Unknown } else { Status::Broken };
            let finding = Finding::new(Code::ServerUnreachable, summary).with_status(status);
            finding.evidence(format!("Cause: {cause}")).fix(remedy)
        }
        Outcome::Unsupported => unchecked("it runs an older release")
            .fix("Upgrade it to the release of the other servers.")
            .on_host(name),
        Outcome::Rejected(cause) => unchecked(cause).on_host(name),
    })
}

/// Returns the summary and the remedy. A server whose error shows that it runs is not restarted.
fn describe_unreachable(
    facts: &ClusterFacts,
    probe: &Probe,
    cause: &str,
    is_heard: bool,
) -> (String, String) {
    let agent = facts.agent.as_str();
    let name = probe.name.as_str();
    let address = probe.address.as_deref().unwrap_or_default();
    let rejected = RejectedCertificate::of(cause);
    let summary = match rejected {
        _ if is_heard => format!("server {name} takes part in Raft, but {agent} cannot reach it"),
        Some(_) => format!("the TLS handshake of {agent} with server {name} fails"),
        None => format!("server {name} is unreachable"),
    };
    let replace = "If the machine is gone for good, start a new server to replace it.";
    let remedy = match (rejected.filter(|_| DateError::of(cause).is_none()), known_remedy(cause)) {
        (Some(side), _) => {
            let (owner, verifier) =
                if side == RejectedCertificate::Own { (agent, name) } else { (name, agent) };
            let is_server = facts.probes.iter().any(|it| it.name == owner && it.address.is_some());
            if facts.has_agent_ca && is_server {
                format!(
                    "If the files of {owner} are from before a rotation of the agent CA, \
                     {READMISSION_STEPS}."
                )
            } else {
                format!(
                    "Check that the certificate of {owner} is valid, and is signed by a CA in the \
                     ca_file of {verifier}."
                )
            }
        }
        (None, Some(remedy)) => remedy.to_owned(),
        _ if is_heard => format!("Allow connections from {agent} to {address}."),
        _ if is_refused(cause) => format!("Restart the agent on {name}: nothing listens there."),
        _ => format!(
            "Restart the agent on {name} only if consul members fails there. Otherwise restore the \
             route to {address}. {replace}"
        ),
    };
    (summary, remedy)
}

fn running_but_unreachable(agent: &str, server: &RaftServer, cause: &str) -> Finding {
    let RaftServer { name, address, .. } = server;
    let summary = format!("server {name} responds to gossip, but {agent} cannot reach {address}");
    Finding::new(Code::ServerUnreachable, summary)
        .evidence(format!("Cause: {cause}"))
        .fix(connection_remedy(cause))
}

/// Like [`no_visible_leader`], for an agent that knows that the `blocked` servers run, but cannot
/// connect to them.
fn partitioned(agent: &str, blocked: &[&str]) -> Finding {
    Finding::new(Code::QuorumNoLeader, format!("{agent} reaches no leader"))
        .evidence(format!("These servers run, and may have a leader: {}.", list_names(blocked)))
        .fix(format!("Restore the connections from {agent} to their RPC ports."))
}

fn lagging(server: &RaftServer, problem: &RaftProblem) -> Finding {
    let RaftProblem { reason, seconds, missing_entries, .. } = problem;
    let name = &server.name;
    let span = format_span(*seconds);
    Finding::new(Code::ServerLagging, format!("server {name} lags behind the leader: {reason}"))
        .evidence(format!("It has been unhealthy for {span}, and lacks {missing_entries} entries."))
        .effect("Stale reads from it are out of date.")
        .on_host(name)
}

fn lost_log(name: &str) -> Finding {
    Finding::new(Code::ServerNotInRaft, format!("server {name} has lost its Raft log and its vote"))
        .fix("Restore the quorum first, because only a leader can add it again.")
}

/// Reports a second leader. Two leaders that list each other were merely asked during an election.
fn split_finding(probe: &Probe, reference: Reference<'_>) -> Option<Finding> {
    let view = probe.raft().filter(|view| view.is_leader)?;
    let lists = |view: &RaftView, id: &str| view.servers.iter().any(|it| it.node_id == id);
    if probe.node_id == reference.source.node_id
        || lists(view, &reference.source.node_id) && lists(reference.view, &probe.node_id)
    {
        return None;
    }
    let name = &probe.name;
    let leader = reference.leader()?;
    let members =
        |view: &RaftView| list_names(&Vec::from_iter(view.servers.iter().map(|it| &it.name)));
    let summary = format!("{name} and {leader} lead separate clusters in one gossip pool");
    let finding = Finding::new(Code::QuorumSplit, summary)
        .evidence(format!(
            "{leader} leads {}; {name} leads {}.",
            members(reference.view),
            members(view)
        ))
        .effect("Client agents use either of them, and their data cannot be merged.");
    // A sole voter that the other cluster still lists was restored from before that one grew.
    Some(finding.fix(if view.servers.len() == 1 && lists(reference.view, &probe.node_id) {
        format!("{name} has an old copy of the data. Unless it rejoins by itself, {RESET_STEPS}.")
    } else {
        format!("Choose the cluster that you keep. For each server of the other, {RESET_STEPS}.")
    }))
}

/// Never suggests a reset, because `leader` may be the server with the wrong data.
fn outsider_finding(probe: &Probe, leader: &str) -> Finding {
    let name = &probe.name;
    let summary = format!("server {name} is not in the Raft configuration of {leader}");
    Finding::new(Code::ServerNotInRaft, summary)
        .evidence(format!("It may hold writes that {leader} lacks."))
        .fix(format!(
            "A new server is added within seconds. If not, read the reason in the log of \
             {leader}, and run `consul doctor` on {name} too."
        ))
}

/// Returns `true` for a server that runs, but disagrees with the asking agent about TLS.
fn fails_handshake(probe: &Probe) -> bool {
    matches!(&probe.outcome, Outcome::Unreachable(cause) if RejectedCertificate::of(cause).is_some())
}

/// Reports that the agent sees no leader. Never suggests recovery, which would split a cluster
/// whose leader this agent merely cannot reach.
fn no_visible_leader(agent: &str) -> Finding {
    Finding::new(Code::QuorumNoLeader, format!("{agent} reaches no leader, and has TLS errors"))
        .evidence("The other servers may have a leader.")
        .fix("Correct the rejected certificates, and run `consul doctor` on another server.")
}

/// `emptied` are those of the `failing` voters that have lost their logs.
fn no_leader(voters: usize, failing: &[&str], emptied: &[&str]) -> Finding {
    let working = voters.saturating_sub(failing.len());
    let needed = voters / 2 + 1;
    let summary = format!("no leader: {working} of {voters} voters work, and {needed} are needed");
    let finding = Finding::new(Code::QuorumNoLeader, summary)
        .effect("Writes fail, and so do reads that do not allow stale results.");
    if working >= needed {
        return finding.fix(
            "The election does not finish. Check that the servers reach each other on port 8300, \
             and that their tls.internal_rpc settings match.",
        );
    }
    if voters.saturating_sub(emptied.len()) < needed {
        return finding
            .evidence(format!("The quorum is lost with the Raft logs of {}.", list_names(emptied)))
            .fix(
                "If their latest raft directories still exist, put them back, which loses \
                 nothing. Otherwise recover from the other servers, which hold the last copy: \
                 see `consul operator raft recover -help`. Writes that had not reached them are \
                 lost.",
            );
    }
    let down: Vec<&str> = failing.iter().copied().filter(|name| !emptied.contains(name)).collect();
    finding.fix(format!(
        "Restore the quorum by bringing back {}. If those servers are gone for good, see \
         `consul operator raft recover -help`; recovery can lose writes.",
        list_names(&down)
    ))
}

fn no_tolerance(voters: usize, failing: &[&str], blocked: &[&str]) -> Finding {
    let working = voters.saturating_sub(failing.len());
    let summary = format!("the failure tolerance is 0: {working} of {voters} voters work");
    let remedy = match failing {
        _ if failure_tolerance(voters, working) > 0
            || failing.iter().any(|it| blocked.contains(it)) =>
        {
            "Restore the connections between the servers before you restart one.".to_owned()
        }
        [] => "Add a server: three voters tolerate one failure.".to_owned(),
        _ => format!("Repair or replace {} before you restart a server.", list_names(failing)),
    };
    Finding::new(Code::QuorumNoTolerance, summary)
        .effect("The cluster loses its quorum if one more voter fails.")
        .fix(remedy)
}
