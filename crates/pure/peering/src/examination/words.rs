//! Renders findings as a one-line summary, detail lines and suggested steps.

mod commands;
mod link;
mod services;

use model::{
    Elapsed,
    peering::{Finding, Freshness, Step, Verdict},
};

use super::{Known, is_a_remark};

pub use commands::peering_command;

/// Maximum number of services listed by name. The rest are only counted.
const MAX_NAMES: usize = 20;

/// Rendered text of one or more findings. `summary` is printed after the peer's name and the
/// verdict.
#[derive(Default)]
pub(super) struct Told {
    pub(super) summary: String,
    pub(super) details: Vec<String>,
    pub(super) steps: Vec<Step>,
}

impl Told {
    fn new(summary: String) -> Self {
        Self { summary, ..Self::default() }
    }

    fn detail(mut self, line: impl Into<String>) -> Self {
        self.details.push(line.into());
        self
    }

    fn step(mut self, purpose: &str, command: impl Into<String>, remark: &str) -> Self {
        self.steps.push(Step {
            purpose: purpose.to_owned(),
            place: String::new(),
            command: command.into(),
            remark: remark.to_owned(),
        });
        self
    }

    fn step_at(mut self, purpose: &str, place: &str, command: impl Into<String>) -> Self {
        self.steps.push(Step {
            purpose: purpose.to_owned(),
            place: place.to_owned(),
            command: command.into(),
            remark: String::new(),
        });
        self
    }

    /// Appends the details and steps of `other`, skipping duplicates.
    fn with(mut self, other: Self) -> Self {
        for detail in other.details {
            if !self.details.contains(&detail) {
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
pub(super) fn tell(verdict: Verdict, findings: &[Finding], known: &Known<'_>) -> Told {
    let each = findings.iter().map(|finding| words(finding, known));
    let mut told = match verdict {
        Verdict::Ok => each.fold(services::all_is_well(known), Told::with),
        Verdict::Impaired => {
            let faults = findings.iter().filter(|finding| !is_a_remark(finding));
            let faults: Vec<String> = faults.map(|one| words(one, known).summary).collect();
            each.fold(Told::new(faults.join(", and ")), Told::with)
        }
        Verdict::Broken | Verdict::Waiting | Verdict::Ended | Verdict::Missing => link::of(each),
    };
    if verdict == Verdict::Broken {
        if let Some(millis) = known.broken_for_ms.filter(|millis| *millis >= 1_000) {
            told.summary += &format!(", for {}", Elapsed(millis));
        }
        told.details.extend(link::still_served(known));
        if known.dials {
            let command = known.here("retry");
            told = told.step("After fixing it:", command, "skips the backoff");
        }
    }
    told
}

/// Renders a single finding.
fn words(finding: &Finding, known: &Known<'_>) -> Told {
    match finding {
        Finding::Rejected { .. }
        | Finding::NoPeering { .. }
        | Finding::ExportsNothing { .. }
        | Finding::ExportsCritical { .. }
        | Finding::ImportsCritical { .. }
        | Finding::NobodyMayCall { .. } => services::words(finding, known),
        _ => link::words(finding, known),
    }
}

/// Describes the age of imported data: `verified complete 4 s ago`, or `last heard from 4 s ago`
/// for a peer that sends no proofs.
fn fresh(known: &Known<'_>) -> Option<String> {
    let freshness = known.freshness?;
    let age = Elapsed(freshness.age_millis(known.now).cast_unsigned() / 1_000 * 1_000);
    Some(match freshness {
        Freshness::Verified { .. } => format!("verified complete {age} ago"),
        Freshness::Heard { .. } => format!("last heard from {age} ago"),
    })
}

/// Joins up to [`MAX_NAMES`] names with commas and appends a count of the rest.
fn listed<'a>(names: impl ExactSizeIterator<Item = &'a str>) -> String {
    let more = names.len().saturating_sub(MAX_NAMES);
    let mut text = names.take(MAX_NAMES).collect::<Vec<_>>().join(", ");
    if more > 0 {
        text += &format!(" and {more} more");
    }
    text
}

/// Formats a count with its noun: `1 service`, `2 services`.
fn count(number: usize, noun: &str) -> String {
    let plural = if number == 1 { "" } else { "s" };
    format!("{number} {noun}{plural}")
}
