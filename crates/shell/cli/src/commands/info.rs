//! `consul info`.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

#[derive(Default)]
pub(crate) struct Info {
    http: ClientFlags,
}

/// The subset of the `/v1/agent/self` response that `consul info` prints: statistics by section and
/// name.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct AgentSelf {
    stats: BTreeMap<String, BTreeMap<String, String>>,
}

impl Subcommand for Info {
    const PAGE: HelpPage = HelpPage {
        path: "info",
        synopsis: "Show agent statistics for troubleshooting",
        usage: &["[options]"],
        about: &["Print the agent's runtime statistics, grouped by subsystem, to help with \
             troubleshooting."],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let client = call.client(&self.http)?;
        let response = client.get("/v1/agent/self").send_ok().await;
        let agent_self: AgentSelf =
            response.and_then(|response| response.json()).context("Error querying agent")?;
        let lines = agent_self.stats.into_iter().flat_map(|(section, values)| {
            let values = values.into_iter().map(|(name, value)| format!("\t{name} = {value}"));
            std::iter::once(format!("{section}:")).chain(values)
        });
        Ok(Report::lines(lines))
    }
}
