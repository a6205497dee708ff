//! Findings about peer groups, and the description of what a member inherits.

use model::{
    Str,
    peering::{Diagnosis, Finding, GROUP_META_KEY, Peering, Verdict, group_in_meta},
    sanitize_name,
};
use state::{Reader, peer_groups};

use super::{
    Findings, Overview,
    exports::Exports,
    report::{Report, join_names, pluralize},
    status::{label, status},
};
use crate::{
    groups,
    report::{Code, Finding as Hop, Status},
};

/// Warns of a membership that contradicts the peering's `Meta`, and of one without effect, which a
/// misspelled name causes.
pub(super) fn add_findings(
    reader: &Reader<'_>,
    overview: &Overview,
    peering: &Peering,
    found: &mut Findings<'_>,
) {
    let membership = peer_groups::group_of(reader, &peering.partition, &peering.name);
    if let Some(named) = group_in_meta(&peering.meta)
        && peering.state.is_live()
        && membership.as_ref() != Some(named)
    {
        let actual =
            membership.as_ref().map_or_else(|| "no group".into(), |it| format!("group:{it}"));
        let named = sanitize_name(named);
        let summary =
            format!("its Meta key {GROUP_META_KEY} is \"{named}\", but it is in {actual}");
        found.add_coded(&Hop::new(Code::PeeringGroupMeta, summary), false);
    }
    if let Some(group) = membership
        && overview.unused_groups.contains(&group)
    {
        let summary = format!("it is in group:{group}, which no export, intention or terms name");
        found.add_coded(&Hop::new(Code::PeeringGroupUnused, summary), false);
    }
}

pub(super) fn describe(
    reader: &Reader<'_>,
    overview: &Overview,
    peering: &Peering,
    exports: &Exports,
) -> Vec<String> {
    let Peering { partition, name, .. } = peering;
    let Some(group) = groups::of_peer(reader, partition, name) else { return Vec::new() };
    let mut lines = groups::describe(reader, partition, name);
    let consumers = &overview.consumers;
    let inherited: Vec<_> = exports.keys().filter(|it| consumers.lists(it, &group)).collect();
    if !inherited.is_empty() {
        lines.push(format!("Exports: {} (from {group})", join_names(inherited.into_iter())));
    }
    lines
}

/// Summarizes the diagnoses of a group's members, and has the findings of the worst one.
pub fn diagnose_group(partition: &Str, name: &Str, mut members: Vec<Diagnosis>) -> Diagnosis {
    members.sort_by_cached_key(|it| std::cmp::Reverse(status(it).severity()));
    let faulty: Vec<_> = members.iter().filter(|it| status(it) != Status::Ok).collect();
    let mut findings = faulty.first().map(|it| it.findings.clone()).unwrap_or_default();
    let report = if members.is_empty() {
        let hop = Hop::new(Code::PeeringGroupEmpty, "the group has no members");
        let code = hop.code.as_str().into();
        findings.push(Finding::Coded { code, reason: hop.summary.clone(), is_broken: false });
        Report::of(&hop)
    } else {
        let lines = members.iter().map(|it| format!("{}  {}  {}", it.name, label(it), it.summary));
        let count = pluralize(members.len(), "member");
        Report::new(format!("{count}, {} with findings", faulty.len())).with_lines(lines)
    };
    let verdict = if members.is_empty() {
        // A check of a misspelled name must not pass.
        Verdict::Missing
    } else if members.iter().all(|it| it.verdict.is_healthy()) {
        Verdict::Ok
    } else {
        Verdict::Impaired
    };
    Diagnosis { findings, ..report.into_diagnosis(partition, name, verdict) }
}
