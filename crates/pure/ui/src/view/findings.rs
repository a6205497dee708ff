//! Lists of diagnostic findings, each with its cause, the cluster that must act, and commands.

use std::collections::BTreeSet;

use askama::{Template, filters::HtmlSafe};
use model::peering::{Diagnosis, PeriodStatus, Step, referenced_group};
use troubleshoot::{
    cluster::{ClusterReport, ServerSummary, gaps},
    commands::PeeringVerb,
    peerings,
    report::{Code, Finding, Group, Status},
};

use super::{
    prose::{Prose, sentence},
    remedy::RemedyButton,
};
use crate::{
    context::{Badge, RelativeTime, RenderContext, Tone},
    data::Body,
    page::{PageKind, Tab},
};

/// Maximum number of findings on a page. The equivalent command prints all of them.
const MAX_LISTED_FINDINGS: usize = 50;
/// Maximum number of diagnosed peerings, which are shown above the list of peers.
const MAX_LISTED_PEERINGS: usize = 5;
/// Maximum number of findings above the list of services.
const MAX_BRIEF_FINDINGS: usize = 3;
const END_EFFECT: &str = "Calls stop when the peering ends.";
const ATTENTION: Badge = Badge::small(Tone::Warn, "warning", "Attention");

/// The element ID and the title of a section of a page.
type Section = (&'static str, &'static str);

/// A conclusion, followed by the findings that lead to it.
#[derive(Clone, Debug, Template)]
#[template(path = "findings.html")]
pub(super) struct FindingList {
    mark: Badge,
    headline: String,
    /// The sections that can contradict an OK. `traffic.css` shows those that do in its place.
    sections: &'static [Section],
    rows: Vec<FindingRow>,
    unlisted: usize,
    /// The hops that work, if `rows` has those that do not. They are shown on request.
    passed: Vec<FindingRow>,
    /// The checks that the reader's token does not permit.
    unchecked: Option<String>,
    footnote: String,
    /// Set if the rows are consecutive hops, which are drawn connected.
    is_path: bool,
    /// URL of the whole list, if this one has only summaries.
    full_url: Option<String>,
}

#[derive(Clone, Debug, Template)]
#[template(path = "finding.html")]
pub(super) struct FindingRow {
    mark: Badge,
    /// Name of the peer that the finding is about, if the page is not that peer's.
    subject: String,
    subject_url: String,
    pub(super) summary: Prose,
    pub(super) explanation: Explanation,
}

impl HtmlSafe for FindingRow {}

/// The evidence for a finding, and its remedy.
#[derive(Clone, Debug, Default, Template)]
#[template(path = "explanation.html")]
pub(super) struct Explanation {
    effect: Option<Prose>,
    since: Option<RelativeTime>,
    evidence: Vec<Prose>,
    advice: Option<Prose>,
    steps: Vec<RemedyStep>,
}

impl HtmlSafe for Explanation {}

impl Explanation {
    const fn has_fix(&self) -> bool {
        self.advice.is_some() || !self.steps.is_empty()
    }
}

#[derive(Clone, Debug, Default)]
struct RemedyStep {
    purpose: Option<Prose>,
    /// With a button, the command is shown only on request.
    button: Option<RemedyButton>,
    /// The place and the token with which to run the command.
    instruction: Option<Prose>,
    command: String,
}

pub(super) const fn status_badge(status: Status) -> Badge {
    match status {
        Status::Ok => Badge::small(Tone::Ok, "done", "OK"),
        Status::Warning => Badge::small(Tone::Warn, "warning", "Warning"),
        Status::Broken => Badge::small(Tone::Bad, "critical", "Broken"),
        Status::Unknown => Badge::small(Tone::None, "unknown", "Unknown"),
    }
}

impl FindingList {
    /// Reports that the checks could not run.
    pub(super) fn failed(reason: &str) -> Self {
        Self::new(Status::Unknown, format!("The checks could not run: {reason}"), Vec::new())
    }

