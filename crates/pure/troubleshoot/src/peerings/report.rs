//! Renders findings as a one-line summary, detail lines and suggested steps.

mod commands;
mod connection;
mod quota;

use std::fmt;

use model::{
    Elapsed, Str,
    peering::{Diagnosis, Finding, Freshness, ServiceHealth, Step, Verdict},
};

use super::{
    Findings, ReportContext,
    status::{code, effect_on_calls, is_informational, needs_action},
    steps::{AFTER_REPAIR, describe_step, from_remedy, place},
};
use crate::{
    commands::{Command, PeeringVerb},
    report,
};

pub use commands::peering_command;
pub(super) use commands::with_export_steps;
pub use connection::NO_GATEWAY_WARNING;
pub(super) use connection::{render_finding as render_connection, split_host_port};
pub(super) use quota::render_finding as render_quota;

/// Maximum number of services that a report lists by name. Further services are only counted.
pub(super) const MAX_NAMES: usize = 20;

/// Rendered text of one or more findings. `summary` is printed after the peer's name and the
/// verdict.
#[derive(Default)]
pub(super) struct Report {
    pub(super) summary: String,
    pub(super) details: Vec<String>,
    pub(super) steps: Vec<Step>,
}

impl Report {
    pub(super) fn new(summary: String) -> Self {
        Self { summary, ..Self::default() }
    }

    /// Renders a finding of the trace or of a proxy in its own words.
    pub(super) fn of(finding: &report::Finding) -> Self {
        let steps = from_remedy(&finding.remedy);
        Self { steps, ..Self::new(finding.summary.clone()).with_lines(finding.details()) }
    }

    /// Adds up to [`MAX_NAMES`] details, followed by the number of omitted ones.
    pub(super) fn with_lines(mut self, lines: impl IntoIterator<Item = String>) -> Self {
        let mut lines = lines.into_iter();
        self.details.extend(lines.by_ref().take(MAX_NAMES));
        let omitted = lines.count();
        self.details.extend((omitted > 0).then(|| format!("and {omitted} more")));
        self
    }

    pub(super) fn with_cause(self, services: &[Str], cause: &str) -> Self {
        self.with_detail(format!("{}: {cause}.", join_names(services.iter())))
    }

    pub(super) fn with_detail(mut self, line: impl Into<String>) -> Self {
        self.details.push(line.into());
        self
    }

    pub(super) fn with_step(mut self, purpose: &str, command: Command<'_>, remark: &str) -> Self {
        self.steps.push(Step {
            purpose: purpose.to_owned(),
            command: command.to_string(),
            remark: remark.to_owned(),
            credential: Some(command.credential()),
            ..Step::default()
        });
        self
    }

    /// Adds a step that runs in `peer`, or here if that is empty.
    pub(super) fn with_step_in(self, peer: &str, command: Command<'_>, remark: &str) -> Self {
        self.with_step(&place("", peer), command, remark).in_peer(peer)
    }

    /// Records that the last step runs in `peer`, which its purpose already says.
    pub(super) fn in_peer(mut self, peer: &str) -> Self {
        if let Some(step) = self.steps.last_mut() {
            peer.clone_into(&mut step.peer);
        }
        self
    }

    /// Names the cluster in which the last step runs: `peer`, or this one if that is empty.
    pub(super) fn at(mut self, peer: &str) -> Self {
        if let Some(step) = self.steps.last_mut() {
            step.location = if peer.is_empty() { "here".to_owned() } else { format!("on {peer}") };
        }
        self.in_peer(peer)
    }

    /// Returns a diagnosis without the state, addresses and services of a peering.
    pub(super) fn into_diagnosis(self, partition: &Str, name: &Str, verdict: Verdict) -> Diagnosis {
        Diagnosis {
            name: name.clone(),
            partition: partition.clone(),
            verdict,
            summary: self.summary,
            details: self.details,
            steps: self.steps,
            findings: Vec::new(),
            state: None,
            addresses: Vec::new(),
            broken_for_ms: None,
            imported: Vec::new(),
            exported: Vec::new(),
        }
    }

    /// Appends `other`, skipping duplicates. The steps of another cause become details.
    pub(super) fn merge(mut self, mut other: Self, is_same_cause: bool) -> Self {
        other.steps.retain(|it| !self.steps.contains(it));
        if is_same_cause {
            self.steps.append(&mut other.steps);
        }
        other.details.extend(other.steps.iter().map(describe_step));
        for detail in other.details {
            if !self.details.contains(&detail) {
                self.details.push(detail);
            }
        }
        self
    }
}

/// Merges reports. The first cause gives the summary and the steps, and the others become details.
pub(super) fn merge_reports(reports: impl Iterator<Item = (report::Code, Report)>) -> Report {
    let mut merged = Report::default();
    let mut first = None;
    for (code, mut report) in reports {
        if merged.summary.is_empty() {
            merged.summary.clone_from(&report.summary);
            first = Some(code.clone());
        }
        let is_new = !merged.summary.ends_with(&report.summary);
        if is_new {
            report.details.insert(0, format!("Also, {}.", report.summary));
        }
        merged = merged.merge(report, !is_new && first == Some(code));
    }
    merged
}

