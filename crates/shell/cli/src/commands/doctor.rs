//! `consul doctor`.

use rustix::process::geteuid;
use troubleshoot::cluster::{ClusterReport, FailingCall, ServerSummary, gaps, host, list_names};
use troubleshoot::report::{Code, EXIT_COULD_NOT_RUN, Finding, Status};

use crate::client::flags::{ClientFlags, FlagGroups};
use crate::client::{Client, ClientError, Response};
use crate::commands::cluster::inspection::inspect_host;
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::host::{NO_AGENT_HINT, has_packaged_units};
use crate::output::findings;
use crate::output::go_json::Layout;
use crate::output::{columns, terminal};
use crate::report::{Failure, Report};
use crate::subcommand::{Invocation, Subcommand};

/// Maximum length of the output without `-all`.
const MAX_LINES: usize = 40;
/// Maximum number of servers that are listed without `-all`.
const MAX_SERVERS: usize = 7;
/// Maximum number of lines that are reserved for the summaries of later findings.
const RESERVED_SUMMARIES: usize = 5;
/// Warnings that only list the peerings and proxies which have findings of their own.
pub(super) const OVERVIEWS: [Code; 3] =
    [Code::DataplaneFailing, Code::FailurePeering, Code::FailureProxy];
const USE_SUDO: &str = "\nOn a host of `consul cluster init` or `join`, run it with sudo.";

#[derive(Default)]
pub(crate) struct Doctor {
    http: ClientFlags,
    format: String,
    all: bool,
    strict: bool,
}

impl Subcommand for Doctor {
    const PAGE: HelpPage = HelpPage {
        path: "doctor",
        synopsis: "Diagnose the cluster and its calls, and suggest fixes",
        usage: &["[options]"],
        about: &[
            "Check every agent, sidecar, gateway and peering of the cluster, the calls between \
             its services, and the references in its config entries. The command works on any \
             agent, also without a leader. It groups the problems by their cause, and prints the \
             worst first, each with its remedy.",
            "$ consul doctor",
            "A fault in this host's own set-up comes first, and is also found without an agent.",
            "A host of `consul cluster init` or `join` needs no token. A token of a partition or \
             namespace that may write all services there diagnoses that part. Any other needs \
             operator:read, and for a complete diagnosis agent:read, node:read, service:write, \
             peering:read, mesh:read, keyring:read and acl:read.",
            "The exit code is 0 if there are no findings or only warnings, 1 if something is \
             broken, 2 if the diagnosis could not be run, and 3 if nothing is broken but \
             something could not be checked. With -strict, any warning also exits with 1.",
        ],
    };
    const FLAG_ERROR_EXIT: u8 = EXIT_COULD_NOT_RUN;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT);
        set.string(&mut self.format, "format", "Output format: pretty or json. Default: pretty.");
        set.switch(
            &mut self.all,
            "all",
            "Print every finding and failing call, not just 40 lines.",
        );
        set.switch(
            &mut self.strict,
            "strict",
            "Exit with 1 for any warning, such as lost redundancy.",
        );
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
        let Observation { response, facts, .. } = observe(&self.http, call).await?;
        if let Some(facts) = facts
            && let Some(fault) = host::finding(&facts)
        {
            let cluster = response.ok().and_then(|response| response.json().ok());
            return Ok(host_report(facts.node, fault, cluster, is_json, self.all, self.strict));
        }
        let response = response?;
        let failed = |error: ClientError| diagnosis_failure(&error.to_string());
        let mut diagnosis: ClusterReport = response.json().map_err(failed)?;
        if !self.all && diagnosis.status == Status::Broken {
            diagnosis.findings.retain(|finding| !OVERVIEWS.contains(&finding.code));
        }
        let report = if is_json {
            Report::json(&response.value().map_err(failed)?, Layout::Compact)
        } else {
            Report::text(format_report(&diagnosis, self.all))
        };
        Ok(report.exit(exit_code(&diagnosis, self.strict)))
    }
}

/// The inputs of a diagnosis, which `consul status` shares so that the two commands agree.
pub(super) struct Observation {
    pub(super) client: Client,
    /// The agent's [`ClusterReport`].
    pub(super) response: Result<Response, Failure>,
    pub(super) facts: Option<host::HostFacts>,
    /// `true` if the agent's address refused the connection.
    pub(super) is_refused: bool,
}

