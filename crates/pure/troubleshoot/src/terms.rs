//! Findings about the terms of a peering, on either side.

use model::{
    CheckServiceNode, QualifiedName, Timestamp,
    peering::{MemberTerms, Period, PeriodStatus, StoredPeering, UNREACHABLE_HOST},
};

use crate::{
    commands::{Command, PeeringVerb, Scope},
    report::{Code, Finding},
};

const DAY_NANOS: i64 = 86_400 * 1_000_000_000;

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
        let is_ending = code == Code::TermsEnding;
        let finding = Finding::new(code, format!("{subject} {}", period.notice(now)?));
        Some(if is_ending { finding.about_peering(&row.peering.partition, peer) } else { finding })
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
            finding.remedy.text = format!("Resuming {group} affects all of its members.");
            finding.remedy.push(command(row, PeeringVerb::Resume, group));
        }
        if member.is_none_or(|it| it.own.suspended) {
            finding.remedy.push(command(row, PeeringVerb::Resume, peer));
        }
        finding
    });
    let announced = describe(live.peer_period, format!("{peer} reports that the peering"));
    let mut all: Vec<_> = own.into_iter().chain(announced.map(|it| it.in_peer(&**peer))).collect();
    all.sort_by_key(|finding| !finding.is_broken());
    all
}

/// Reports a service of the peer that is not on the allow-list.
pub fn not_allowed(row: &StoredPeering, service: &QualifiedName) -> Option<Finding> {
    let allowed = row.live.as_ref()?.terms.as_ref()?.allowed_imports()?;
    (!allowed.contains(&service.case_folded())).then(|| {
        let peer = &row.peering.name;
        let summary = format!("{service} is not on this cluster's allow-list for {peer}");
        let finding = Finding::new(Code::TermsNotAllowed, summary);
        with_origin(finding, row, |it| it.own.imports.is_none() && it.group.imports.is_some())
    })
}

/// Adds the commands that let a call to `service` pass the term that `finding` reports. A term of
/// a group or of the peer gets none: changing the first affects other members, and the second
/// needs the peer's name for this cluster.
pub(crate) fn with_repair(
    finding: Finding,
    row: &StoredPeering,
    service: &QualifiedName,
    now: Timestamp,
) -> Finding {
    let Some(live) = &row.live else { return finding };
    let peer: &str = &row.peering.name;
    let member = live.member_terms.as_deref();
    let is_group_open =
        member.is_none_or(|it| !it.group.suspended && it.group.ends_at.is_none_or(|end| end > now));
    if !is_group_open || !finding.remedy.peer.is_empty() {
        return finding;
    }
    let own = member.map(|it| &it.own).or(live.terms.as_deref());
    match finding.code {
        Code::TermsEnded => {
            // The end of the next day in UTC, so that repeated reports print the same command.
            let end = Timestamp((now.0 / DAY_NANOS + 2).saturating_mul(DAY_NANOS));
            finding
                .fix("Only if the peering should continue, extend it, to this or the agreed date.")
                .command(command(row, PeeringVerb::EndAt(end), peer))
                .command(command(row, PeeringVerb::Resume, peer))
        }
        Code::TermsNotAllowed if own.is_some_and(|it| it.imports.is_some() && !it.suspended) => {
            let scope = Scope::partition(&row.peering.partition);
            finding.command(Command::AddImport { scope, peer, service: &service.to_string() })
        }
        _ => finding,
    }
}

/// Returns the effect that the terms have while this cluster has no mesh gateway.
pub fn without_gateway(row: &StoredPeering) -> Option<Finding> {
    let terms = row.live.as_ref()?.terms.as_ref()?;
    (terms.hide_instances || terms.has_limits()).then(|| {
        let peer = &row.peering.name;
        let summary = format!("nothing is exported to {peer}, whose terms need a mesh gateway");
        let finding = Finding::new(Code::TermsNoGateway, summary);
        with_origin(finding, row, |it| it.group.hide_instances || it.group.has_limits())
    })
}

/// Reports an imported service whose only instance is the placeholder for hidden ones.
pub fn hidden(instances: &[CheckServiceNode]) -> Option<Finding> {
    let [only] = instances else { return None };
    (&**only.dial_address(false).0 == UNREACHABLE_HOST).then(|| {
        let peer = &only.service.peer_name;
        let summary = format!("{peer} hides the addresses of {}", only.service.service);
        Finding::new(Code::TermsHidden, summary)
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
    let command = command(row, PeeringVerb::SetTerms, group);
    finding.evidence(format!(
        "The term is inherited. To change it for all members, add its flag to `{command}`."
    ))
}

fn command<'a>(row: &'a StoredPeering, verb: PeeringVerb, name: &'a str) -> Command<'a> {
    Command::Peering { verb, scope: Scope::partition(&row.peering.partition), name }
}