/// Renders all findings into one report, with the worst first, and returns them in that order.
pub(super) fn render(verdict: Verdict, found: Findings<'_>) -> (Report, Vec<Finding>) {
    let Findings { context, mut conclusive, inconclusive } = found;
    let mut caveats: Vec<_> =
        inconclusive.iter().filter(|(_, it)| !it.summary.is_empty()).collect();
    caveats.sort_by_key(|(it, _)| !needs_action(it));
    let has_warning = caveats.iter().any(|(it, _)| needs_action(it));
    let mut caveats: Vec<String> = caveats.iter().map(|(_, it)| it.summary.clone()).collect();
    if verdict == Verdict::Impaired {
        conclusive.sort_by_key(|(it, _)| {
            // A suspension is first on every call's path, even if it is only a warning.
            let is_open = code(it) != report::Code::TermsSuspended;
            // A call names the cause of an unhealthy import, also while it is idle.
            let is_call = matches!(it, Finding::CallsFailed { .. });
            let effect = if is_call { report::Status::Broken } else { effect_on_calls(it) };
            (is_open, is_informational(it), std::cmp::Reverse(effect.severity()))
        });
    }
    let (findings, reports): (Vec<_>, Vec<_>) = conclusive.into_iter().chain(inconclusive).unzip();
    let reports = findings.iter().map(code).zip(reports);
    let mut report = if verdict == Verdict::Ok {
        let mut healthy = render_healthy(context);
        if findings.iter().any(needs_action) {
            healthy.details.clear();
        }
        if !has_warning {
            caveats.insert(0, healthy.summary);
        }
        caveats.dedup();
        let first = findings.iter().find(|it| needs_action(it));
        let first = first.or_else(|| findings.iter().find(|it| !is_informational(it))).map(code);
        let start = Report { summary: caveats.join("; "), ..healthy };
        reports.fold(start, |all, (code, it)| all.merge(it, first == Some(code)))
    } else {
        merge_reports(reports)
    };
    if verdict == Verdict::Broken {
        if let Some(millis) = context.broken_for_ms.filter(|millis| *millis >= 1_000) {
            report.summary += &format!(", for {}", Elapsed(millis));
        }
        let is_gateway_cut_off = findings.iter().any(|finding| {
            is_at_gateway_proxy(finding) || code(finding) == report::Code::TunnelHubUnreachable
        });
        report.details.extend(connection::imports_notice(context, is_gateway_cut_off));
        if context.is_dialer && !findings.iter().any(is_at_gateway_proxy) {
            report.details.extend(connection::new_token_notice(&findings, context));
            let command = context.local_command(PeeringVerb::Retry);
            report = report.with_step(AFTER_REPAIR, command, "skips the backoff");
        }
    }
    (report, findings)
}

/// Returns `true` for a fault of a site's HTTP proxy, after whose repair the gateway redials.
fn is_at_gateway_proxy(finding: &Finding) -> bool {
    matches!(
        code(finding),
        report::Code::TunnelProxyUnreachable
            | report::Code::TunnelProxyUnauthorized
            | report::Code::TunnelProxyRefused
    )
}

/// Renders the report for a healthy peering, including the DNS names of the imported services.
fn render_healthy(context: &ReportContext<'_>) -> Report {
    let counts = match (context.imported.len(), context.exported.len()) {
        (0, 0) => "nothing is exported yet".to_owned(),
        (0, exported) => format!("{} exported to it", pluralize(exported, "service")),
        (imported, 0) => pluralize(imported, "service"),
        (imported, exported) => {
            format!("{}, {exported} exported to it", pluralize(imported, "service"))
        }
    };
    let freshness = describe_freshness(context).map(|it| format!(", {it}"));
    let all = context.imported.iter().chain(context.exported);
    let width = all.map(|it| it.name.chars().count()).max().unwrap_or_default();
    let row = |ServiceHealth { name, healthy, instances, dns }: &ServiceHealth| {
        let location = if dns.is_empty() { "exported" } else { &**dns };
        format!("{:<width$}   {healthy} of {instances} healthy   {location}", &**name)
    };
    let report = Report::new(counts + &freshness.unwrap_or_default());
    let mut report = report.with_lines(context.imported.iter().map(row));
    report = report.with_lines(context.exported.iter().map(row));
    let denied = "This agent's DNS token cannot read these DNS names.";
    report.details.extend(context.is_dns_denied.then(|| denied.to_owned()));
    report
}

/// Describes the age of imported data, for example `verified complete 4 s ago`. For a peer that
/// sends no freshness proofs, the text is `last heard from 4 s ago`.
fn describe_freshness(context: &ReportContext<'_>) -> Option<String> {
    let freshness = context.freshness?;
    let age = Elapsed(freshness.age_millis(context.now).cast_unsigned() / 1_000 * 1_000);
    Some(match freshness {
        Freshness::Verified { .. } => format!("verified complete {age} ago"),
        Freshness::Unverified { .. } => format!("last heard from {age} ago"),
    })
}

/// Joins up to [`MAX_NAMES`] names with commas and appends the number of omitted names.
pub(super) fn join_names(names: impl ExactSizeIterator<Item = impl fmt::Display>) -> String {
    let omitted = names.len().saturating_sub(MAX_NAMES);
    let text = names.take(MAX_NAMES).map(|it| it.to_string()).collect::<Vec<_>>().join(", ");
    if omitted > 0 { format!("{text} and {omitted} more") } else { text }
}

/// Formats a count followed by the singular or plural word: `1 service`, `2 services`.
pub(super) fn pluralize(count: usize, unit: &str) -> String {
    let plural = if count == 1 { "" } else { "s" };
    format!("{count} {unit}{plural}")
}

/// Formats a summary such as `1 of 3 exports has no service`.
pub(super) fn ratio(affected: usize, total: usize, unit: &str, missing: &str) -> String {
    let verb = if affected == 1 { "has" } else { "have" };
    format!("{affected} of {total} {unit}s {verb} no {missing}")
}
