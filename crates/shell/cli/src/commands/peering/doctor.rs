//! `consul peering doctor`.

use model::peering::{Diagnosis, Step, Verdict};

use super::{Format, parse_format};
use crate::client::ClientError;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::output::go_json::Layout;
use crate::output::terminal;
use crate::report::{Failure, Report};
use crate::subcommand::{Invocation, Subcommand};

#[derive(Default)]
pub(crate) struct Doctor {
    http: ClientFlags,
    name: String,
    format: String,
}

const USE_DOCTOR: &str =
    "\nWith the token of a namespace, `consul doctor` checks its calls to peers.";
/// Exit code if the diagnosis could not be run.
const EXIT_DIAGNOSIS_FAILED: u8 = 2;

impl Subcommand for Doctor {
    const PAGE: HelpPage = HelpPage {
        path: "peering doctor",
        synopsis: "Diagnose peering problems and suggest fixes",
        usage: &["[options]"],
        about: &[
            "Diagnose problems with cluster peerings. The command tests the connection to each \
             peer, checks the exported and imported services, and prints a one-line status for \
             each peering. For each unhealthy peering, it also describes the problems found and \
             suggests commands to fix them.",
            "$ consul peering doctor",
            "To show the full report for one peering, even if it is healthy:",
            "$ consul peering doctor -name cluster-01",
            "The exit code is 0 if all peerings are healthy, 1 if any has a problem, and 2 if \
             the diagnosis could not be run.",
        ],
    };
    const FLAG_ERROR_EXIT: u8 = EXIT_DIAGNOSIS_FAILED;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT_PARTITION);
        set.string(
            &mut self.name,
            "name",
            "Name of the peering to diagnose. Default: all peerings.",
        );
        set.string(&mut self.format, "format", super::FORMAT_HELP);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let format =
            parse_format(&self.format).map_err(|failure| failure.exit(EXIT_DIAGNOSIS_FAILED))?;
        let client = call
            .client_or(&self.http, ClientFlags::as_host)
            .map_err(|failure| failure.exit(EXIT_DIAGNOSIS_FAILED))?;
        let diagnosis_error = |error: ClientError| {
            let is_denied = matches!(error, ClientError::Status { code: 403, .. });
            let advice = if is_denied && client.has_token() { USE_DOCTOR } else { "" };
            Failure::new(format!("Error diagnosing peerings: {error}{advice}"))
                .exit(EXIT_DIAGNOSIS_FAILED)
        };
        let request = client.get(&format!("/v1/peering/doctor/{}", self.name));
        let response = request.send_ok().await.map_err(diagnosis_error)?;
        let is_single = !self.name.is_empty();
        let diagnoses: Vec<Diagnosis> = if is_single {
            vec![response.json().map_err(diagnosis_error)?]
        } else {
            response.json().map_err(diagnosis_error)?
        };
        let report = match format {
            Format::Json => {
                Report::json(&response.value().map_err(diagnosis_error)?, Layout::Compact)
            }
            Format::Pretty if diagnoses.is_empty() => {
                Report::text("There are no peering connections.")
            }
            Format::Pretty => Report::text(format_diagnoses(&diagnoses, is_single)),
        };
        let is_healthy = diagnoses.iter().all(|diagnosis| diagnosis.verdict.is_healthy());
        Ok(report.exit(u8::from(!is_healthy)))
    }
}

/// Formats one summary line per peering. Details and remediation steps follow if the peering is
/// not `OK` or `verbose` is set.
fn format_diagnoses(diagnoses: &[Diagnosis], verbose: bool) -> String {
    let mut text = String::new();
    for diagnosis in diagnoses {
        let Diagnosis { name, verdict, summary, .. } = diagnosis;
        let label = troubleshoot::peerings::label(diagnosis);
        let gap = if *verdict == Verdict::Impaired { " " } else { "  " };
        text += &terminal::escape_cell(&format!("{name}  {label}{gap}{summary}"));
        text.push('\n');
        if label == "OK" && !verbose {
            continue;
        }
        let paragraphs = [diagnosis.details.clone(), format_steps(&diagnosis.steps)];
        for lines in paragraphs.iter().filter(|lines| !lines.is_empty()) {
            text.push('\n');
            lines.iter().for_each(|line| text += &format!("  {}\n", terminal::escape_cell(line)));
        }
        if diagnoses.len() > 1 {
            text.push('\n');
        }
    }
    text.trim_end().to_owned()
}

/// Formats remediation steps in columns: purpose, where to run the command, the command, and a
/// remark.
fn format_steps(steps: &[Step]) -> Vec<String> {
    let width = |cells: &mut dyn Iterator<Item = &String>| {
        cells.map(|cell| cell.chars().count()).max().unwrap_or(0)
    };
    let location_width = width(&mut steps.iter().map(|step| &step.location));
    let command = |step: &Step| match step.location.as_str() {
        "" => step.command.clone(),
        location => format!("{location:<location_width$}   {}", step.command),
    };
    let commands: Vec<String> = steps.iter().map(command).collect();
    let purpose = width(&mut steps.iter().map(|step| &step.purpose));
    let gap = if purpose == 0 { "" } else { "   " };
    let line = |(step, command): (&Step, &String)| {
        let Step { purpose: purpose_text, remark, .. } = step;
        let width = width(&mut commands.iter());
        format!("{purpose_text:<purpose$}{gap}{command:<width$}   {remark}").trim_end().to_owned()
    };
    steps.iter().zip(&commands).map(line).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::format_diagnoses;

    #[test]
    fn prints_verdict_first_and_aligns_commands() {
        let step = |purpose: &str, location: &str, command: &str, remark: &str| json!({"Purpose": purpose, "Place": location, "Command": command, "Remark": remark});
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
        let mut all: Vec<model::peering::Diagnosis> = serde_json::from_value(all).unwrap();
        assert!(format_diagnoses(&all, false).starts_with("a  UNKNOWN  so it is\n\n  all of it"));
        all[0].findings.clear();
        let steps = "  To end it:   consul x\n               here   consul longer   why";
        let impaired = format!("b  CONNECTED, BUT so it is\n\n  one\n  two\n\n{steps}");
        assert_eq!(format_diagnoses(&all, false), format!("a  OK  so it is\n{impaired}"));
        assert_eq!(
            format_diagnoses(&all[..1], true),
            format!("a  OK  so it is\n\n  all of it\n\n{steps}")
        );
    }
}
