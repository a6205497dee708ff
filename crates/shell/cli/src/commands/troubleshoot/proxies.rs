//! `consul troubleshoot proxies`.

use model::Elapsed;
use model::agent::ScopedId;
use troubleshoot::proxies::ProxyDiagnosis;
use troubleshoot::report::{Code, EXIT_COULD_NOT_RUN, Finding, Status};

use crate::client::flags::{ClientFlags, FlagGroups};
use crate::client::{Response, flag_or_env};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::output::columns;
use crate::output::findings::format_findings;
use crate::output::go_json::Layout;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

const CAVEAT: &str = "A proxy that has just frozen stays OK for 30 s, and Envoy for about 50 s.";
const CONTEXT: &str = "Error reading the status of proxies";
const PERMISSIONS: &str = "service:read on the proxies and node:read on their nodes";

#[derive(Default)]
pub(crate) struct Proxies {
    http: ClientFlags,
    service: String,
    format: String,
}

impl Subcommand for Proxies {
    const PAGE: HelpPage = HelpPage {
        path: "troubleshoot proxies",
        synopsis: "Show the status of every sidecar and gateway",
        usage: &["[options]"],
        about: &[
            "List the sidecars and gateways of the cluster with their software, the state of their \
             configuration, the expiry of their leaf certificate, and the age of that information. \
             Problems follow with their causes. All namespaces are listed unless one is given.",
            "$ consul troubleshoot proxies",
            "The exit code is 0 if every proxy works, 1 if one is broken, 2 if the command could \
             not run, and 3 if none is broken but a status is unknown.",
        ],
    };
    const FLAG_ERROR_EXIT: u8 = EXIT_COULD_NOT_RUN;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        set.string(
            &mut self.service,
            "service",
            "Show only the sidecars of this service, or the gateways with this name.",
        );
        set.string(&mut self.format, "format", "Output format: pretty or json. Default: pretty.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        self.report(call).await.map_err(|failure| failure.exit(EXIT_COULD_NOT_RUN))
    }
}

impl Proxies {
    async fn report(&self, call: &Invocation<'_>) -> Result<Report, Failure> {
        if !matches!(&*self.format, "" | "pretty" | "json") {
            return Err(Failure::new("Invalid format, valid formats are {pretty|json}"));
        }
        let client = call.client(&self.http)?;
        let mut request =
            client.get("/v1/connect/proxy-status").query_if_set("service", &self.service);
        let namespace = flag_or_env(&self.http.namespace, call.environment, "CONSUL_NAMESPACE");
        if namespace.is_none() && self.service.is_empty() {
            request = request.override_query("ns", "*");
        }
        let response = request.send_ok().await.context(CONTEXT)?;
        let proxies: Vec<ProxyDiagnosis> = response.json().context(CONTEXT)?;
        let omission = self.omission(&response, client.has_token(), proxies.is_empty());
        let findings = proxies.iter().flat_map(|proxy| &proxy.findings).chain(&omission);
        let mut problems: Vec<Finding> =
            findings.filter(|finding| finding.status != Status::Ok).cloned().collect();
        problems.sort_by_key(|finding| std::cmp::Reverse(finding.status.severity()));
        let report = if self.format == "json" {
            let report = Report::json(&response.value().context(CONTEXT)?, Layout::Compact);
            omission.into_iter().fold(report, |report, finding| report.notice(finding.summary))
        } else if proxies.is_empty() && problems.is_empty() {
            Report::text("No sidecars or gateways are registered.")
        } else {
            let table = (!proxies.is_empty()).then(|| format_table(&proxies));
            let verdict =
                if problems.is_empty() { CAVEAT.to_owned() } else { format_findings(&problems) };
            Report::text(table.into_iter().chain([verdict]).collect::<Vec<_>>().join("\n\n"))
        };
        Ok(report.exit(Status::of(&problems).exit_code()))
    }

    /// Returns a finding if the list may lack proxies that the caller asked for.
    fn omission(&self, response: &Response, has_token: bool, is_empty: bool) -> Option<Finding> {
        let may_hide = !has_token && response.header("x-consul-default-acl-policy") == Some("deny");
        if response.header("x-consul-results-filtered-by-acls").is_some() {
            Some(Finding::needs(Code::ProxyUnreadable, "the status of some proxies", PERMISSIONS))
        } else if may_hide {
            let summary = "ACLs may hide proxies, which a request without a token is not told";
            let advice = format!("Use a token with {PERMISSIONS}.");
            Some(Finding::new(Code::ProxyUnreadable, summary).fix(advice))
        } else if is_empty && !self.service.is_empty() {
            let summary = format!("no sidecar or gateway is registered for {}", self.service);
            Some(Finding::new(Code::ProxyMissing, summary))
        } else {
            None
        }
    }
}

fn format_table(proxies: &[ProxyDiagnosis]) -> String {
    let header = ["Proxy", "Node", "Status", "Configuration", "Software", "Leaf Expiry", "Age"];
    columns::table([header.map(str::to_owned)].into_iter().chain(proxies.iter().map(format_row)))
}

fn format_row(diagnosis: &ProxyDiagnosis) -> [String; 7] {
    let ProxyDiagnosis { proxy, age_seconds, status, .. } = diagnosis;
    let or_dash = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
    let software = proxy.last_report.as_ref().map(|last| last.software.clone());
    let leaf = proxy.current().and_then(|current| current.leaf);
    [
        ScopedId::new(&proxy.namespace, &proxy.id).to_string(),
        proxy.node.to_string(),
        status.to_string(),
        proxy.current().map_or_else(
            || "unknown".to_owned(),
            |current| match current.draining_until {
                Some(_) => format!("{}, draining", current.state),
                None => current.state.to_string(),
            },
        ),
        or_dash(software.filter(|software| !software.is_empty())),
        or_dash(leaf.map(|leaf| leaf.valid_before.to_string())),
        or_dash(age_seconds.map(|seconds| Elapsed(seconds.saturating_mul(1_000)).to_string())),
    ]
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_silent_agents_last_state_is_not_shown_as_the_present_one() {
        let row = |silence: Value| {
            let leaf = json!({"ValidAfter": "2030-01-01T00:00:00Z", "ValidBefore": "2030-01-04T00:00:00Z"});
            let diagnosis = json!({
                "Node": "n", "Partition": "default", "Namespace": "default", "ID": "p", "Name": "p",
                "Kind": "connect-proxy", "Service": "web", "PassesChecks": true, "Silence": silence,
                "LastReport": {"Software": "envoy 1.40.0", "State": "current", "Leaf": leaf},
                "AgeSeconds": 61, "Status": "ok", "Findings": [],
            });
            format_row(&serde_json::from_value(diagnosis).unwrap())[3..].join("|")
        };
        assert_eq!(row(Value::Null), "current|envoy 1.40.0|2030-01-04T00:00:00Z|1 min 1 s");
        assert_eq!(row(json!("expired")), "unknown|envoy 1.40.0|-|1 min 1 s");
    }
}