pub(super) async fn observe(
    flags: &ClientFlags,
    call: &Invocation<'_>,
) -> Result<Observation, Failure> {
    let could_not_run = |failure: Failure| failure.exit(EXIT_COULD_NOT_RUN);
    let client = call.client(flags).map_err(could_not_run)?;
    // A saved token of a service does not count, because the host's next rotation deletes it.
    let needs_sudo = !client.has_token() && has_packaged_units() && !geteuid().is_root();
    let client = call.client_or(flags, ClientFlags::as_host).map_err(could_not_run)?;
    let failed = |error: ClientError| {
        let cause = match error {
            ClientError::Status { code: 404, .. } => {
                "the agent does not support this command; upgrade it, or ask another agent \
                 with -http-addr"
                    .to_owned()
            }
            error @ ClientError::Status { code: 403, .. } if needs_sudo => {
                format!("{error}{USE_SUDO}")
            }
            error => error.to_string(),
        };
        diagnosis_failure(&cause)
    };
    let response = client.get("/v1/operator/doctor").send_ok().await;
    let is_refused = response.as_ref().is_err_and(|it| it.to_string().contains(NO_AGENT_HINT));
    let facts = inspect_host(flags, call.environment, !is_refused);
    Ok(Observation { client, response: response.map_err(failed), facts, is_refused })
}

fn exit_code(report: &ClusterReport, is_strict: bool) -> u8 {
    let warns = report.status == Status::Warning
        || report.findings.iter().any(|it| it.status == Status::Warning && !gaps::is_gap(it));
    if is_strict && warns { Status::Broken.exit_code() } else { report.status.exit_code() }
}

fn diagnosis_failure(cause: &str) -> Failure {
    Failure::new(format!("Error diagnosing the cluster: {cause}")).exit(EXIT_COULD_NOT_RUN)
}

/// Reports a `fault` of this host before the agent's view of the `cluster`, which it distorts.
fn host_report(
    node: String,
    fault: Finding,
    cluster: Option<ClusterReport>,
    is_json: bool,
    shows_all: bool,
    is_strict: bool,
) -> Report {
    let has_run = cluster.is_some();
    let mut all =
        cluster.unwrap_or_else(|| ClusterReport { agent: node, ..ClusterReport::default() });
    all.status = all.status.worse(fault.status);
    all.findings.insert(0, fault);
    let code = exit_code(&all, is_strict);
    let is_shortened = !is_json && !shows_all && all.findings.len() > 1;
    if is_shortened {
        all.findings.truncate(1);
    }
    let mut report = if is_json {
        Report::json(&serde_json::json!(all), Layout::Compact)
    } else {
        Report::text(format_report(&all, shows_all))
    };
    if is_shortened {
        report = report.notice("For the findings that may follow from it, run consul doctor -all.");
    }
    if has_run {
        report.exit(code)
    } else {
        report
            .notice("The cluster was not checked; run consul doctor on another host.")
            .exit(EXIT_COULD_NOT_RUN)
    }
}

