//! `consul peering exported-services`.

use model::Peering;
use serde_json::{Value, json};

use super::{Format, fetch_peering, not_found_error, parse_format, require_flag};
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::output::go_json::Layout;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

#[derive(Default)]
pub(crate) struct ExportedServices {
    http: ClientFlags,
    name: String,
    format: String,
}

impl Subcommand for ExportedServices {
    const PAGE: HelpPage = HelpPage {
        path: "peering exported-services",
        synopsis: "List the services exported to a peer",
        usage: &["[options] -name <peer name>"],
        about: &[
            "List the services that this cluster exports to the given peer. The command fails if \
             the peering does not exist.",
            "$ consul peering exported-services -name cluster-02",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT_PARTITION);
        set.string(&mut self.name, "name", super::NAME_HELP);
        set.string(&mut self.format, "format", super::FORMAT_HELP);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let name = require_flag(&self.name, "name")?;
        let format = parse_format(&self.format)?;
        let client = call.client(&self.http)?;
        let context = "Error reading peering";
        let response = fetch_peering(&client, name)
            .await
            .context(context)?
            .ok_or_else(|| not_found_error(name))?;
        let peering: Peering = response.json().context(context)?;
        let services = &peering.stream_status.exported_services;
        Ok(match format {
            Format::Json => {
                let ids: Vec<Value> = services.iter().map(|id| json!({ "ID": &**id })).collect();
                Report::json(&ids.into(), Layout::Compact)
            }
            // Like Consul, print one empty line if there are no services.
            Format::Pretty if services.is_empty() => Report::text(""),
            Format::Pretty => Report::lines(services),
        })
    }
}
