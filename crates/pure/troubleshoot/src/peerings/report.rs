//! Renders findings as a one-line summary, detail lines and suggested steps.

mod commands;
mod connection;
mod environment;
mod quota;
mod services;
mod shared_credentials;

use model::{
    Elapsed,
    peering::{Finding, Freshness, Step, Verdict},
};

use super::{Findings, ReportContext, status::is_informational};

pub use commands::{DNS_TOKEN_FLAGS, agent_token_command, peering_command};
pub use connection::NO_GATEWAY_WARNING;

/// Maximum number of services that a report lists by name. Further services are only counted.
const MAX_NAMES: usize = 20;

/// Rendered text of one or more findings. `summary` is printed after the peer's name and the
/// verdict.
#[derive(Default)]
pub(super) struct Report {
    pub(super) summary: String,
    pub(super) details: Vec<String>,
    pub(super) steps: Vec<Step>,
}

impl Report {
    fn new(summary: String) -> Self {
        Self { summary, ..Self::default() }
    }

    fn with_detail(mut self, line: impl Into<String>) -> Self {
        self.details.push(line.into());
        self
    }

    fn with_step(mut self, purpose: &str, command: impl Into<String>, remark: &str) -> Self {
        self.steps.push(Step {
            purpose: purpose.to_owned(),
            location: String::new(),
            command: command.into(),
            remark: remark.to_owned(),
        });
        self
    }

    fn with_step_at(mut self, purpose: &str, location: &str, command: impl Into<String>) -> Self {
        self.steps.push(Step {
            purpose: purpose.to_owned(),
            location: location.to_owned(),
            command: command.into(),
            remark: String::new(),
        });
        self
    }

    /// Appends the details and steps of `other`, skipping duplicates.
    fn merge(mut self, other: Self) -> Self {
        for detail in other.details {
            // Keep a repeated line if it is indented, because it continues the line before it.
            if detail.starts_with("  ") || !self.details.contains(&detail) {
                self.details.push(detail);
            }
        }
        for step in other.steps {
            if !self.steps.contains(&step) {
                self.steps.push(step);
            }
        }
        self
    }
}

/// Renders all findings into one report.
pub(super) fn render(verdict: Verdict, found: &Findings, context: &ReportContext<'_>) -> Report {
    let Findings { conclusive: findings, inconclusive } = found;
    let reports =
        findings.iter().chain(inconclusive).map(|finding| render_finding(finding, context));
    let mut report = match verdict {
        Verdict::Ok => {
            let mut healthy = services::render_healthy(context);
            let mut summaries: Vec<_> =
                inconclusive.iter().map(|it| render_finding(it, context).summary).collect();
            summaries.dedup();
            for summary in summaries {
                healthy.summary += &format!("; {summary}");
            }
            reports.fold(healthy, Report::merge)
        }
        Verdict::Impaired => {
            let problems = findings.iter().filter(|finding| !is_informational(finding));
            let mut problems: Vec<String> =
                problems.map(|finding| render_finding(finding, context).summary).collect();
            problems.dedup();
            reports.fold(Report::new(problems.join(", and ")), Report::merge)
        }
        Verdict::Broken | Verdict::Waiting | Verdict::Ended | Verdict::Missing => {
            connection::merge_reports(reports)
        }
    };
    if verdict == Verdict::Broken {
        if let Some(millis) = context.broken_for_ms.filter(|millis| *millis >= 1_000) {
            report.summary += &format!(", for {}", Elapsed(millis));
        }
        report.details.extend(connection::stale_data_notice(context));
        if context.is_dialer {
            report.details.extend(connection::new_token_notice(findings, context));
            let command = context.local_command("retry");
            report = report.with_step("After fixing the cause:", command, "skips the backoff");
        }
    }
    report
}

/// Renders a single finding.
fn render_finding(finding: &Finding, context: &ReportContext<'_>) -> Report {
    match finding {
        Finding::ResourceRejected { .. }
        | Finding::ExportedToUnknownPeer { .. }
        | Finding::ExportsUnregistered { .. }
        | Finding::ExportsCritical { .. }
        | Finding::ImportsCritical { .. }
        | Finding::ExportsUncallable { .. }
        | Finding::ImportsUncallable { .. }
        | Finding::CallsDegraded { .. }
        | Finding::CallsUnchecked { .. }
        | Finding::CallsFailed { .. }
        | Finding::CallsRestricted { .. }
        | Finding::ImportsOutsideMesh { .. }
        | Finding::UpstreamsNotImported { .. }
        | Finding::ChainsBypassed { .. }
        | Finding::ProxiesCritical { .. }
        | Finding::NoAllowingIntention { .. } => services::render_finding(finding, context),
        Finding::CannotWrite { .. }
        | Finding::PeerCannotWrite
        | Finding::EndpointUnreachable { .. }
        | Finding::EndpointUnresponsive { .. }
        | Finding::EndpointsUnchecked { .. }
        | Finding::LoopbackExported { .. }
        | Finding::LoopbackImported { .. }
        | Finding::ExportsOutsideMesh { .. }
        | Finding::DnsTokenDenied => environment::render_finding(finding, context),
        Finding::CompetingDialers { .. }
        | Finding::PreviousSecretInUse
        | Finding::SharedCa { .. }
        | Finding::IndistinguishablePeers { .. }
        | Finding::UnidentifiablePeer => shared_credentials::render_finding(finding, context),
        Finding::QuotaExceeded { .. }
        | Finding::QuotaNearlyFull { .. }
        | Finding::QuotaThrottled { .. } => quota::render_finding(finding, context),
        _ => connection::render_finding(finding, context),
    }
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
fn join_names<'a>(names: impl ExactSizeIterator<Item = &'a str>) -> String {
    let omitted = names.len().saturating_sub(MAX_NAMES);
    let mut text = names.take(MAX_NAMES).collect::<Vec<_>>().join(", ");
    if omitted > 0 {
        text += &format!(" and {omitted} more");
    }
    text
}

/// Formats a count followed by the singular or plural word: `1 service`, `2 services`.
fn pluralize(count: usize, unit: &str) -> String {
    let plural = if count == 1 { "" } else { "s" };
    format!("{count} {unit}{plural}")
}
