//! Findings about the terms of a peering, on either side.

use model::{
    CheckServiceNode, QualifiedName, Timestamp,
    peering::{MemberTerms, Period, PeriodStatus, StoredPeering, UNREACHABLE_HOST},
};
use syntax::shell::quoted;

use crate::{
    commands::tenancy_flag,
    report::{Code, Finding},
};

/// Returns the suspensions and the near end dates of both sides, the broken ones first. `row` must
/// have its live state.
pub fn periods(row: &StoredPeering, now: Timestamp) -> Vec<Finding> {
    let Some(live) = &row.live else { return Vec::new() };
    let peer = &row.peering.name;
    let describe = |period: Period, subject: String| {
        let code = match period.status(now) {
            PeriodStatus::Open => return None,
            PeriodStatus::EndsSoon(_) => Code::TermsEnding,
            PeriodStatus::Overdue(_) => Code::TermsOverdue,
            PeriodStatus::Ended(_) => Code::TermsEnded,
            PeriodStatus::Suspended => Code::TermsSuspended,
        };
        Some(Finding::new(code, format!("{subject} {}", period.notice(now)?)).with_remedy())
    };
    let period = live.terms.as_ref().map(|terms| terms.period()).unwrap_or_default();
    let own = describe(period, format!("the peering with {peer}")).map(|mut finding| {
        if finding.code != Code::TermsSuspended {
            return with_origin(finding, row, |it| it.group.ends_at == period.ends_at);
        }
        let member = live.member_terms.as_deref();
        if let Some(member) = member.filter(|it| it.group.suspended) {
            let group = &member.group.name;
            finding.summary = format!("{} (from {group})", finding.summary);
            finding.details = vec![format!("Resuming {group} affects all of its members.")];
            finding.commands.push(command(row, "resume", group));
        }
        if member.is_none_or(|it| it.own.suspended) {
            finding.commands.push(command(row, "resume", peer));
        }
        finding
    });
    let announced = describe(live.peer_period, format!("{peer} reports that the peering"));
    let mut all: Vec<_> = own.into_iter().chain(announced.map(|it| it.actor(&**peer))).collect();
    all.sort_by_key(|finding| !finding.is_broken());
    all
}

/// Reports a service of the peer that is not on the allow-list.
pub fn not_allowed(row: &StoredPeering, service: &QualifiedName) -> Option<Finding> {
    let allowed = row.live.as_ref()?.terms.as_ref()?.allowed_imports()?;
    (!allowed.contains(&service.case_folded())).then(|| {
        let peer = &row.peering.name;
        let summary = format!("{service} is not on this cluster's allow-list for {peer}");
        let finding = Finding::new(Code::TermsNotAllowed, summary).with_remedy();
        with_origin(finding, row, |it| it.own.imports.is_none() && it.group.imports.is_some())
    })
}

/// Reports an imported service whose only instance is the placeholder for hidden ones.
pub fn hidden(instances: &[CheckServiceNode]) -> Option<Finding> {
    let [only] = instances else { return None };
    (&**only.dial_address(false).0 == UNREACHABLE_HOST).then(|| {
        let peer = &only.service.peer_name;
        let summary = format!("{peer} hides the addresses of {}", only.service.service);
        Finding::new(Code::TermsHidden, summary).with_remedy()
    })
}

/// Names the peer's group in a finding, if the term that causes it is the group's.
pub(crate) fn with_origin(
    mut finding: Finding,
    row: &StoredPeering,
    is_inherited: impl Fn(&MemberTerms) -> bool,
) -> Finding {
    let member = row.live.as_ref().and_then(|live| live.member_terms.as_deref());
    let Some(member) = member.filter(|it| is_inherited(it)) else { return finding };
    let group = &member.group.name;
    finding.summary = format!("{} (from {group})", finding.summary);
    let command = command(row, "terms set", group);
    finding.detail(format!("The term is inherited: `{command}` changes it for all members."))
}

fn command(row: &StoredPeering, verb: &str, name: &str) -> String {
    let flag = tenancy_flag("partition", &row.peering.partition);
    format!("consul peering {verb}{flag} -name {}", quoted(name))
}
