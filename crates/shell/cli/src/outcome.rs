//! Output of the set-up commands: the steps taken, a diagnosis and the next step, as text or JSON.

use serde::Serialize;
use serde_json::{Map, Value, json};
use troubleshoot::report::{Finding, Status};

use crate::goflag::FlagSet;
use crate::output::findings::format_local_findings;
use crate::output::go_json::Layout;
use crate::output::terminal::escape_line;
use crate::report::{Failure, Report};

/// The flags `-dry-run` and `-format`.
#[derive(Default)]
pub(crate) struct OutcomeFlags {
    dry_run: bool,
    format: String,
}

impl OutcomeFlags {
    pub(crate) fn bind<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        set.switch(&mut self.dry_run, "dry-run", "Print the planned steps, and change nothing.");
        set.string(&mut self.format, "format", "Output format: pretty or json. Default: pretty.");
    }

    /// Validates the flags and returns an empty outcome.
    pub(crate) fn start(&self) -> Result<Outcome, Failure> {
        match self.format.as_str() {
            "" | "pretty" => Ok(Outcome::new(self.dry_run, false)),
            "json" => Ok(Outcome::new(self.dry_run, true)),
            _ => Err(Failure::new("Invalid format, valid formats are {pretty|json}")),
        }
    }
}

#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "lowercase")]
enum StepState {
    Done,
    Unchanged,
    Planned,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Step {
    state: StepState,
    summary: String,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct NextStep {
    summary: String,
    command: String,
}

/// The result of a command that can be repeated.
#[derive(Default)]
pub(crate) struct Outcome {
    dry_run: bool,
    is_json: bool,
    steps: Vec<Step>,
    findings: Vec<Finding>,
    next: Vec<NextStep>,
    fields: Map<String, Value>,
}

impl Outcome {
    pub(crate) fn new(dry_run: bool, is_json: bool) -> Self {
        Self { dry_run, is_json, ..Self::default() }
    }

    pub(crate) const fn is_dry_run(&self) -> bool {
        self.dry_run
    }

    /// Records a step, and returns `true` if the caller must perform it: it is needed, and this is
    /// not a dry run.
    ///
    /// Write `summary` in the imperative, such as "Write FILE", because the same text is shown
    /// whether the step is planned, done or unchanged.
    pub(crate) fn step(&mut self, is_needed: bool, summary: impl Into<String>) -> bool {
        let state = match (is_needed, self.dry_run) {
            (false, _) => StepState::Unchanged,
            (true, true) => StepState::Planned,
            (true, false) => StepState::Done,
        };
        self.steps.push(Step { state, summary: summary.into() });
        matches!(state, StepState::Done)
    }

    /// Returns `true` if no step was needed.
    pub(crate) fn is_unchanged(&self) -> bool {
        self.steps.iter().all(|step| matches!(step.state, StepState::Unchanged))
    }

    /// Removes the last step, which could not be performed.
    pub(crate) fn retract_step(&mut self) {
        self.steps.pop();
    }

    pub(crate) fn finding(&mut self, finding: Finding) {
        self.findings.push(finding);
    }

    /// Adds a next step. Quote the arguments of `command` with [`syntax::shell::quoted`].
    pub(crate) fn next(&mut self, summary: impl Into<String>, command: impl Into<String>) {
        self.next.push(NextStep { summary: summary.into(), command: command.into() });
    }

    /// Adds a top-level field to the JSON output. The text omits it.
    pub(crate) fn field(&mut self, name: &str, value: impl Into<Value>) {
        self.fields.insert(name.to_owned(), value.into());
    }

    pub(crate) fn status(&self) -> Status {
        Status::of(&self.findings)
    }

    /// Returns the output, with exit code 1 if a finding is broken. JSON takes a single line, so
    /// that a script can read it from a command that keeps running.
    pub(crate) fn report(&self) -> Report {
        let report = if self.is_json {
            Report::json(&self.json(), Layout::Compact)
        } else {
            Report::text(self.text())
        };
        report.exit(u8::from(self.status() == Status::Broken))
    }

    pub(crate) fn json(&self) -> Value {
        let mut fields = self.fields.clone();
        let shared = [
            ("DryRun", json!(self.dry_run)),
            ("Status", json!(self.status())),
            ("Steps", json!(self.steps)),
            ("Findings", json!(self.findings)),
            ("Next", json!(self.next)),
        ];
        fields.extend(shared.map(|(name, value)| (name.to_owned(), value)));
        Value::Object(fields)
    }

    pub(crate) fn text(&self) -> String {
        let steps = self.steps.iter().map(|step| {
            let state = match step.state {
                StepState::Done => "done",
                StepState::Unchanged => "unchanged",
                StepState::Planned => "planned",
            };
            format!("{state:<11}{}", escape_line(&step.summary))
        });
        let mut blocks =
            vec![steps.collect::<Vec<_>>().join("\n"), format_local_findings(&self.findings)];
        blocks.extend(self.next.iter().map(|next| {
            format!("{}:\n  {}", escape_line(&next.summary), escape_line(&next.command))
        }));
        if self.dry_run {
            blocks.push("Nothing was changed. Repeat the command without -dry-run.".to_owned());
        }
        blocks.retain(|block| !block.is_empty());
        blocks.join("\n\n")
    }
}

#[cfg(test)]
mod tests {
    use troubleshoot::report::Code;

    use super::*;

    #[test]
    fn prints_steps_diagnosis_and_next_step() {
        let mut outcome = Outcome::new(false, false);
        assert!(outcome.step(true, "Write a\nb"));
        assert!(!outcome.step(false, "Start"));
        outcome.finding(Finding::new(Code::SetupNotReady, "down"));
        outcome.next("Check", "consul doctor");
        let text = "done       Write a\\nb\nunchanged  Start\n\nBROKEN   down\n  Fix       \
                    Repeat the command to check it again.\n\nCheck:\n  consul doctor";
        assert_eq!(outcome.report(), Report::text(text).exit(1));
    }

    #[test]
    fn dry_run_performs_no_step() {
        let mut outcome = Outcome::new(true, true);
        assert!(!outcome.step(true, "Write"));
        assert_eq!(outcome.json()["Steps"], json!([{"State": "planned", "Summary": "Write"}]));
    }
}
