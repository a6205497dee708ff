//! `consul troubleshoot call`.

use troubleshoot::call::CallReport;
use troubleshoot::report::{Code, EXIT_COULD_NOT_RUN, Status};

use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::host::token_advice;
use crate::output::findings::format_findings;
use crate::output::go_json::Layout;
use crate::output::terminal::escape_line;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

const ROUTE: &str = "/v1/agent/troubleshoot/call";
const CAVEAT: &str = " The application's responses were not seen: test them with -path.";

#[derive(Default)]
pub(crate) struct Call {
    http: ClientFlags,
    peer: String,
    port: String,
    node: String,
    dns: bool,
    path: String,
    format: String,
}

impl Subcommand for Call {
    const PAGE: HelpPage = HelpPage {
        path: "troubleshoot call",
        synopsis: "Find out why a call between two services fails",
        usage: &["[options] SOURCE DESTINATION"],
        about: &[
            "Follow a call from the service SOURCE to the service DESTINATION: the source's \
             sidecars and upstream, the discovery chain, the peering, gateways, reachability, \
             certificates, the destination's health, and intentions. The command stops at the \
             first broken hop, and prints its cause, the cluster that must act, and the fix. \
             The calls that the proxies have recently observed decide the verdict.",
            "$ consul troubleshoot call web db",
            "A name has the form [[PARTITION/]NAMESPACE/]SERVICE, or peer:PEER/[NAMESPACE/]SERVICE \
             for a service in a peer. DESTINATION may also be a DNS name, such as geo.query.consul:",
            "$ consul troubleshoot call web peer:east/api",
            "The agent connects to the destination with the source's certificate. Use the agent \
             on the source's node: from any other, the network is unknown. \
             With ACLs, the token needs service:write on the source; a hop that it may not read is \
             unknown.",
            "The exit code is 0 if every hop works, 1 if a hop is broken, 2 if the command could \
             not run, and 3 if no hop is broken but one could not be checked.",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;
    const FLAG_ERROR_EXIT: u8 = EXIT_COULD_NOT_RUN;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT_TENANCY);
        set.string(&mut self.peer, "peer", "Peer from which the destination is imported.");
        set.string(
            &mut self.port,
            "port",
            "Name of the destination's port. Default: each port that the source calls, of which \
             the worst is reported.",
        );
        set.string(
            &mut self.node,
            "node",
            "Trace only the source's instances on this node. Default: all instances.",
        );
        set.switch(
            &mut self.dns,
            "dns",
            "Trace a call that finds the destination through this agent's DNS, and uses no sidecar.",
        );
        set.string(
            &mut self.path,
            "path",
            "Also send a GET request for this path as the source, and report its status.",
        );
        set.string(&mut self.format, "format", "Output format: pretty (default) or json.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        self.trace(call).await.map_err(|failure| failure.exit(EXIT_COULD_NOT_RUN))
    }
}

impl Call {
    async fn trace(&self, call: &Invocation<'_>) -> Result<Report, Failure> {
        const CONTEXT: &str = "Error tracing the call";
        let [source, destination] = call.args.as_slice() else {
            return Err(Failure::new(
                "Error: command requires exactly two arguments, after any options: SOURCE and \
                 DESTINATION",
            ));
        };
        let is_json = match self.format.as_str() {
            "" | "pretty" => false,
            "json" => true,
            _ => return Err(Failure::new("Invalid format, valid formats are {pretty|json}")),
        };
        let client = call.client_or(&self.http, |flags, environment| {
            flags.as_service(environment, Some(source.as_str()))
        })?;
        let request = |path: &str| {
            let request = if path.is_empty() { client.get(ROUTE) } else { client.put(ROUTE) };
            request
                .query("source", source)
                .query("destination", destination)
                .query_if_set("peer", &self.peer)
                .query_if_set("port", &self.port)
                .query_if_set("node", &self.node)
                .query_if_set("path", path)
                .query_if_set("dns", if self.dns { "true" } else { "" })
        };
        // An earlier agent would send the test request to the default port.
        if !self.port.is_empty() && !self.path.is_empty() {
            let response = request("").send_ok().await.context(CONTEXT)?;
            self.require_port(&response.json().context(CONTEXT)?)?;
        }
        let response = request(&self.path).send_ok().await.context(CONTEXT)?;
        let trace: CallReport = response.json().context(CONTEXT)?;
        self.require_port(&trace)?;
        let mut report = if is_json {
            Report::json(&response.value().context(CONTEXT)?, Layout::Compact)
        } else {
            Report::text(format_trace(&trace))
        };
        if trace.status == Status::Unknown
            && !client.has_token()
            && let Some(advice) = token_advice(call.environment, Some(source))
        {
            report = report.notice(advice);
        }
        Ok(report.exit(trace.status.exit_code()))
    }

