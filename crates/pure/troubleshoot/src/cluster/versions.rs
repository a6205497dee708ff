//! Compares the releases and the ACL settings of the agents that responded.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    agents::{Outcome, Probe},
    list_names,
};
use crate::report::{Code, Finding};

pub(super) fn finding(probes: &[Probe]) -> Option<Finding> {
    let mut releases: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for probe in probes {
        let release = match &probe.outcome {
            Outcome::Responded { report, .. } => report.release.as_str(),
            Outcome::Unsupported => "an older release",
            Outcome::Unreachable(_) | Outcome::Rejected(_) => continue,
        };
        releases.entry(release.to_owned()).or_default().push(&probe.name);
    }
    if releases.len() > 1 {
        let finding = Finding::new(Code::VersionSkew, "the agents run different releases");
        let remedy = "Finish the upgrade: first the servers, then the client agents.";
        return Some(with_groups(finding, &releases).detail(remedy));
    }
    let servers = || probes.iter().filter_map(|it| Some((it, it.raft()?.max_apply_version)));
    if servers().map(|(_, version)| version).collect::<BTreeSet<_>>().len() < 2 {
        return None;
    }
    let mut limits: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (probe, version) in servers() {
        limits.entry(format!("apply version {version}")).or_default().push(&probe.name);
    }
    let finding = Finding::new(Code::VersionSkew, "the servers support different apply versions");
    let remedy = "New features stay off until raft_max_apply_version is removed on all servers.";
    Some(with_groups(finding, &limits).detail(remedy))
}

/// Reports agents whose ACL settings differ. Each applies its own default policy, so a client can
/// bypass a `deny` through an agent that has `allow`.
pub(super) fn acl_finding(probes: &[Probe]) -> Option<Finding> {
    let mut groups: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for probe in probes {
        if let Some(settings) = probe.report().and_then(|report| report.acl_settings.clone()) {
            groups.entry(settings).or_default().push(&probe.name);
        }
    }
    (groups.len() > 1).then(|| {
        let finding = Finding::new(Code::AclMismatch, "the agents have different ACL settings");
        with_groups(finding, &groups)
            .detail("One agent can allow a request that another denies.")
            .with_remedy()
    })
}

fn with_groups(mut finding: Finding, groups: &BTreeMap<String, Vec<&str>>) -> Finding {
    let lines = groups.iter().map(|(version, names)| format!("{version}: {}", list_names(names)));
    finding.details.extend(lines);
    finding
}
