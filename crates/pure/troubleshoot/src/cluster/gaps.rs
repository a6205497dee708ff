//! The checks that the caller's token does not permit.
//!
//! A gap is no fault, so reports show all gaps as one line. It affects the status only if it can
//! hide failed agents or failing calls. Gaps are recognized by code and summary, because agents of
//! earlier releases also send them.

use std::collections::BTreeSet;

use super::ClusterReport;
use model::error_phrase::{CALLS_NOT_CHECKED, HIDDEN_BY_ACLS};

use crate::report::{Code, Finding, Status};

/// Returns the permissions that the summary names.
fn permissions(finding: &Finding) -> impl Iterator<Item = &str> {
    let words = finding.summary.split([' ', '\'', ',']);
    words.filter(|word| word.ends_with(":read"))
}

/// Returns the subject of a gap, and `true` if it affects the status.
fn classify(finding: &Finding) -> Option<(&'static str, bool)> {
    let needed = permissions(finding).next();
    let is_denial = needed.is_some() || finding.summary.ends_with(HIDDEN_BY_ACLS);
    if !is_denial || finding.is_broken() {
        return None;
    }
    Some(match finding.code {
        Code::TokenNotChecked => ("token expiry", false),
        Code::GossipNotChecked => ("gossip keys", false),
        Code::ReferenceNotChecked => ("config entries", false),
        Code::MeshNotChecked if finding.summary.contains(CALLS_NOT_CHECKED) => ("calls", true),
        Code::MeshNotChecked if needed == Some("mesh:read") => ("exports", false),
        Code::MeshNotChecked if needed == Some("peering:read") => ("peerings", true),
        Code::MeshNotChecked => ("calls", true),
        Code::AgentNotChecked | Code::MemberNotChecked | Code::SettingsNotChecked => {
            ("agents", true)
        }
        _ => return None,
    })
}

pub fn is_gap(finding: &Finding) -> bool {
    classify(finding).is_some()
}

pub(super) fn affects_status(finding: &Finding) -> bool {
    classify(finding).is_none_or(|(_, affects)| affects)
}

/// Moves the gaps below the other findings, and takes the harmless ones out of the status. The
/// others make it unknown, so that a deployment gate does not pass unchecked.
pub fn settle(report: &mut ClusterReport) {
    if !report.findings.iter().any(is_gap) {
        return;
    }
    report.findings.sort_by_key(is_gap);
    for finding in report.findings.iter_mut().filter(|it| is_gap(it)) {
        if !affects_status(finding) {
            finding.status = Status::Ok;
        } else if report.scope.is_none() {
            // For a team, only the server knows whether the gap lies within the team's scope.
            finding.status = Status::Unknown;
        }
    }
    report.status = Status::of(&report.findings);
}

/// Describes the gaps among `findings`.
pub fn line(findings: &[Finding]) -> Option<String> {
    let join = |words: BTreeSet<&str>| Vec::from_iter(words).join(", ");
    let subjects = join(findings.iter().filter_map(classify).map(|it| it.0).collect());
    let needed = join(findings.iter().filter(|it| is_gap(it)).flat_map(permissions).collect());
    let needed = if needed.is_empty() { needed } else { format!(" (needs {needed})") };
    (!subjects.is_empty()).then(|| format!("Not fully checked: {subjects}{needed}."))
}

#[test]
fn only_a_gap_that_can_hide_an_outage_affects_the_status() {
    let findings = vec![
        Finding::needs(Code::TokenNotChecked, "the expiry", "acl:read in all namespaces"),
        Finding::new(Code::MeshNotChecked, "Permission denied: lacks permission 'mesh:read'"),
    ];
    let mut report = ClusterReport { findings, ..ClusterReport::default() };
    settle(&mut report);
    assert_eq!(report.status, Status::Ok);
    let expected = "Not fully checked: exports, token expiry (needs acl:read, mesh:read).";
    assert_eq!(line(&report.findings).unwrap(), expected);

    for (other, position) in [
        (Finding::needs(Code::MemberNotChecked, "the pool", "node:read"), 2),
        (Finding::needs(Code::MeshNotChecked, "calls were not checked", "mesh:read"), 2),
        (Finding::new(Code::GossipNotChecked, "the query timed out"), 0),
    ] {
        let mut report = report.clone();
        report.findings.push(other.clone());
        settle(&mut report);
        assert_eq!((report.status, &report.findings[position]), (Status::Unknown, &other));
    }
}

#[test]
fn calls_that_an_operator_may_not_read_do_not_pass_a_gate() {
    let hidden = "some proxies and calls were not checked: the token needs service:read";
    for (summary, scope, exit_code) in [
        (hidden, None, 3),
        (hidden, Some("namespace billing of partition finance"), 0),
        ("the peerings were not checked: lacks permission 'peering:read'", None, 3),
        ("the imports and exports were not checked: lacks permission 'mesh:read'", None, 0),
    ] {
        let findings = vec![Finding::new(Code::MeshNotChecked, summary)];
        let scope = scope.map(str::to_owned);
        let mut report = ClusterReport { findings, scope, ..ClusterReport::default() };
        settle(&mut report);
        assert_eq!(report.status.exit_code(), exit_code, "{report:?}");
    }
}
