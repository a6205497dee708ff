//! Findings about the terms of a peering, on either side.

use model::{
    CheckServiceNode, QualifiedName, Timestamp,
    peering::{Period, PeriodStatus, StoredPeering, UNREACHABLE_HOST},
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
    let own = describe(period, format!("the peering with {peer}")).map(|finding| {
        let is_lifted_by_resume = finding.code == Code::TermsSuspended;
        if is_lifted_by_resume { finding.command(command(row, "resume")) } else { finding }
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
        Finding::new(Code::TermsNotAllowed, summary).with_remedy()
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

fn command(row: &StoredPeering, verb: &str) -> String {
    let flag = tenancy_flag("partition", &row.peering.partition);
    format!("consul peering {verb}{flag} -name {}", quoted(&row.peering.name))
}
