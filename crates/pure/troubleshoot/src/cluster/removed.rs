//! Reports the removed hosts that still run, and the former peers that have a trusted CA's key.
//!
//! A removed host has lost its tokens and the gossip key on purpose, so its symptoms are taken out
//! of the facts. Their usual remedies would give the host its access back.

use std::{net::IpAddr, sync::Arc};

use model::{
    Tenancy, Timestamp,
    acl::{Access::Read, Permission, Required, Resource},
    join::{Removal, RemovalKind},
    member::{Member, MemberStatus},
};
use state::{Reader, Store, query::shared_ca::SharedCa};

use super::{
    ClusterFacts, ClusterReport, MAX_LISTED,
    agents::{Outcome, Probe},
    one_line,
    pool::Keys,
};
use crate::commands::{Command, Scope};
use crate::report::{Code, Finding, Status};

/// The findings that gossip with another key causes at its receivers.
const KEY_SYMPTOMS: [Code; 2] = [Code::GossipUndecryptable, Code::FailureGossip];

/// Evaluates the cluster like [`super::diagnose`], given the records of the hosts that have not
/// returned, and the members of the gossip pool.
pub fn diagnose(
    mut facts: ClusterFacts,
    removals: &[Arc<Removal>],
    members: &[&Member],
) -> ClusterReport {
    let mut found = Vec::new();
    for removal in removals {
        let is_host = |it: &&&Member| removal.is_agent(&it.name, it.node_id().unwrap_or_default());
        let member = members.iter().find(is_host);
        let is_member = member.is_some_and(|it| it.status == MemberStatus::Alive);
        let ip = removal.address.parse::<IpAddr>().ok();
        let is_reused = members
            .iter()
            .any(|it| it.status == MemberStatus::Alive && ip == Some(it.address.ip()));
        let is_sending = (is_member || !is_reused) && ignore_sender(&mut facts, &removal.address);
        if let Some(member) = member {
            ignore_member(&mut facts, &member.name);
        }
        if is_member || is_sending {
            found.push(running(removal, is_member));
        }
    }
    let mut report = super::diagnose(&facts);
    report.findings.extend(found.into_iter().take(MAX_LISTED));
    report.findings.sort_by_key(|finding| std::cmp::Reverse(finding.status.severity()));
    report.status = Status::of(&report.findings);
    report
}

/// Takes the undecryptable gossip from `ip` out of the facts. Returns `true` if there was any.
fn ignore_sender(facts: &mut ClusterFacts, ip: &str) -> bool {
    let mut is_sending = false;
    for probe in &mut facts.probes {
        let Outcome::Responded { report, .. } = &mut probe.outcome else { continue };
        let count = report.undecryptable.len();
        report.undecryptable.retain(|sender| sender != ip);
        is_sending |= report.undecryptable.len() < count;
    }
    // The reports of client agents do not list the senders, so they follow those of the servers.
    let mut reports = facts.probes.iter().filter_map(Probe::report);
    if is_sending && reports.all(|report| report.undecryptable.is_empty()) {
        for probe in facts.probes.iter_mut().chain(&mut facts.clients.probes) {
            if let Outcome::Responded { report, .. } = &mut probe.outcome {
                report.findings.retain(|finding| !KEY_SYMPTOMS.contains(&finding.code));
            }
        }
    }
    is_sending
}

fn ignore_member(facts: &mut ClusterFacts, name: &str) {
    facts.clients.probes.retain(|probe| probe.name != name);
    facts.pool.stale.retain(|stale| stale != name);
    facts.pool.failed.retain(|failed| failed.name != name);
    if let Keys::Listed(survey) = &mut facts.pool.keys {
        survey.silent.retain(|silent| silent != name);
        survey.keys.iter_mut().for_each(|key| key.missing.retain(|missing| missing != name));
    }
    for probe in facts.probes.iter_mut().filter(|probe| probe.name == name) {
        if let Outcome::Responded { report, .. } = &mut probe.outcome {
            report.findings.clear();
        }
    }
}

fn running(removal: &Removal, is_member: bool) -> Finding {
    let name = one_line(&removal.node);
    let time = whole_seconds(removal.removed_at);
    let summary = format!("{name} was removed at {time}, and is still running");
    let advice = Code::HostRemoved.advice();
    let mut finding = Finding::new(Code::HostRemoved, summary).fix(&advice);
    if is_member {
        finding = finding.evidence("It is still a member of the gossip pool.").fix(format!(
            "{advice} Once it is blocked, remove it again, and rotate the gossip key unless the \
             servers manage it."
        ));
    } else {
        finding = finding.evidence(format!(
            "Gossip with an unknown key arrives from its address {}. If another host has that \
             address now, that host has the wrong key instead.",
            one_line(&removal.address)
        ));
    }
    if is_member || removal.kind != RemovalKind::Removed {
        let scope = Scope::partition(&removal.partition);
        finding = finding.command(Command::RemoveHost { scope, node: &name, force: true });
    }
    finding
}

