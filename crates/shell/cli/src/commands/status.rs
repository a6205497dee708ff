//! `consul status`, also named `consul cluster status`: the verdict of `consul doctor`, with the
//! host, the services and the peers. Each part is read separately, so that one failure or one
//! missing permission does not hide the others.

mod lists;
mod overview;

use serde_json::{Value, json};
use syntax::sanitize::redact_tokens;
use troubleshoot::cluster::{ClusterReport, host};
use troubleshoot::report::EXIT_COULD_NOT_RUN;

use self::lists::{List, read};
use self::overview::{HostSummary, Overview};
use super::doctor::{Observation, observe};
use super::peering::{FORMAT_HELP, Format, parse_format};
use crate::client::Client;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::host::with_advice;
use crate::output::go_json::Layout;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

#[derive(Default)]
pub(crate) struct Status<const IN_CLUSTER_GROUP: bool> {
    http: ClientFlags,
    format: String,
}

const ABOUT: &[&str] = &[
    "Show this host, its cluster, the services and peers of its partition, and the worst findings \
     of `consul doctor`. Long lists are shortened to their worst rows, except in JSON. `consul \
     status` and `consul cluster status` are the same command.",
    "$ consul status",
    "Without an agent, a leader or a permission, the command shows the parts that it can read, and \
     says why the others are missing.",
    "The exit code is 0 with at most warnings, 1 if a finding or a peer is broken, \
     2 if the diagnosis could not be run, and 3 if something could not be checked.",
];

impl<const IN_CLUSTER_GROUP: bool> Subcommand for Status<IN_CLUSTER_GROUP> {
    const PAGE: HelpPage = HelpPage {
        path: if IN_CLUSTER_GROUP { "cluster status" } else { "status" },
        synopsis: "Show this host, its cluster, its services and its peers",
        usage: &["[options]"],
        about: ABOUT,
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Rejected;
    const FLAG_ERROR_EXIT: u8 = EXIT_COULD_NOT_RUN;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT);
        set.string(&mut self.format, "format", FORMAT_HELP);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let format = parse_format(&self.format).map_err(|it| it.exit(EXIT_COULD_NOT_RUN))?;
        let overview = Box::pin(gather(&self.http, call)).await?;
        let report = match format {
            Format::Json => Report::json(&json!(overview), Layout::Compact),
            Format::Pretty => Report::lines(overview.lines()),
        };
        Ok(report.exit(overview.exit_code()))
    }
}

async fn gather(flags: &ClientFlags, call: &Invocation<'_>) -> Result<Overview, Failure> {
    let Observation { client, response, facts, is_refused } = observe(flags, call).await?;
    let mut overview = Overview::default();
    match response.and_then(|it| it.json::<ClusterReport>().context("Invalid diagnosis")) {
        Ok(report) => overview.cluster = report,
        Err(failure) => {
            let text = with_advice(failure, call.environment).to_string();
            overview.error = Some(redact_tokens(&text).into_owned());
        }
    }
    if let Some(facts) = facts {
        if let Some(fault) = host::finding(&facts) {
            overview.cluster.status = overview.cluster.status.worse(fault.status);
            overview.cluster.findings.insert(0, fault);
        }
        overview.cluster.agent = facts.node;
    }
    if overview.error.is_some() && !is_refused {
        // This route needs no permission.
        let leader = read::<String>(client.get("/v1/status/leader")).await.ok();
        overview.cluster.leader = leader.map(|(it, _)| it).filter(|it| !it.is_empty());
    }
    if !is_refused {
        overview.host = read_host(&client).await;
    }
    if overview.host.node.is_empty() {
        overview.host.node.clone_from(&overview.cluster.agent);
    }
    // Without a leader, the catalog would show the health that services had before the outage.
    (overview.services, overview.peers) = if overview.cluster.leader.is_some() {
        tokio::join!(lists::services(&client), lists::peers(&client))
    } else {
        let cause = if is_refused { "no agent is listening" } else { "no leader is known" };
        (List::failed(cause), List::failed(cause))
    };
    overview.status = overview.evaluate();
    Ok(overview)
}

async fn read_host(client: &Client) -> HostSummary {
    let (agent, services) =
        tokio::join!(read::<Value>(client.get("/v1/agent/self")), lists::local_services(client));
    let agent = agent.map(|(it, _)| it).unwrap_or_default();
    let field = |name: &str| agent["Config"][name].as_str().unwrap_or_default().to_owned();
    HostSummary {
        node: field("NodeName"),
        datacenter: field("Datacenter"),
        server: agent["Config"]["Server"].as_bool(),
        services,
    }
}
