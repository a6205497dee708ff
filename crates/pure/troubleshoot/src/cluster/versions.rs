//! Compares the releases and the ACL settings of the agents that responded.

use std::collections::BTreeMap;

use super::{
    agents::{Outcome, Probe},
    list_names,
};
use crate::report::{Code, Finding};

pub(super) fn finding(probes: &[Probe]) -> Option<Finding> {
    let release = |probe: &Probe| match &probe.outcome {
        Outcome::Responded { report, .. } => Some(report.release.clone()),
        Outcome::Unsupported => Some("an older release".to_owned()),
        Outcome::Unreachable(_) | Outcome::Rejected(_) => None,
    };
    let skew = Finding::new(Code::VersionSkew, "the agents run different releases");
    if let Some(skew) = compare(skew, probes, release) {
        return Some(skew.fix("Finish the upgrade: first the servers, then the client agents."));
    }
    let limit = |probe: &Probe| Some(format!("apply version {}", probe.raft()?.max_apply_version));
    let skew = Finding::new(Code::VersionSkew, "the servers support different apply versions");
    let skew =
        skew.effect("New features stay off.").fix("Remove raft_max_apply_version on all servers.");
    compare(skew, probes, limit)
}

/// Reports agents whose ACL settings differ. Each applies its own default policy, so a client can
/// bypass a `deny` through an agent that has `allow`.
pub(super) fn acl_finding(probes: &[Probe]) -> Option<Finding> {
    let finding = Finding::new(Code::AclMismatch, "the agents have different ACL settings");
    let finding = compare(finding, probes, |probe| probe.report()?.acl_settings.clone())?;
    Some(finding.effect("One agent can allow a request that another denies."))
}

/// Lists the agents by their `value`. Returns `None` if they agree.
fn compare(
    base: Finding,
    probes: &[Probe],
    value: fn(&Probe) -> Option<String>,
) -> Option<Finding> {
    let mut groups: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (key, probe) in probes.iter().filter_map(|probe| Some((value(probe)?, probe))) {
        groups.entry(key).or_default().push(&probe.name);
    }
    let lines = groups.iter().map(|(key, names)| format!("{key}: {}", list_names(names)));
    (groups.len() > 1).then(|| base.evidence_lines(lines))
}
