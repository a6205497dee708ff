//! `consul troubleshoot traffic`.

use model::FullName;
use troubleshoot::commands::Command;
use troubleshoot::pairs::{PairTraffic, TrafficList};
use troubleshoot::ports;
use troubleshoot::report::{Code, EXIT_COULD_NOT_RUN, Finding, Status};

use crate::client::flags::{ClientFlags, FlagGroups};
use crate::client::{Response, flag_or_env};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::output::columns;
use crate::output::findings::format_findings;
use crate::output::go_json::Layout;
use crate::output::terminal::escape_line;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

const CONTEXT: &str = "Error reading the recent calls";
const UNKNOWN: &str = "(unknown)";
/// Maximum number of pairs whose failures are described below the table.
const MAX_DESCRIBED: usize = 10;

#[derive(Default)]
pub(crate) struct Traffic {
    http: ClientFlags,
    service: String,
    source: String,
    destination: String,
    peer: String,
    failing: bool,
    format: String,
}

impl Subcommand for Traffic {
    const PAGE: HelpPage = HelpPage {
        path: "troubleshoot traffic",
        synopsis: "Show the rate, success and latency of calls between services",
        usage: &["[options]"],
        about: &[
            "List each pair of services with calls in the last minute, as their sidecars and \
             gateways report them. A pair's status is based on its latest calls, not on the whole \
             minute. A pair whose calls a change has ended stays for 15 minutes. All namespaces are listed unless one is given.",
            "$ consul troubleshoot traffic -service api",
            "The exit code is 0 if no pair fails, 1 if one does, 2 if the command could not run, \
             and 3 if none fails but a status is unknown or calls may be missing.",
        ],
    };
    const FLAG_ERROR_EXIT: u8 = EXIT_COULD_NOT_RUN;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        set.string(&mut self.service, "service", "Show only the calls from or to this service.");
        set.string(&mut self.source, "source", "Show only the calls from this service.");
        set.string(&mut self.destination, "destination", "Show only the calls to this service.");
        set.string(&mut self.peer, "peer", "Show only the calls from or to this peer.");
        set.switch(&mut self.failing, "failing", "Show only the pairs whose status is not OK.");
        set.string(&mut self.format, "format", "Output format: pretty or json. Default: pretty.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        self.report(call).await.map_err(|failure| failure.exit(EXIT_COULD_NOT_RUN))
    }
}

impl Traffic {
    async fn report(&self, call: &Invocation<'_>) -> Result<Report, Failure> {
        if !matches!(&*self.format, "" | "pretty" | "json") {
            return Err(Failure::new("Invalid format, valid formats are {pretty|json}"));
        }
        let client =
            call.client_or(&self.http, |flags, environment| flags.as_service(environment, None))?;
        let filters = [
            ("service", &*self.service),
            ("source", &*self.source),
            ("destination", &*self.destination),
            ("peer", &*self.peer),
            ("status", if self.failing { "failing" } else { "" }),
        ];
        let mut request = client.get("/v1/connect/traffic");
        for (name, value) in filters {
            request = request.query_if_set(name, value);
        }
        let namespace = flag_or_env(&self.http.namespace, call.environment, "CONSUL_NAMESPACE");
        if namespace.is_none() {
            request = request.override_query("ns", "*");
        }
        let response = request.send_ok().await.context(CONTEXT)?;
        let list: TrafficList = response.json().context(CONTEXT)?;
        let mut omissions = omissions(&list, &response, client.has_token());
        if namespace.is_none()
            && let Some(hidden) = omissions.iter_mut().find(|it| it.code == Code::ProxyUnreadable)
            && let Some(own) = Box::pin(complete_namespace(&client)).await
        {
            let summary = format!("ACLs may hide calls outside the token's namespace, {own}");
            *hidden = Finding::new(Code::Traffic, summary)
                .with_status(Status::Warning)
                .fix("Use the token of the partition's administrator.");
        }
        let failing = list.pairs.iter().filter(|it| it.status != Status::Ok).take(MAX_DESCRIBED);
        let problems: Vec<_> = failing.map(Self::describe).chain(omissions.clone()).collect();
        let report = if self.format == "json" {
            let report = Report::json(&response.value().context(CONTEXT)?, Layout::Compact);
            omissions.into_iter().fold(report, |report, finding| report.notice(finding.summary))
        } else {
            let table = if !list.pairs.is_empty() {
                format_table(&list.pairs)
            } else if filters.iter().all(|(_, value)| value.is_empty()) {
                "No calls were reported in the last minute.".to_owned()
            } else {
                "No matching calls were reported in the last minute.".to_owned()
            };
            let findings = (!problems.is_empty()).then(|| format_findings(&problems));
            let gaps = list.pairs.iter().filter_map(|it| it.blind_spots.as_deref());
            let gaps = gaps.max_by_key(|text| text.len());
            let gaps = gaps
                .map(|text| format!("{} This applies to some or all pairs.", escape_line(text)));
            Report::text(
                [table].into_iter().chain(findings).chain(gaps).collect::<Vec<_>>().join("\n\n"),
            )
        };
        Ok(report.exit(Status::of(&problems).exit_code()))
    }

