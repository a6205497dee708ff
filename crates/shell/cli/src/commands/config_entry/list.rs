//! `consul config list`.

use serde_json::Value;

use super::require_flag;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

#[derive(Default)]
pub(crate) struct List {
    http: ClientFlags,
    kind: String,
    filter: String,
}

impl Subcommand for List {
    const PAGE: HelpPage = HelpPage {
        path: "config list",
        synopsis: "List config entries of one kind",
        usage: &["[options] -kind <config kind>"],
        about: &[
            "List the names of all config entries of the given kind:",
            "$ consul config list -kind service-intentions",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        set.string(&mut self.kind, "kind", "(Required) Kind of config entry to list.");
        set.string(&mut self.filter, "filter", "Filter expression that entries must match.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let kind = require_flag(&self.kind, "kind")?;
        let client = call.client(&self.http)?;
        let entries: Vec<Value> = client
            .get(&format!("/v1/config/{kind}"))
            .query_if_set("filter", &self.filter)
            .fetch()
            .await
            .context(&format!("Error listing config entries for kind \"{kind}\""))?;
        // A `mesh` entry has no `Name`; it is named after its kind.
        Ok(Report::lines(entries.iter().map(|entry| entry["Name"].as_str().unwrap_or(kind))))
    }
}
