//! Evaluates the connections between agents: RPC between servers, and gossip.

use std::collections::{BTreeMap, BTreeSet};

use super::{ClusterFacts, MAX_LISTED, admission::connection_remedy, agents::Probe, list_names};
use crate::report::{Code, Finding};

/// Number of voters up to which every combination of failures is tried.
const MAX_VOTERS: usize = 12;
/// Minimum number of recent gossip probes that only TCP acknowledged for UDP to count as blocked.
/// Ordinary packet loss can explain fewer.
const MIN_UDP_FAILURES: usize = 3;

pub(super) const REPLACE_KEY: &str = "On the agent with the wrong key, set encrypt to the pool's \
    key, delete serf/local.keyring in its data_dir, and restart it.";

fn error<'a>(from: &'a Probe, to: &Probe) -> Option<&'a String> {
    from.report()?.unreachable_servers.get(&to.node_id)
}

/// Returns `true` if `to` responds to the diagnosis, but `from` cannot connect to it.
pub(super) fn is_blocked(from: &Probe, to: &Probe) -> bool {
    !to.is_unreachable() && error(from, to).is_some()
}

/// Reports the running servers that cannot connect to each other.
pub(super) fn link_finding(probes: &[Probe]) -> Option<Finding> {
    let mut names = BTreeSet::new();
    let mut lines = Vec::new();
    let mut remedy = None;
    for from in probes {
        for to in probes.iter().filter(|to| !to.is_unreachable()) {
            let (Some(cause), Some(address)) = (error(from, to), &to.address) else { continue };
            names.extend([&from.name, &to.name]);
            lines
                .push(format!("{} cannot connect to {} at {address}: {cause}", from.name, to.name));
            remedy.get_or_insert_with(|| connection_remedy(cause));
        }
    }
    let names = list_names(&Vec::from_iter(names));
    let summary = format!("the RPC connections between the servers {names} fail");
    lines.truncate(MAX_LISTED);
    Some(Finding::new(Code::ServerLink, summary).evidence_lines(lines).fix(remedy?))
}

/// Returns the number of `working` voters that may fail, whichever they are, while one of the rest
/// stays connected to a majority of all `voters`. A connection counts only if it works in both
/// directions, because either end may have the longer log.
pub(super) fn tolerance(probes: &[Probe], working: &[&str], voters: usize) -> usize {
    let probe = |id: &str| probes.iter().find(|probe| probe.node_id == id);
    let is_cut = |a: &str, b: &str| {
        probe(a).zip(probe(b)).is_some_and(|(a, b)| error(a, b).or_else(|| error(b, a)).is_some())
    };
    if working.len() > MAX_VOTERS {
        let connected = working.iter().filter(|a| !working.iter().any(|b| is_cut(a, b)));
        return model::autopilot::failure_tolerance(voters, connected.count());
    }
    let can_elect = |failed: &u32| {
        let rest = working.iter().enumerate().filter(|(index, _)| failed >> index & 1 == 0);
        let rest: Vec<&str> = rest.map(|(_, id)| *id).collect();
        rest.iter().any(|a| rest.iter().filter(|b| !is_cut(a, b)).count() > voters / 2)
    };
    let fatal = (0..1_u32 << working.len()).filter(|failed| !can_elect(failed));
    fatal.map(|failed| failed.count_ones() as usize).min().unwrap_or(0).saturating_sub(1)
}

/// Returns the agents whose UDP is blocked. Both ends of a blocked path report failures, so this
/// blames the agents that take part in the most failed probes.
pub(super) fn udp_blocked(probes: &[Probe]) -> Vec<&str> {
    let mut failures: Vec<[&str; 2]> = Vec::new();
    for probe in probes {
        let targets = probe.report().into_iter().flat_map(|report| &report.udp_failures);
        failures.extend(targets.map(|target| [probe.name.as_str(), target.as_str()]));
    }
    let mut blocked = Vec::new();
    while blocked.len() <= MAX_LISTED {
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        for name in failures.iter().flatten() {
            *counts.entry(name).or_default() += 1;
        }
        let Some(max @ MIN_UDP_FAILURES..) = counts.values().copied().max() else { break };
        counts.retain(|_, count| *count == max);
        failures.retain(|ends| !ends.iter().any(|name| counts.contains_key(name)));
        blocked.extend(counts.into_keys());
    }
    blocked
}

pub(super) fn udp_finding(blocked: &[&str]) -> Option<Finding> {
    let names = list_names(blocked);
    (!blocked.is_empty()).then(|| {
        let summary = format!("gossip with {names} works over TCP but not over UDP");
        Finding::new(Code::GossipUdpBlocked, summary)
            .effect("Changes of membership arrive late, and events and keyring operations fail.")
    })
}

/// Returns the failed members that run with another gossip key than an agent that is not failed.
pub(super) fn members_with_other_key(facts: &ClusterFacts) -> BTreeSet<&String> {
    let is_failed = |name: &String| facts.pool.failed.iter().any(|it| it.name == *name);
    let witnesses = facts.probes.iter().filter(|probe| !is_failed(&probe.name));
    let senders = witnesses.filter_map(Probe::report).flat_map(|report| &report.undecryptable);
    // Skip an IP address that several members share, because it does not identify the sender.
    let names = senders.filter_map(|ip| facts.pool.names_by_ip.get(ip)).filter(|it| it.len() == 1);
    names.flatten().filter(|name| is_failed(name)).collect()
}

/// Merges the findings about undecryptable gossip into one, because the agents on both sides of a
/// key mismatch all report it.
pub(super) fn merge_key_findings(findings: &mut Vec<Finding>, facts: &ClusterFacts) {
    let all: Vec<Finding> =
        findings.extract_if(.., |it| it.code == Code::GossipUndecryptable).collect();
    let Some(mut finding) = all.first().cloned() else { return };
    let others = Vec::from_iter(members_with_other_key(facts));
    if others.is_empty() {
        for other in all.iter().skip(1).take(MAX_LISTED) {
            finding.absorb("Likewise", other);
        }
    } else {
        let names = list_names(&others);
        let summary = format!("the gossip key of {names} differs from that of {}", facts.agent);
        finding = Finding::new(Code::GossipUndecryptable, summary)
            .effect("Each side takes the other for failed, which makes its services critical.")
            .fix(REPLACE_KEY);
    }
    findings.insert(0, finding);
}