    fn describe(pair: &PairTraffic) -> Finding {
        let names = [&pair.source, &pair.destination].map(|it| it.as_deref().unwrap_or(UNKNOWN));
        let finding = pair.to_finding();
        // A known cause has its own remedy.
        let has_remedy = !finding.remedy.commands().is_empty() || !finding.remedy.peer.is_empty();
        if has_remedy || pair.source.is_none() || pair.destination.is_none() {
            return finding;
        }
        let [Ok(source), Ok(destination)] = names.map(FullName::parse) else { return finding };
        let is_general = finding.code == Code::Traffic && finding.remedy.text.is_empty();
        let advice = finding.advice().filter(|_| !is_general).unwrap_or_default();
        let port = pair.port.as_deref().unwrap_or_default();
        finding.fix(advice).command(Command::trace_port(source, destination, port))
    }
}

/// Returns the namespace of a team's token, if ACLs hide none of the calls there.
async fn complete_namespace(client: &crate::client::Client) -> Option<String> {
    let namespace = client.token_namespace().await?;
    let request = client.get("/v1/connect/traffic").override_query("ns", &namespace);
    let list: TrafficList = request.send_ok().await.ok()?.json().ok()?;
    list.namespace_complete.then_some(namespace)
}

/// Returns the reasons why the list may lack calls.
fn omissions(list: &TrafficList, response: &Response, has_token: bool) -> Vec<Finding> {
    let mut findings = Vec::new();
    // The response to a request without a token does not say that it was filtered, so assume that
    // it may be if the default policy is deny.
    let may_hide = !has_token && response.header("x-consul-default-acl-policy") == Some("deny");
    let is_filtered = response.header("x-consul-results-filtered-by-acls").is_some();
    if (may_hide || is_filtered) && !list.namespace_complete {
        findings.push(Finding::new(Code::ProxyUnreadable, "ACLs may hide some calls"));
    }
    let TrafficList { proxies, proxies_not_reporting: silent, omitted_pairs, .. } = list;
    if *silent > 0 {
        let summary = format!("{silent} of {proxies} proxies do not report all of their calls");
        findings
            .push(Finding::new(Code::ProxyUnreported, summary).command(Command::Proxies).evidence(
            "They are stopped, were started by an earlier release, have report_traffic = false, or \
             exceed a limit.",
        ));
    }
    if *omitted_pairs > 0 {
        let summary = format!("{omitted_pairs} more pairs are not listed; select with -service");
        findings.push(Finding::new(Code::Traffic, summary).with_status(Status::Warning));
    }
    findings
}

fn format_table(pairs: &[PairTraffic]) -> String {
    let header = [
        "Source",
        "Destination",
        "Status",
        "Rate",
        "Success",
        "P50",
        "P95",
        "P99",
        "Last Call",
        "Main Failure",
    ];
    columns::table([header.map(str::to_owned)].into_iter().chain(pairs.iter().map(format_row)))
}

fn format_row(pair: &PairTraffic) -> [String; 10] {
    let or_dash = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
    let millis =
        |micros: Option<u32>| or_dash(micros.map(|it| format!("{:.1} ms", f64::from(it) / 1e3)));
    let latency = pair.latency_microseconds;
    let earlier = pair.failures.iter().max_by_key(|(_, count)| **count);
    let earlier = earlier.map(|(reason, _)| format!("{reason} (earlier)"));
    let ended = pair.has_ended().then(|| "no longer allowed".to_owned());
    [
        pair.source.as_deref().unwrap_or(UNKNOWN).to_owned(),
        ports::label(pair.destination.as_deref().unwrap_or(UNKNOWN), pair.port.as_deref()),
        pair.status.to_string(),
        format!("{:.2} {}/s", pair.calls_per_second, if pair.is_http { "req" } else { "conn" }),
        // Round the success rate down, so that 100% is shown only if no call failed.
        or_dash(pair.success.map(|share| format!("{:.1}%", (share * 1e3).floor() / 10.0))),
        millis(latency.map(|it| it.p50)),
        millis(latency.map(|it| it.p95)),
        millis(latency.map(|it| it.p99)),
        format!("{} s ago", pair.last_call_seconds),
        or_dash(pair.reason.map(|reason| reason.to_string()).or(earlier).or(ended)),
    ]
}
