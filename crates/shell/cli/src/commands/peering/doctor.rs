//! `consul peering doctor`.

use model::peering::{Diagnosis, Step, Verdict};

use super::{Format, format};
use crate::client::ClientError;
use crate::client::flags::{ClientFlags, Groups};
use crate::goflag::FlagSet;
use crate::help::Page;
use crate::output::go_json::Layout;
use crate::output::terminal;
use crate::report::{Failure, Report};
use crate::verb::{Call, Verb};

#[derive(Default)]
pub(crate) struct Doctor {
    http: ClientFlags,
    name: String,
    format: String,
}

/// Exit code if the diagnosis could not be run.
const BLIND: u8 = 2;

impl Verb for Doctor {
    const PAGE: Page = Page {
        path: "peering doctor",
        synopsis: "Diagnose peering problems and suggest fixes",
        usage: &["[options]"],
        about: &[
            "Test the connection to each peer, check the exported and imported services, and \
             print a one-line status for each peering. Unhealthy peerings are followed by the \
             findings and by commands to fix them.",
            "$ consul peering doctor",
            "To show the full report for one peering, even if it is healthy:",
            "$ consul peering doctor -name cluster-01",
            "The exit code is 0 if all peerings are healthy, 1 if any has a problem, and 2 if \
             the diagnosis could not be run.",
        ],
    };
    const FLAG_ERROR_EXIT: u8 = BLIND;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, Groups::CP);
        set.string(&mut self.name, "name", "Diagnose only this peering. Default: all peerings.");
        set.string(&mut self.format, "format", super::FORMAT);
    }

    async fn run(self, call: &mut Call<'_>) -> Result<Report, Failure> {
        let format = format(&self.format).map_err(|failure| failure.exit(BLIND))?;
        let client = call.client(&self.http).map_err(|failure| failure.exit(BLIND))?;
        let blind = |error: ClientError| {
            Failure::new(format!("Error diagnosing peerings: {error}")).exit(BLIND)
        };
        let request = client.get(&format!("/v1/peering/doctor/{}", self.name));
        let answer = request.send_ok().await.map_err(blind)?;
        let is_one = !self.name.is_empty();
        let found: Vec<Diagnosis> = match is_one {
            true => vec![answer.json().map_err(blind)?],
            false => answer.json().map_err(blind)?,
        };
        let report = match format {
            Format::Json => Report::json(&answer.value().map_err(blind)?, Layout::Compact),
            Format::Pretty if found.is_empty() => Report::text("There are no peering connections."),
            Format::Pretty => Report::text(told(&found, is_one)),
        };
        let is_healthy = found.iter().all(|one| one.verdict.is_healthy());
        Ok(report.exit(u8::from(!is_healthy)))
    }
}

/// Formats one line per peering, followed by details and steps if it is unhealthy or `in_full` is
/// set.
fn told(found: &[Diagnosis], in_full: bool) -> String {
    let mut text = String::new();
    for one in found {
        let Diagnosis { name, verdict, summary, .. } = one;
        let gap = if *verdict == Verdict::Impaired { " " } else { "  " };
        text += &terminal::cell(&format!("{name}  {verdict}{gap}{summary}"));
        text.push('\n');
        if verdict.is_healthy() && !in_full {
            continue;
        }
        let paragraphs = [one.details.clone(), steps(&one.steps)];
        for lines in paragraphs.iter().filter(|lines| !lines.is_empty()) {
            text.push('\n');
            lines.iter().for_each(|line| text += &format!("  {}\n", terminal::cell(line)));
        }
        if found.len() > 1 {
            text.push('\n');
        }
    }
    text.trim_end().to_owned()
}

/// Formats remediation steps in columns: purpose, where to run the command, the command, and a
/// remark.
fn steps(steps: &[Step]) -> Vec<String> {
    let width = |cells: &mut dyn Iterator<Item = &String>| {
        cells.map(|cell| cell.chars().count()).max().unwrap_or(0)
    };
    let place = width(&mut steps.iter().map(|step| &step.place));
    let command = |step: &Step| match step.place.as_str() {
        "" => step.command.clone(),
        at => format!("{at:<place$}   {}", step.command),
    };
    let commands: Vec<String> = steps.iter().map(command).collect();
    let purpose = width(&mut steps.iter().map(|step| &step.purpose));
    let gap = if purpose == 0 { "" } else { "   " };
    let line = |(step, command): (&Step, &String)| {
        let Step { purpose: words, remark, .. } = step;
        let width = width(&mut commands.iter());
        format!("{words:<purpose$}{gap}{command:<width$}   {remark}").trim_end().to_owned()
    };
    steps.iter().zip(&commands).map(line).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::told;

    #[test]
    fn prints_verdict_first_and_aligns_commands() {
        let step = |purpose: &str, place: &str, command: &str, remark: &str| json!({"Purpose": purpose, "Place": place, "Command": command, "Remark": remark});
        let diagnosis = |name: &str, verdict: &str, details: serde_json::Value| {
            json!({
                "Name": name, "Verdict": verdict, "Summary": "so it is", "Details": details,
                "Steps": [step("To end it:", "", "consul x", ""), step("", "here", "consul longer", "why")],
                "Findings": [{"Kind": "FromTheFuture", "Address": "a"}],
                "Addresses": [], "Imported": [], "Exported": [],
            })
        };
        let all = json!([
            diagnosis("a", "OK", json!(["all of it"])),
            diagnosis("b", "IMPAIRED", json!(["one", "two"])),
        ]);
        let all: Vec<model::peering::Diagnosis> = serde_json::from_value(all).unwrap();
        let steps = "  To end it:   consul x\n               here   consul longer   why";
        let sick = format!("b  CONNECTED, BUT so it is\n\n  one\n  two\n\n{steps}");
        assert_eq!(told(&all, false), format!("a  OK  so it is\n{sick}"));
        assert_eq!(told(&all[..1], true), format!("a  OK  so it is\n\n  all of it\n\n{steps}"));
    }
}
