//! Compares the releases and the ACL settings of the agents that responded.

use std::collections::BTreeMap;

use super::{
    agents::{Outcome, Probe},
    list_names,
};
use crate::report::{Code, Finding};

pub(super) fn findings(probes: &[Probe]) -> Vec<Finding> {
    let release = |probe: &Probe| match &probe.outcome {
        Outcome::Responded { report, .. } => Some(report.release.clone()),
        Outcome::Unsupported => Some("an older release".to_owned()),
        Outcome::Unreachable(_) | Outcome::Rejected(_) => None,
    };
    let skew = Finding::new(Code::VersionSkew, "the agents run different releases");
    if let Some(skew) = compare(skew, probes, release) {
        let skew = skew.fix("Finish the upgrade: first the servers, then the client agents.");
        return [skew].into_iter().chain(held_finding(probes)).collect();
    }
    let limit = |probe: &Probe| Some(format!("apply version {}", probe.raft()?.max_apply_version));
    let skew = Finding::new(Code::VersionSkew, "the servers support different apply versions");
    let skew =
        skew.effect("New features stay off.").fix("Remove raft_max_apply_version on all servers.");
    // That finding names the setting too.
    Vec::from_iter(compare(skew, probes, limit).or_else(|| held_finding(probes)))
}

/// Reports the servers that `raft_max_apply_version` keeps below their release's apply version.
fn held_finding(probes: &[Probe]) -> Option<Finding> {
    let views = probes.iter().filter_map(|probe| Some((probe.name.as_str(), probe.raft()?)));
    let held = views.filter(|(_, view)| view.is_version_held);
    let (names, limits): (Vec<&str>, Vec<u32>) =
        held.map(|(name, view)| (name, view.max_apply_version)).unzip();
    let summary = format!(
        "raft_max_apply_version holds the apply version at {} on {}",
        limits.iter().min()?,
        list_names(&names)
    );
    let effect = "New features stay off, and a rollback needs no backup.";
    Some(Finding::new(Code::VersionHeld, summary).effect(effect))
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
