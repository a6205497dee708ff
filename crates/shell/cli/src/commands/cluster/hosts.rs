//! `consul cluster hosts`: lists the joined and the removed hosts.

use model::join::{HostInfo, RemovalKind};
use model::{Str, Timestamp};
use serde_json::json;

use super::token::whole_seconds;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::commands::peering::{FORMAT_HELP, Format, parse_format};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::output::columns;
use crate::output::go_json::Layout;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

#[derive(Default)]
pub(crate) struct Hosts {
    http: ClientFlags,
    format: String,
}

impl Subcommand for Hosts {
    const PAGE: HelpPage = HelpPage {
        path: "cluster hosts",
        synopsis: "List the joined and the removed hosts",
        usage: &["[options]"],
        about: &[
            "List a partition's hosts with their join tokens and services, and the removed hosts \
             with the end of their denial. Requires acl:read.",
            "$ consul cluster hosts",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Rejected;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT_PARTITION);
        set.string(&mut self.format, "format", FORMAT_HELP);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let format = parse_format(&self.format)?;
        let client = call.client(&self.http)?;
        let hosts: Vec<HostInfo> =
            client.get("/v1/cluster/hosts").fetch().await.context("Error listing the hosts")?;
        if format == Format::Json {
            return Ok(Report::json(&json!(hosts), Layout::Compact));
        }
        if hosts.is_empty() {
            return Ok(Report::text(
                "No host has joined. To list all agents, run `consul members`.",
            ));
        }
        let header = [
            "Node",
            "Host ID",
            "Role",
            "Status",
            "Join token",
            "Services",
            "Removed",
            "Denied until",
        ];
        let mut table = vec![header.map(str::to_owned).to_vec()];
        table.extend(hosts.into_iter().map(row));
        Ok(Report::text(columns::table(table)))
    }
}

fn row(mut host: HostInfo) -> Vec<String> {
    let list = |names: &[Str]| (!names.is_empty()).then(|| names.join(","));
    let time = |time: Option<Timestamp>| time.map(|time| whole_seconds(time).to_string());
    host.services.extend(host.gateway.then(|| model::join::GATEWAY_SERVICE.into()));
    let cells = [
        Some(host.node.to_string()),
        host.host.map(|id| id.to_string()),
        Some(host.role.to_string()),
        Some(host.removal.map_or("joined", RemovalKind::as_str).to_owned()),
        list(&host.join_tokens),
        list(&host.services),
        time(host.removed_at),
        time(host.denied_until),
    ];
    cells.map(|cell| cell.unwrap_or_else(|| "-".to_owned())).to_vec()
}
