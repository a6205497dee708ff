//! The words for what was found: one line that says it, what follows from it, and what to do.

mod commands;
mod link;
mod services;

use model::{
    Elapsed,
    peering::{Finding, Freshness, Step, Verdict},
};

use super::{Known, is_a_remark};

pub use commands::peering_command;

/// Number of services that are named; the others are counted.
const MAX_NAMES: usize = 20;

/// Findings in words. Of a single one, `summary` goes on after the peer's name and the verdict.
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

    /// Takes over what the other one says below the first line, unless it is said already.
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

/// All of it.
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
            told = told.step("When that is mended:", command, "connects at once");
        }
    }
    told
}

/// One finding.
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

/// `proved complete 4 s ago`, or of a peer that gives no proofs, `heard 4 s ago`.
fn fresh(known: &Known<'_>) -> Option<String> {
    let freshness = known.freshness?;
    let age = Elapsed(freshness.age_millis(known.now).cast_unsigned() / 1_000 * 1_000);
    Some(match freshness {
        Freshness::Verified { .. } => format!("proved complete {age} ago"),
        Freshness::Heard { .. } => format!("heard {age} ago"),
    })
}

/// `web`; `api, web`; at most [`MAX_NAMES`].
fn listed<'a>(names: impl ExactSizeIterator<Item = &'a str>) -> String {
    let more = names.len().saturating_sub(MAX_NAMES);
    let mut text = names.take(MAX_NAMES).collect::<Vec<_>>().join(", ");
    if more > 0 {
        text += &format!(" and {more} more");
    }
    text
}

/// `1 service`, `2 services`.
fn count(number: usize, noun: &str) -> String {
    let plural = if number == 1 { "" } else { "s" };
    format!("{number} {noun}{plural}")
}
