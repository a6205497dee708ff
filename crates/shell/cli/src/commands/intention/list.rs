//! `consul intention list`.

use super::row::IntentionRow;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::output::columns;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

#[derive(Default)]
pub(crate) struct List {
    http: ClientFlags,
}

impl Subcommand for List {
    const PAGE: HelpPage = HelpPage {
        path: "intention list",
        synopsis: "List all intentions",
        usage: &[""],
        about: &[
            "List all intentions. One with HTTP rules has the action \"permissions\". The exit \
             code is 2 if no intentions exist.",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let client = call.client(&self.http)?;
        let rows: Option<Vec<IntentionRow>> = client
            .get("/v1/connect/intentions")
            .fetch()
            .await
            .context("Failed to retrieve the intentions list")?;
        let rows = rows.unwrap_or_default();
        if rows.is_empty() {
            return Err(Failure::new("There are no intentions.").exit(2));
        }
        let heading = ["ID", "Source", "Action", "Destination", "Precedence"].map(str::to_owned);
        let rows = rows.into_iter().map(|row| {
            let precedence = row.precedence.to_string();
            let source = row.short_source();
            let has_rules = row.permissions.is_some_and(|rules| !rules.is_empty());
            // One word, so that the columns can still be split at spaces.
            let action = if has_rules { "permissions".to_owned() } else { row.action };
            [row.id, source, action, row.destination_name, precedence]
        });
        Ok(Report::text(columns::table(std::iter::once(heading).chain(rows))))
    }
}
