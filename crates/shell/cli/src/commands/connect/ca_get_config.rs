//! `consul connect ca get-config`.

use super::effective_ca_config::EffectiveCaConfig;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::output::go_json::Layout;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

#[derive(Default)]
pub(crate) struct CaGetConfig {
    http: ClientFlags,
}

impl Subcommand for CaGetConfig {
    const PAGE: HelpPage = HelpPage {
        path: "connect ca get-config",
        synopsis: "Show the CA configuration",
        usage: &["[options]"],
        about: &[
            "Print the effective configuration of the service mesh CA as JSON, including \
             defaults. You can edit the output and pass it to `consul connect ca set-config`.",
            "$ consul connect ca get-config > ca.json",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let client = call.try_client(&self.http).context("Error initializing client")?;
        let ca =
            EffectiveCaConfig::read(&client).await.context("Error querying CA configuration")?;
        Ok(Report::json(&ca.configuration, Layout::Indented("\t")))
    }
}