    /// Lists the cluster's findings that need attention, most severe first, and its last backup.
    pub(super) fn cluster(context: &RenderContext<'_>, report: &ClusterReport) -> Self {
        let findings = &report.findings;
        let status = Status::of(findings);
        let mut open: Vec<&Finding> =
            findings.iter().filter(|it| it.status != Status::Ok && !gaps::is_gap(it)).collect();
        open.sort_by_key(|finding| std::cmp::Reverse(finding.status.severity()));
        let headline = match open.len() {
            0 if status == Status::Ok => "No problems found.".to_owned(),
            0 => "The diagnosis is incomplete.".to_owned(),
            1 => "1 finding.".to_owned(),
            count => format!("{count} findings."),
        };
        let headline = match &report.scope {
            Some(scope) => format!("{headline} Checked only the servers and {scope}."),
            None => headline,
        };
        let rows = open.into_iter().map(|finding| FindingRow::new(context, finding)).collect();
        let footnote = last_backup(&report.servers);
        let sections: &[Section] = match context.data.page.topic {
            PageKind::Services => &[("list", "Services")],
            _ => &[
                ("traffic", "Traffic"),
                ("tiles", "Health"),
                ("report-servers", "Servers"),
                ("report-peerings", "Peerings"),
            ],
        };
        let list = Self::new(status, headline, rows).yielding_to(sections);
        Self { unchecked: gaps::line(findings), footnote, ..list }
    }

    /// Keeps the verdict and the summaries of the worst findings, and links to the rest.
    pub(super) fn brief(mut self, full_url: String) -> Self {
        self.rows.truncate(MAX_BRIEF_FINDINGS);
        for row in &mut self.rows {
            row.explanation = Explanation::default();
        }
        let full_url = (!self.rows.is_empty()).then_some(full_url);
        Self { full_url, unlisted: 0, footnote: String::new(), ..self }
    }

    /// Lists the hops of a call that need attention, most severe first. Without any, it lists the
    /// whole path.
    pub(super) fn call(context: &RenderContext<'_>, hops: &[Finding]) -> Self {
        let status = if hops.is_empty() { Status::Unknown } else { Status::of(hops) };
        let has_calls = hops.iter().any(|hop| match &hop.code {
            Code::TrafficIdle | Code::TrafficUnreported => false,
            code => matches!(code.group(), Group::Traffic | Group::Request | Group::Inbound),
        });
        let headline = match status {
            Status::Ok if has_calls => "Yes. Every hop works, and real calls succeed.",
            Status::Warning if has_calls => "Yes, with warnings.",
            Status::Ok => "Yes. Every hop works. The application's responses are not checked.",
            Status::Warning => "Yes, with warnings. The application's responses are not checked.",
            Status::Broken => "No. The call fails at the broken hop below.",
            Status::Unknown if recent_calls_succeed(context) => {
                "Recent calls succeed, but not every hop could be checked."
            }
            Status::Unknown => "Nothing is known to be broken, but not every hop was checked.",
        };
        let (passed, mut open): (Vec<_>, Vec<_>) =
            hops.iter().partition(|hop| hop.status == Status::Ok);
        open.sort_by_key(|hop| std::cmp::Reverse(hop.status.severity()));
        let [open, passed]: [Vec<FindingRow>; 2] = [open, passed]
            .map(|hops| hops.into_iter().map(|hop| FindingRow::new(context, hop)).collect());
        if open.is_empty() {
            let list = Self::new(status, headline.to_owned(), passed);
            Self { is_path: true, ..list.yielding_to(&[("pair-status", "Recent calls")]) }
        } else {
            Self { passed, ..Self::new(status, headline.to_owned(), open) }
        }
    }

    /// Lists the peerings that need attention, most severe first.
    pub(super) fn peerings(context: &RenderContext<'_>, diagnoses: &[Diagnosis]) -> Self {
        let status = peerings::status;
        let mut open: Vec<&Diagnosis> =
            diagnoses.iter().filter(|diagnosis| status(diagnosis) != Status::Ok).collect();
        open.sort_by_key(|diagnosis| std::cmp::Reverse(status(diagnosis).severity()));
        // A group without members has a diagnosis too, but is no peering.
        let is_peering = |it: &Diagnosis| referenced_group(&it.name).is_none();
        let faulty = open.iter().filter(|it| is_peering(it)).count();
        let headline = match (faulty, diagnoses.iter().filter(|it| is_peering(it)).count()) {
            (0, _) if !open.is_empty() => "A peer group needs attention.".to_owned(),
            (_, 0) => "There are no peerings to check.".to_owned(),
            (0, _) => "No problems found.".to_owned(),
            (_, 1) => "The peering needs attention.".to_owned(),
            (1, all) => format!("1 of {all} peerings needs attention."),
            (count, all) => format!("{count} of {all} peerings need attention."),
        };
        let worst = diagnoses.iter().map(status).fold(Status::Ok, Status::worse);
        let rows = open.into_iter().map(|diagnosis| diagnosis_row(context, diagnosis)).collect();
        let list = Self::new(worst, headline, rows).truncated(MAX_LISTED_PEERINGS);
        let is_own_page = matches!(context.data.page.topic, PageKind::Peer { .. });
        list.yielding_to(if is_own_page { &[("traffic", "Traffic")] } else { &[] })
    }