const fn whole_seconds(time: Timestamp) -> Timestamp {
    Timestamp(time.0 - time.0 % 1_000_000_000)
}

/// Reports the former peers that share a CA, in the partitions whose peerings the caller may read.
pub fn former_peers(store: &Store, is_allowed: &dyn Fn(&Required) -> bool) -> Vec<Finding> {
    let mut findings = Vec::new();
    for ca in SharedCa::read_all(&Reader::new(store)) {
        let (owner, remedy) = if ca.is_local {
            ("this cluster's CA", "Rotate it with `consul connect ca set-config`.")
        } else {
            ("another peer's CA", "Have that peer rotate it with `consul connect ca set-config`.")
        };
        for peer in &ca.former {
            let tenancy = Tenancy::of_partition(&peer.partition);
            if !is_allowed(&Permission::unnamed(Resource::Peering, Read, &tenancy)) {
                continue;
            }
            let time = whole_seconds(peer.ended_at);
            let summary =
                format!("{}, a peer until {time}, has the key of {owner}", one_line(&peer.name));
            let finding = Finding::new(Code::PeeringFormerSharedCa, summary)
                .effect(
                    "Proxies refuse its datacenter, but it can issue certificates for any other.",
                )
                .fix(format!("{remedy} This finding ends when the old root is dropped."));
            findings.push(finding);
        }
    }
    findings.truncate(MAX_LISTED);
    findings
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cluster::agents::AgentReport;

    fn removal() -> Arc<Removal> {
        let removal = json!({
            "HostID": "00000000000000ab", "Node": "h1", "Partition": "default", "NodeID": "old",
            "Address": "10.0.0.7", "JoinTokenID": "", "Kind": "removed", "Services": {},
            "RemovedAt": "2026-01-01T00:00:00.5Z", "DeniedUntil": "2026-01-04T00:00:00Z",
            "IsDenied": true, "Index": 1, "LogTime": 1,
        });
        serde_json::from_value(removal).unwrap()
    }

    fn probe(name: &str, code: &str, senders: &[&str]) -> Probe {
        let report = AgentReport {
            findings: vec![Finding::new(Code::decode(code), format!("{name} has a problem"))],
            undecryptable: senders.iter().map(|ip| (*ip).to_owned()).collect(),
            ..AgentReport::default()
        };
        let outcome = Outcome::Responded { report, sent_ms: 0, received_ms: 0 };
        Probe { node_id: name.into(), name: name.into(), address: None, outcome }
    }

    fn has(report: &ClusterReport, code: &str) -> bool {
        report.findings.iter().any(|finding| finding.code == code)
    }

    #[test]
    fn removed_member_is_named_instead_of_its_rejected_token() {
        for (id, is_removed) in [("OLD", true), ("new", false)] {
            let member = Member {
                name: "h1".into(),
                address: ([10, 0, 0, 7], 8301).into(),
                tags: [("id".into(), id.into())].into(),
                status: MemberStatus::Alive,
                versions: [0; 6],
            };
            let mut facts = ClusterFacts::default();
            facts.clients.probes.push(probe("h1", "agent-token.rejected", &[]));
            let report = diagnose(facts, &[removal()], &[&member]);
            let summary = "h1 was removed at 2026-01-01T00:00:00Z, and is still running";
            assert_eq!(report.findings.iter().any(|it| it.summary == summary), is_removed);
            assert_eq!(has(&report, "agent-token.rejected"), !is_removed);
        }
    }

    #[test]
    fn removed_sender_is_not_advised_to_get_the_gossip_key() {
        for (senders, expected) in [
            (&["10.0.0.7"][..], (true, false)),
            (&["10.0.0.8"], (false, true)),
            (&["10.0.0.7", "10.0.0.8"], (true, true)),
        ] {
            let probes = vec![probe("s1", "gossip.undecryptable", senders)];
            let facts = ClusterFacts { probes, ..ClusterFacts::default() };
            let report = diagnose(facts, &[removal()], &[]);
            assert_eq!(
                (has(&report, "host.removed"), has(&report, "gossip.undecryptable")),
                expected
            );
        }
    }
}
