//! Reduces the findings that an agent reports about itself to those that a host or a team may read.
//!
//! Only a code's audience and a finding's status and partition decide. A finding with an unlisted
//! code, or without a partition that it must state, is replaced by `doctor.hidden`, so that it does
//! not pass as healthy.

use crate::report::{
    Code, Finding, Status,
    audience::{Detail, Extent},
};

/// A viewer other than an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role<'a> {
    /// A joined host, with its partition if there are others.
    Host(Option<&'a str>),
    /// A team. `reads_agent` is set if it has `agent:read` on the reporting agent.
    Team { partition: &'a str, reads_agent: bool },
}

impl Role<'_> {
    /// Reduces the findings of the agent `name` of `partition`.
    pub fn select(
        self,
        partition: &str,
        name: &str,
        is_server: bool,
        findings: Vec<Finding>,
    ) -> Vec<Finding> {
        let is_own = match self {
            Self::Host(own) => own.is_none_or(|it| it == partition),
            Self::Team { partition: own, .. } => own == partition,
        };
        let (mut shown, withheld) = match self {
            Self::Host(own) if is_own => for_host(name, findings, own),
            _ if is_server => server_faults(name, &findings, is_own),
            _ if !is_own || findings.is_empty() => return Vec::new(),
            Self::Team { reads_agent: true, .. } => return findings,
            // The findings may concern any namespace, so a fault leaves the team's health unknown.
            _ => match Status::of(&findings) {
                Status::Ok | Status::Warning => (Vec::new(), Some(Status::Warning)),
                Status::Unknown | Status::Broken => (Vec::new(), Some(Status::Unknown)),
            },
        };
        let is_host = matches!(self, Self::Host(_));
        shown.extend(withheld.map(|it| hidden(is_host, it, &format!("{name} has findings"))));
        shown
    }
}

/// The findings that are shown, and the status that stands for the others.
type Selection = (Vec<Finding>, Option<Status>);

fn for_host(name: &str, findings: Vec<Finding>, partition: Option<&str>) -> Selection {
    let mut shown = Vec::new();
    let mut withheld = None;
    for finding in findings {
        let detail = match (finding.code.audience(), partition, finding.partition.as_deref()) {
            (Some((Extent::Totals, _)), Some(_), _) => continue,
            (Some((Extent::Pool, _)), Some(_), _) | (Some((Extent::Lookup, _)), Some(_), None) => {
                None
            }
            (_, Some(own), Some(stated)) if stated != own => None,
            (audience, ..) => audience.map(|(_, detail)| detail),
        };
        match detail {
            Some(Detail::Faults | Detail::Warnings) if finding.is_broken() => shown.push(finding),
            Some(Detail::Warnings | Detail::Summary) => {
                // Start from a new finding, so that a field is hidden unless it is copied here.
                let bare = Finding::new(finding.code, finding.summary).with_status(finding.status);
                let host = if finding.remedy.host == name { name } else { "" };
                shown.push(bare.in_peer(finding.remedy.peer).on_host(host));
            }
            _ => withheld = Some(finding.status.worse(withheld.unwrap_or(Status::Ok))),
        }
    }
    (shown, withheld)
}

/// Describes the faults that affect every partition in the words of the table, which name nothing.
fn server_faults(name: &str, findings: &[Finding], is_own: bool) -> Selection {
    let mut shown = Vec::new();
    let mut is_unknown = false;
    for finding in findings {
        match finding.code.audience() {
            None => is_unknown |= matches!(finding.status, Status::Unknown | Status::Broken),
            Some((Extent::Calls | Extent::Lookup, _)) => {
                is_unknown |= is_own && finding.is_broken()
            }
            Some((Extent::Shared, _)) if finding.is_broken() => {
                let mut general = Finding::from(finding.code.clone()).with_status(Status::Broken);
                general.summary = format!("server {name} has a fault: {}", general.summary);
                shown.push(general.fix("Tell the cluster's operator."));
            }
            Some(_) => {}
        }
    }
    (shown, is_unknown.then_some(Status::Unknown))
}

/// Returns the finding that stands for those which the token of a host or a team may not read.
pub fn hidden(is_host: bool, status: Status, subject: &str) -> Finding {
    let finding = if is_host {
        Finding::new(Code::DoctorHidden, format!("{subject} that a host's token may not read"))
    } else {
        Finding::new(Code::DoctorHidden, format!("{subject} that this token may not read"))
            .fix("Ask the partition's administrator or the operator to run consul doctor.")
    };
    finding.with_status(status)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOST: Role<'_> = Role::Host(Some("finance"));

    #[test]
    fn unlisted_code_is_withheld_and_does_not_pass_as_healthy() {
        let team = Role::Team { partition: "finance", reads_agent: false };
        for role in [Role::Host(None), HOST, team] {
            for (partition, is_server) in [("finance", false), ("default", true)] {
                for status in [Status::Unknown, Status::Broken] {
                    let later = Finding::new(Code::decode("disk.later"), "").with_status(status);
                    let shown = role.select(partition, "n1", is_server, vec![later]);
                    assert!(shown.iter().all(|it| it.code == Code::DoctorHidden), "{role:?}");
                    assert_ne!(Status::of(&shown).exit_code(), 0, "{role:?}");
                }
            }
        }
    }

    #[test]
    fn stated_partition_can_only_narrow_the_audience() {
        let about = |partition: &str| {
            vec![Finding { partition: Some(partition.into()), ..Finding::from(Code::ProxyFrozen) }]
        };
        assert_eq!(HOST.select("finance", "n1", false, about("finance")), about("finance"));
        assert!(HOST.select("default", "n1", false, about("finance")).is_empty());
        let withheld = hidden(true, Status::Broken, "n1 has findings");
        assert_eq!(HOST.select("finance", "n1", false, about("default")), [withheld]);
    }

    #[test]
    fn summary_names_no_other_host() {
        let bare = Finding::from(Code::FailureReload);
        let sent = vec![bare.clone().on_host("n2")];
        assert_eq!(Role::Host(None).select("default", "n1", true, sent), [bare]);
    }
}
