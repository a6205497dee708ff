//! `consul doctor`.

use troubleshoot::cluster::{ClusterReport, ServerSummary, list_names};
use troubleshoot::report::{EXIT_COULD_NOT_RUN, Status};

use crate::client::ClientError;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::output::findings::format_local_findings;
use crate::output::go_json::Layout;
use crate::output::{columns, terminal};
use crate::report::{Failure, Report};
use crate::subcommand::{Invocation, Subcommand};

#[derive(Default)]
pub(crate) struct Doctor {
    http: ClientFlags,
    format: String,
}

impl Subcommand for Doctor {
    const PAGE: HelpPage = HelpPage {
        path: "doctor",
        synopsis: "Diagnose the cluster and suggest fixes",
        usage: &["[options]"],
        about: &[
            "Check every agent of the cluster: quorum and failure tolerance, replication, \
             connections, disk space, clocks, certificates, tokens, gossip keys, versions, unsafe \
             settings and lasting failures in the logs. The command works on any agent, also \
             without a leader, and prints the cause and the remedy of each problem.",
            "$ consul doctor",
            "With ACLs, the token needs operator:read. A complete diagnosis also needs agent:read, \
             node:read, keyring:read and acl:read.",
            "The exit code is 0 if there are no findings or only warnings, 1 if something is \
             broken, 2 if the diagnosis could not be run, and 3 if nothing is broken but \
             something could not be checked.",
        ],
    };
    const FLAG_ERROR_EXIT: u8 = EXIT_COULD_NOT_RUN;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT);
        set.string(&mut self.format, "format", "Output format: pretty or json. Default: pretty.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let is_json = match self.format.as_str() {
            "" | "pretty" => false,
            "json" => true,
            _ => {
                let failure = Failure::new("Invalid format, valid formats are {pretty|json}");
                return Err(failure.exit(EXIT_COULD_NOT_RUN));
            }
        };
        let client = call.client(&self.http).map_err(|failure| failure.exit(EXIT_COULD_NOT_RUN))?;
        let failed = |error: ClientError| {
            let cause = match error {
                ClientError::Status { code: 404, .. } => {
                    "the agent does not support this command; upgrade it, or ask another agent \
                     with -http-addr"
                        .to_owned()
                }
                error => error.to_string(),
            };
            Failure::new(format!("Error diagnosing the cluster: {cause}")).exit(EXIT_COULD_NOT_RUN)
        };
        let response = client.get("/v1/operator/doctor").send_ok().await.map_err(failed)?;
        let diagnosis: ClusterReport = response.json().map_err(failed)?;
        let report = if is_json {
            Report::json(&response.value().map_err(failed)?, Layout::Compact)
        } else {
            Report::text(format_report(&diagnosis))
        };
        Ok(report.exit(diagnosis.status.exit_code()))
    }
}

fn format_report(report: &ClusterReport) -> String {
    let mut blocks = Vec::new();
    if !report.servers.is_empty() {
        let header = ["Server", "Address", "Role", "Status", "Index", "Release"].map(String::from);
        blocks.push(columns::table([header].into_iter().chain(report.servers.iter().map(row))));
    }
    if !report.left.is_empty() {
        blocks.push(format!(
            "Agents that have left the cluster: {}\n\
             Their services are unavailable. If that was not intended, start those agents again.",
            terminal::escape_line(&list_names(&report.left))
        ));
    }
    if !report.findings.is_empty() {
        blocks.push(format_local_findings(&report.findings));
    }
    let outcome = match (report.status, report.findings.len()) {
        (Status::Ok, 0) => "no problems found".to_owned(),
        (_, 1) => "1 finding".to_owned(),
        (_, count) => format!("{count} findings"),
    };
    let tolerance = report.failure_tolerance.map(|count| format!(" Failure tolerance: {count}."));
    let status = report.status;
    let agent = terminal::escape_line(&report.agent);
    let tolerance = tolerance.unwrap_or_default();
    blocks.push(format!("{status}: {outcome}, as seen from {agent}.{tolerance}"));
    blocks.join("\n\n")
}

fn row(server: &ServerSummary) -> [String; 6] {
    let ServerSummary { name, address, role, status, release, applied_index } = server;
    let index = applied_index.map_or_else(|| "-".to_owned(), |index| index.to_string());
    let release = if release.is_empty() { "-" } else { release.as_str() };
    [name.clone(), address.clone(), role.clone(), status.to_string(), index, release.to_owned()]
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn prints_servers_findings_and_verdict() {
        let report = json!({
            "Status": "unknown", "Agent": "c1", "FailureTolerance": 0,
            "Servers": [{"Name": "s1", "Address": "10.0.0.1:8300", "Role": "leader"}],
            "Findings": [{"Status": "unknown", "Summary": "server s1 was not checked"}],
        });
        let expected = [
            "Server  Address        Role    Status   Index  Release",
            "s1      10.0.0.1:8300  leader  UNKNOWN  -      -",
            "",
            "UNKNOWN  server s1 was not checked",
            "",
            "UNKNOWN: 1 finding, as seen from c1. Failure tolerance: 0.",
        ];
        assert_eq!(format_report(&serde_json::from_value(report).unwrap()), expected.join("\n"));
    }

    #[test]
    fn response_without_a_status_is_not_reported_as_healthy() {
        let report: ClusterReport = serde_json::from_value(json!({})).unwrap();
        assert_eq!(report.status.exit_code(), 3);
        assert!(!format_report(&report).contains("no problems"));
    }
}