    fn require_port(&self, trace: &CallReport) -> Result<(), Failure> {
        if self.port.is_empty() || trace.port.is_some() {
            return Ok(());
        }
        Err(Failure::new(
            "Error: the agent's release ignores -port; upgrade it, or use a newer agent with \
             -http-addr",
        ))
    }
}

fn format_trace(trace: &CallReport) -> String {
    let CallReport { source, destination, port, status, findings } = trace;
    let destination = troubleshoot::ports::label(destination, port.as_deref());
    let has_calls = findings.iter().any(|it| matches!(it.code, Code::Traffic | Code::Request));
    let caveat = if has_calls { "" } else { CAVEAT };
    let verdict = match status {
        Status::Ok => format!("{source} can call {destination}.{caveat}"),
        Status::Warning => format!("{source} can call {destination}, with warnings."),
        Status::Broken => format!("Calls from {source} to {destination} fail."),
        Status::Unknown => {
            format!(
                "No hop from {source} to {destination} is known to be broken, but not all \
                 could be checked."
            )
        }
    };
    // Print the cause first. The sort is stable, so the other hops keep the order of the path.
    let mut findings = findings.clone();
    findings.sort_by_key(|finding| std::cmp::Reverse(finding.status.severity()));
    format!("{}\n\n{}", format_findings(&findings), escape_line(&verdict))
}

#[cfg(test)]
mod tests {
    use troubleshoot::report::Finding;

    use super::*;

    #[test]
    fn prints_the_cause_first() {
        let hops = [(Code::Source, "a"), (Code::TraceStale, "b"), (Code::ExportMissing, "c")];
        let findings = hops.map(|(code, summary)| Finding::new(code, summary)).into();
        let text = format_trace(&CallReport { findings, ..CallReport::default() });
        let summaries = text.lines().filter(|line| !line.starts_with(' ')).take(3);
        assert_eq!(Vec::from_iter(summaries), ["BROKEN   c", "WARNING  b", "OK       a"]);
    }

    #[test]
    fn port_fails_at_an_agent_that_ignores_it() {
        let call = Call { port: "grpc".into(), ..Call::default() };
        assert!(call.require_port(&CallReport::default()).is_err());
        let traced = CallReport { port: Some("grpc".into()), ..CallReport::default() };
        assert!(call.require_port(&traced).is_ok());
    }

    #[test]
    fn claims_success_only_if_every_hop_was_checked() {
        let text = |finding: Finding| {
            let source = "web".to_owned();
            let destination = "db".to_owned();
            let status = finding.status;
            format_trace(&CallReport {
                source,
                destination,
                port: None,
                status,
                findings: vec![finding],
            })
        };
        assert!(
            text(Finding::new(Code::Source, "fine"))
                .starts_with("OK       fine\n\nweb can call db. The")
        );
        assert!(
            text(Finding::new(Code::ExportMissing, "")).ends_with("Calls from web to db fail.")
        );
        assert!(text(Finding::new(Code::TraceFailed, "")).ends_with("not all could be checked."));
    }
}
