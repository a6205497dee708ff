//! `consul intention match`.

use std::collections::BTreeMap;

use super::row::IntentionRow;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

#[derive(Default)]
pub(crate) struct Match {
    http: ClientFlags,
    source: bool,
    destination: bool,
}

impl Subcommand for Match {
    const PAGE: HelpPage = HelpPage {
        path: "intention match",
        synopsis: "List the intentions that match a service",
        usage: &["[options] SRC|DST"],
        about: &[
            "List the intentions that apply to a service, in order of precedence. By default, \
             the command lists intentions whose destination matches the service. Use -source to \
             match on the source instead.",
            "$ consul intention match db",
            "$ consul intention match -source web",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;
    const FLAG_ERROR_EXIT: u8 = 2;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        set.switch(&mut self.source, "source", "List intentions whose source matches the service.");
        set.switch(
            &mut self.destination,
            "destination",
            "List intentions whose destination matches the service (default).",
        );
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let [name] = call.args.as_slice() else {
            let text = "Error: command requires exactly one argument: src or dst";
            return Err(Failure::new(text));
        };
        if self.source && self.destination {
            let text = "Error: only one of -source or -destination may be specified";
            return Err(Failure::new(text));
        }
        let client = call.client(&self.http)?;
        let by = if self.source { "source" } else { "destination" };
        let mut matches: BTreeMap<String, Option<Vec<IntentionRow>>> = client
            .get("/v1/connect/intentions/match")
            .query("by", by)
            .query("name", name)
            .fetch()
            .await
            .context("Error matching the connection")?;
        let rows = matches.remove(name).flatten().unwrap_or_default();
        Ok(Report::lines(rows.iter().map(IntentionRow::summary)))
    }
}