    fn yielding_to(self, sections: &'static [Section]) -> Self {
        if self.mark.tone == Tone::Ok { Self { sections, ..self } } else { self }
    }

    fn new(status: Status, headline: String, rows: Vec<FindingRow>) -> Self {
        Self {
            mark: status_badge(status),
            headline,
            sections: &[],
            rows,
            unlisted: 0,
            passed: Vec::new(),
            unchecked: None,
            footnote: String::new(),
            is_path: false,
            full_url: None,
        }
        .truncated(MAX_LISTED_FINDINGS)
    }

    fn truncated(mut self, limit: usize) -> Self {
        self.unlisted += self.rows.len().saturating_sub(limit);
        self.rows.truncate(limit);
        self
    }
}

impl FindingRow {
    pub(super) fn new(context: &RenderContext<'_>, finding: &Finding) -> Self {
        let remedy = &finding.remedy;
        let is_here = remedy.peer.is_empty() && remedy.host.is_empty();
        let here = format!("Run in this cluster ({})", context.local_name());
        let instruction = remedy.instruction().unwrap_or_default();
        let instruction = instruction.replacen("Run in this cluster", &here, 1);
        let step = |(index, command): (usize, &String)| RemedyStep {
            purpose: None,
            button: RemedyButton::for_line(context, command).filter(|_| is_here),
            instruction: prose(context, &instruction).filter(|_| index == 0),
            command: command.clone(),
        };
        let mut steps: Vec<_> = remedy.commands().iter().enumerate().map(step).collect();
        let mut advice = finding.advice().unwrap_or_default();
        if is_here && let button @ Some(_) = near_end_button(context, finding) {
            END_EFFECT.clone_into(&mut advice);
            steps.push(RemedyStep { button, ..RemedyStep::default() });
        }
        if steps.is_empty() && !is_here && (finding.is_broken() || !advice.is_empty()) {
            advice = format!("Act {}. {advice}", remedy.place());
        }
        let now = context.now;
        let since = |at| RelativeTime { at, now, follows_preposition: false, has_date: false };
        let stated = [&*finding.summary, &finding.effect, &advice];
        Self {
            mark: status_badge(finding.status),
            subject: String::new(),
            subject_url: String::new(),
            summary: Prose::new(&sentence(&finding.summary), now),
            explanation: Explanation {
                effect: prose(context, &sentence(&finding.effect).replace(" -> ", " → ")),
                since: finding.since.map(since),
                evidence: evidence(context, &finding.evidence, &stated),
                advice: prose(context, &advice),
                steps,
            },
        }
    }
}

/// Returns `true` if the page's pair has calls in the last minute, none of which failed.
fn recent_calls_succeed(context: &RenderContext<'_>) -> bool {
    let Body::Call(call) = &context.data.body else { return false };
    let recent = call.last_hour.as_ref().and_then(|hour| hour.pair.recent);
    recent.is_some_and(|(status, sample)| {
        status == Status::Ok && sample.calls_per_hour > 0 && sample.failed_per_hour == 0
    })
}

fn prose(context: &RenderContext<'_>, text: &str) -> Option<Prose> {
    (!text.is_empty()).then(|| Prose::new(text, context.now))
}

/// Returns the lines that repeat neither each other nor one of `stated`.
fn evidence(context: &RenderContext<'_>, lines: &[String], stated: &[&str]) -> Vec<Prose> {
    let mut seen: BTreeSet<String> = stated.iter().copied().map(sentence).collect();
    let new = lines
        .iter()
        .filter(|line| !stated.iter().any(|it| restates(line, it)) && seen.insert(sentence(line)));
    new.filter_map(|line| prose(context, line)).collect()
}

