//! `consul operator autopilot get-config`.

use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

use super::autopilot_config::{CONFIG_PATH, config_lines};

#[derive(Default)]
pub(crate) struct AutopilotGetConfig {
    http: ClientFlags,
}

impl Subcommand for AutopilotGetConfig {
    const PAGE: HelpPage = HelpPage {
        path: "operator autopilot get-config",
        synopsis: "Show the Autopilot configuration",
        usage: &["[options]"],
        about: &[
            "Show the current Autopilot configuration, including the server health thresholds \
             and whether failed servers are removed automatically.",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let client = call.try_client(&self.http).context("Error initializing client")?;
        let config = client.get(CONFIG_PATH).fetch().await;
        let config = config.context("Error querying Autopilot configuration")?;
        Ok(Report::lines(config_lines(&config)))
    }
}
