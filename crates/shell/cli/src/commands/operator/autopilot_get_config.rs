//! `consul operator autopilot get-config`.

use crate::client::flags::{ClientFlags, Groups};
use crate::goflag::FlagSet;
use crate::help::Page;
use crate::report::{Doing, Failure, Report};
use crate::verb::{Call, Verb};

use super::autopilot_config::{PATH, lines};

#[derive(Default)]
pub(crate) struct AutopilotGetConfig {
    http: ClientFlags,
}

impl Verb for AutopilotGetConfig {
    const PAGE: Page = Page {
        path: "operator autopilot get-config",
        synopsis: "Show the Autopilot configuration",
        usage: &["[options]"],
        about: &[
            "Show the Autopilot configuration: the thresholds for server health, and whether \
             failed servers are removed automatically.",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, Groups::CS);
    }

    async fn run(self, call: &mut Call<'_>) -> Result<Report, Failure> {
        let client = call.try_client(&self.http).doing("Error initializing client")?;
        let config = client.get(PATH).fetch().await;
        let config = config.doing("Error querying Autopilot configuration")?;
        Ok(Report::lines(lines(&config)))
    }
}
