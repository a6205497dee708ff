//! `consul catalog datacenters`.

use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

#[derive(Default)]
pub(crate) struct Datacenters {
    http: ClientFlags,
}

impl Subcommand for Datacenters {
    const PAGE: HelpPage = HelpPage {
        path: "catalog datacenters",
        synopsis: "List known datacenters",
        usage: &["[options]"],
        about: &[
            "List all known datacenters, sorted by estimated round-trip time:",
            "$ consul catalog datacenters",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Rejected;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let client = call.client(&self.http)?;
        let names: Vec<String> = client
            .get("/v1/catalog/datacenters")
            .fetch()
            .await
            .context("Error listing datacenters")?;
        Ok(Report::lines(names))
    }
}
