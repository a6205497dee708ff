//! `consul config read`.

use super::entry::prepare_for_display;
use super::require_flag;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::output::go_json::Layout;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

#[derive(Default)]
pub(crate) struct Read {
    http: ClientFlags,
    kind: String,
    name: String,
}

impl Subcommand for Read {
    const PAGE: HelpPage = HelpPage {
        path: "config read",
        synopsis: "Show a config entry",
        usage: &["[options] -kind <config kind> -name <config name>"],
        about: &[
            "Print a config entry as JSON. The command fails if the entry does not exist.",
            "$ consul config read -kind exported-services -name default",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        set.string(&mut self.kind, "kind", "(Required) Kind of the config entry.");
        set.string(&mut self.name, "name", "(Required) Name of the config entry.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let kind = require_flag(&self.kind, "kind")?;
        let name = require_flag(&self.name, "name")?;
        let client = call.client(&self.http)?;
        let entry = client
            .get(&format!("/v1/config/{kind}/{name}"))
            .send_ok()
            .await
            .and_then(|response| response.value())
            .context(&format!("Error reading config entry {kind}/{name}"))?;
        Ok(Report::json(&prepare_for_display(entry), Layout::Indented("    ")))
    }
}
