//! `consul troubleshoot changes`.

use model::change::{Change, NOT_RECORDING, RecentChanges};
use troubleshoot::report::{EXIT_COULD_NOT_RUN, Status};

use crate::client::flag_or_env;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::output::columns;
use crate::output::go_json::Layout;
use crate::output::terminal::escape_line;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

const CONTEXT: &str = "Error reading the record of changes";

#[derive(Default)]
pub(crate) struct Changes {
    http: ClientFlags,
    since: String,
    kind: String,
    service: String,
    peer: String,
    node: String,
    limit: String,
    format: String,
}

impl Subcommand for Changes {
    const PAGE: HelpPage = HelpPage {
        path: "troubleshoot changes",
        synopsis: "List recent changes to the cluster's configuration",
        usage: &["[options]"],
        about: &[
            "List the changes to config entries, intentions, peerings, gateways, hosts, \
             maintenance, ACLs and the CA, and the restores and upgrades, newest first. Accessors \
             require acl:read. All namespaces are listed unless one is given.",
            "$ consul troubleshoot changes -since 2h",
            "The exit code is 2 if the command could not run, and 3 if the cluster does not yet \
             record changes.",
        ],
    };
    const FLAG_ERROR_EXIT: u8 = EXIT_COULD_NOT_RUN;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        set.string(&mut self.since, "since", "Start of the period: an age, or an RFC 3339 time.");
        set.string(&mut self.kind, "kind", "Show only this kind of object, such as intentions.");
        set.string(&mut self.service, "service", "Show only the objects of this service.");
        set.string(&mut self.peer, "peer", "Show only this peer's peering and terms.");
        set.string(&mut self.node, "node", "Show only the changes on this node.");
        set.string(&mut self.limit, "limit", "Number of changes, or 0 for all. Default: 100.");
        set.string(&mut self.format, "format", "Output format: pretty or json. Default: pretty.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        self.report(call).await.map_err(|failure| failure.exit(EXIT_COULD_NOT_RUN))
    }
}

impl Changes {
    async fn report(&self, call: &Invocation<'_>) -> Result<Report, Failure> {
        if !matches!(&*self.format, "" | "pretty" | "json") {
            return Err(Failure::new("Invalid format, valid formats are {pretty|json}"));
        }
        let client =
            call.client_or(&self.http, |flags, environment| flags.as_service(environment, None))?;
        let mut request = client
            .get("/v1/operator/changes")
            .query_if_set("since", &self.since)
            .query_if_set("kind", &self.kind)
            .query_if_set("service", &self.service)
            .query_if_set("peer", &self.peer)
            .query_if_set("node", &self.node)
            .query_if_set("limit", &self.limit);
        if flag_or_env(&self.http.namespace, call.environment, "CONSUL_NAMESPACE").is_none() {
            request = request.override_query("ns", "*");
        }
        let Some(response) = request.send_optional().await.context(CONTEXT)? else {
            return Err(Failure::new(format!(
                "{CONTEXT}: the agent does not support this command; upgrade it, or ask another \
                 agent with -http-addr"
            )));
        };
        let list: RecentChanges = response.json().context(CONTEXT)?;
        let mut report = if self.format == "json" {
            Report::json(&response.value().context(CONTEXT)?, Layout::Compact)
        } else if list.changes.is_empty() {
            Report::text("No matching changes were found in the record.")
        } else {
            let header = ["Time", "Object", "Change", "Accessor"].map(str::to_owned);
            let rows = list.changes.iter().map(format_row);
            Report::text(columns::table([header].into_iter().chain(rows)))
        };
        if !list.recording {
            return Ok(report.notice(NOT_RECORDING).exit(Status::Unknown.exit_code()));
        }
        // The response to a request without a token does not say that it was filtered.
        let denies = response.header("x-consul-default-acl-policy") == Some("deny");
        let is_filtered = response.header("x-consul-results-filtered-by-acls").is_some();
        if is_filtered || (denies && !client.has_token()) {
            report = report.notice("Changes to objects that the token may not read are hidden.");
        }
        if list.omitted > 0 {
            report = report.notice(format!("Use -limit=0 to list {} more.", list.omitted));
        }
        for (kind, until) in &list.evicted_until {
            let kind = escape_line(kind);
            report = report.notice(format!("The {kind} changes up to {until} were evicted."));
        }
        Ok(report)
    }
}

fn format_row(change: &Change) -> [String; 4] {
    let accessor = if change.accessor.is_empty() { "-" } else { &*change.accessor };
    [change.second().to_string(), change.object(), change.action.to_string(), accessor.to_owned()]
}
