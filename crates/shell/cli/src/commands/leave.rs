//! `consul leave`.

use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand, help_page};

#[derive(Default)]
pub(crate) struct Leave {
    http: ClientFlags,
    force: bool,
}

impl Subcommand for Leave {
    const PAGE: HelpPage = HelpPage {
        path: "leave",
        synopsis: "Gracefully leave the cluster and stop the agent",
        usage: &["[options]"],
        about: &[
            "Make the agent leave the cluster gracefully and shut down. Other members then \
             report its status as `left` instead of `failed`.",
            "A server first hands over leadership and is removed from the Raft configuration. It \
             refuses to leave if the remaining servers would have no quorum.",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT);
        set.switch(
            &mut self.force,
            "force",
            "Leave even if the remaining servers would have no quorum.",
        );
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        if !call.args.is_empty() {
            // A stray argument may be meant as a node name; fail rather than stop the wrong agent.
            let text = format!("Error found unexpected args: [{}]", call.args.join(" "));
            return Ok(Report::text(help_page::<Self>().trim_end()).notice(text).exit(1));
        }
        let client = call.client(&self.http)?;
        let force = if self.force { "1" } else { "" };
        client
            .put("/v1/agent/leave")
            .query_if_set("force", force)
            .send_ok()
            .await
            .context("Error leaving")?;
        Ok(Report::text("Graceful leave complete"))
    }
}
