//! `consul reload`.

use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

#[derive(Default)]
pub(crate) struct Reload {
    http: ClientFlags,
}

impl Subcommand for Reload {
    const PAGE: HelpPage = HelpPage {
        path: "reload",
        synopsis: "Reload the agent's configuration",
        usage: &["[options]"],
        about: &["Reload the agent's configuration files. Some settings take effect only after a \
             restart. If any of those settings have changed, the agent logs that the changes \
             were not applied."],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let client = call.client(&self.http)?;
        client.put("/v1/agent/reload").send_ok().await.context("Error reloading")?;
        Ok(Report::text("Configuration reload triggered"))
    }
}