/// Formats the findings first, because they hold the cause.
fn format_report(report: &ClusterReport, shows_all: bool) -> String {
    let found: Vec<_> = report.findings.iter().filter(|it| !gaps::is_gap(it)).cloned().collect();
    let mut blocks = Vec::new();
    blocks.extend(gaps::line(&report.findings).as_deref().map(terminal::escape_line));
    if shows_all && !report.calls.is_empty() {
        let header = ["Source", "Destination", "Status", "Calls"].map(String::from);
        blocks.push(columns::table([header].into_iter().chain(report.calls.iter().map(call_row))));
    }
    if !report.servers.is_empty() && (shows_all || report.servers.len() <= MAX_SERVERS) {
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
    let outcome = match (report.status, found.len()) {
        (Status::Ok, 0) => "no problems found".to_owned(),
        (_, 0) => "the diagnosis is incomplete".to_owned(),
        (_, 1) => "1 finding".to_owned(),
        (_, count) => format!("{count} findings"),
    };
    let tolerance = report.failure_tolerance.map(|count| format!(" Failure tolerance: {count}."));
    let status = report.status;
    let agent = terminal::escape_line(&report.agent);
    let tolerance = tolerance.unwrap_or_default();
    let scope = report.scope.as_deref().map(terminal::escape_line);
    let scope = scope.map(|it| format!(" Checked only the servers and {it}.")).unwrap_or_default();
    blocks.push(format!("{status}: {outcome}, as seen from {agent}.{tolerance}{scope}"));
    let rest = blocks.join("\n\n");
    if found.is_empty() {
        return rest;
    }
    let budget = if shows_all { usize::MAX } else { MAX_LINES - rest.lines().count() - 1 };
    format!("{}\n\n{rest}", fit(&found, budget).join("\n"))
}

/// Returns at most `budget` lines: the first findings in full, and then the summaries of others.
pub(super) fn fit(all: &[Finding], budget: usize) -> Vec<String> {
    let full = |finding: &Finding| findings::lines(finding, !finding.remedy.peer.is_empty());
    let blocks: Vec<Vec<String>> = all.iter().map(full).collect();
    if blocks.iter().map(Vec::len).sum::<usize>() <= budget {
        return blocks.concat();
    }
    let budget = budget - 1;
    let mut lines = Vec::new();
    let mut is_brief = false;
    for (index, mut block) in blocks.into_iter().enumerate() {
        let reserved = (all.len() - index - 1).min(RESERVED_SUMMARIES);
        let space = budget.saturating_sub(lines.len() + reserved);
        if index == 0 && block.len() > space {
            // Cut the middle of the worst finding, because its remedy comes last.
            block.drain(space / 2..block.len() - space / 2);
        }
        is_brief |= block.len() > space;
        block.truncate(if is_brief { 1 } else { space });
        lines.extend(block);
    }
    lines.truncate(budget);
    lines.push("The output is shortened. For the rest, run consul doctor -all.".to_owned());
    lines
}

fn call_row(call: &FailingCall) -> [String; 4] {
    let name = |end: &Option<String>| end.clone().unwrap_or_else(|| "-".to_owned());
    let destination = troubleshoot::ports::label(name(&call.destination), call.port.as_deref());
    [name(&call.source), destination, call.status.to_string(), call.summary.clone()]
}

fn row(server: &ServerSummary) -> [String; 6] {
    let ServerSummary { name, address, role, status, release, applied_index, .. } = server;
    let index = applied_index.map_or_else(|| "-".to_owned(), |index| index.to_string());
    let release = if release.is_empty() { "-" } else { release.as_str() };
    [name.clone(), address.clone(), role.clone(), status.to_string(), index, release.to_owned()]
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn prints_findings_servers_and_verdict() {
        let report = json!({
            "Status": "unknown", "Agent": "c1", "FailureTolerance": 0,
            "Servers": [{"Name": "s1", "Address": "10.0.0.1:8300", "Role": "leader"}],
            "Findings": [{"Status": "unknown", "Summary": "server s1 was not checked"}],
        });
        let expected = [
            "UNKNOWN  server s1 was not checked",
            "",
            "Server  Address        Role    Status   Index  Release",
            "s1      10.0.0.1:8300  leader  UNKNOWN  -      -",
            "",
            "UNKNOWN: 1 finding, as seen from c1. Failure tolerance: 0.",
        ];
        let report = serde_json::from_value(report).unwrap();
        assert_eq!(format_report(&report, false), expected.join("\n"));
    }

    #[test]
    fn prints_at_most_40_lines_with_the_worst_cause_and_its_remedy() {
        for (count, details, servers) in [(1, 99, 3), (3, 20, 7), (500, 3, 9), (30, 0, 7)] {
            let finding = |number| {
                json!({"Status": "broken", "Summary": format!("cause {number}."), "Actor": "east",
                    "Details": vec!["detail"; details], "Commands": [format!("fix {number}.")]})
            };
            let report = json!({
                "Findings": (0..count).map(finding).collect::<Vec<_>>(), "Left": ["gone"],
                "Servers": vec![json!({"Name": "s"}); servers], "Calls": [{"Source": "web"}],
            });
            let report: ClusterReport = serde_json::from_value(report).unwrap();
            let text = format_report(&report, false);
            assert!(text.lines().count() <= MAX_LINES, "{text}");
            assert!(text.starts_with("BROKEN   cause 0."), "{text}");
            assert!(text.contains("fix 0.") && text.contains("doctor -all"), "{text}");
            assert!(text.contains(&format!("cause {}.", (count - 1).min(5))), "{text}");
            let all = format_report(&report, true);
            assert!(all.contains(&format!("fix {}.", count - 1)) && all.contains("web"), "{all}");
        }
    }

    #[test]
    fn strict_fails_for_any_warning() {
        for (status, findings, expected) in [
            ("ok", &[][..], [0, 0]),
            ("warning", &["warning"], [0, 1]),
            ("unknown", &["unknown"], [3, 3]),
            ("unknown", &["unknown", "warning"], [3, 1]),
            ("broken", &["broken"], [1, 1]),
        ] {
            let findings = Vec::from_iter(findings.iter().map(|it| json!({"Status": it})));
            let report = json!({"Status": status, "Findings": findings});
            let report = serde_json::from_value(report).unwrap();
            assert_eq!([false, true].map(|it| exit_code(&report, it)), expected, "{findings:?}");
        }
    }

    #[test]
    fn response_without_a_status_is_not_reported_as_healthy() {
        let report: ClusterReport = serde_json::from_value(json!({})).unwrap();
        assert_eq!(report.status.exit_code(), 3);
        assert!(!format_report(&report, false).contains("no problems"));
    }
}