/// Returns `true` if `line` ends with the cause in `summary`, and names nothing else.
fn restates(line: &str, summary: &str) -> bool {
    const SEPARATORS: [char; 4] = [' ', ',', ':', '/'];
    const CONNECTIVES: [&str; 6] = ["", "Also", "peering", "with", "calls", "fail"];
    let cause = summary.rsplit(": ").next().unwrap_or_default();
    line.trim_end_matches('.').strip_suffix(cause).is_some_and(|start| {
        let known: Vec<&str> = summary.split(SEPARATORS).chain(CONNECTIVES).collect();
        start.split(SEPARATORS).all(|word| known.contains(&word))
    })
}

/// Returns the button for a near end date that this cluster has set for the page's peer.
pub(super) fn end_date_button(context: &RenderContext<'_>) -> Option<RemedyButton> {
    let Body::Peer(peer) = &context.data.body else { return None };
    match peer.terms.as_ref()?.period().status(context.data.now) {
        PeriodStatus::EndsSoon(end) | PeriodStatus::Ended(end) => {
            RemedyButton::for_peering(context, PeeringVerb::EndAt(end), &peer.name)
        }
        _ => None,
    }
}

/// Returns the button for a near end date that this cluster has set.
fn near_end_button(context: &RenderContext<'_>, finding: &Finding) -> Option<RemedyButton> {
    if finding.code != Code::TermsEnding {
        return None;
    }
    let partition = &context.data.page.location.tenancy.partition;
    let peering = finding.peering.as_ref().filter(|it| it.partition == *partition)?;
    let peer = context.data.peer(&peering.peer)?;
    RemedyButton::for_peering(context, PeeringVerb::EndAt(peer.near_end?), &peer.name)
}

/// Describes the newest scheduled backup. Returns nothing if no server has responded.
fn last_backup(servers: &[ServerSummary]) -> String {
    let backups = servers.iter().filter_map(|it| Some((it.backup_age_seconds?, &it.name)));
    match backups.min() {
        Some((seconds, server)) => {
            let age = match seconds {
                ..120 => format!("{seconds} s"),
                120..7_200 => format!("{} min", seconds / 60),
                _ => format!("{} h", seconds / 3_600),
            };
            format!("Last backup: {age} ago, on {server}.")
        }
        None if servers.iter().all(|server| server.release.is_empty()) => String::new(),
        None => "Last backup: no server reports a scheduled one.".to_owned(),
    }
}

fn diagnosis_row(context: &RenderContext<'_>, diagnosis: &Diagnosis) -> FindingRow {
    let remedy = |step: &Step| {
        let parts = [&step.purpose, &step.location, &step.remark].map(String::as_str);
        let parts: Vec<&str> = parts.into_iter().filter(|part| !part.is_empty()).collect();
        // A location ends in a colon, which already separates it from the remark.
        let purpose = parts.join(" · ").replace(": · ", ": ");
        // A step of release 0.5.0, which has no credential, names its cluster only in its text.
        let is_here = step.credential.is_some() && step.peer.is_empty() && step.host.is_empty();
        RemedyStep {
            purpose: prose(context, &purpose),
            button: RemedyButton::for_line(context, &step.command).filter(|_| is_here),
            instruction: None,
            command: step.command.clone(),
        }
    };
    let mut row = FindingRow {
        mark: status_badge(peerings::status(diagnosis)),
        subject: String::new(),
        subject_url: String::new(),
        summary: Prose::new(&sentence(&diagnosis.summary), context.now),
        explanation: Explanation::default(),
    };
    // With many peers the remedies would bury the list, so only a peer's own page shows them.
    let has_page = context.data.peer(&diagnosis.name).is_some();
    let is_own_page = matches!(context.data.page.topic, PageKind::Peer { .. });
    if !is_own_page {
        row.subject = diagnosis.name.to_string();
    }
    if has_page && !is_own_page {
        row.subject_url = context.peer_url(&diagnosis.name, Tab::Overview);
    } else {
        let steps = &mut row.explanation.steps;
        steps.extend(diagnosis.steps.iter().map(remedy));
        let mut stated = vec![diagnosis.summary.as_str()];
        let advice = Code::TermsEnding.advice();
        if diagnosis.findings.iter().any(|it| peerings::code(it) == Code::TermsEnding)
            && let button @ Some(_) = end_date_button(context)
        {
            let purpose = prose(context, END_EFFECT);
            steps.push(RemedyStep { purpose, button, ..RemedyStep::default() });
            stated.push(&advice);
        }
        row.explanation.evidence = evidence(context, &diagnosis.details, &stated);
    }
    row
}
