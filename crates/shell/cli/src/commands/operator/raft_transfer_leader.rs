//! `consul operator raft transfer-leader`.

use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

#[derive(Default)]
pub(crate) struct RaftTransferLeader {
    http: ClientFlags,
    id: String,
}

impl Subcommand for RaftTransferLeader {
    const PAGE: HelpPage = HelpPage {
        path: "operator raft transfer-leader",
        synopsis: "Transfer Raft leadership to another server",
        usage: &["[options]"],
        about: &[
            "Transfer Raft leadership to another server, for example before taking the current \
             leader down for maintenance.",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER);
        set.string(
            &mut self.id,
            "id",
            "Raft ID of the server to transfer leadership to. By default, any eligible server is \
             chosen.",
        );
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let client = call.try_client(&self.http).context("Error initializing client")?;
        let request = client.post("/v1/operator/raft/transfer-leader").query_if_set("id", &self.id);
        request.send_ok().await.map_err(|error| {
            let context = "Error transfering leadership: Failed to transfer leadership";
            Failure::new(format!("{context} {error}"))
        })?;
        Ok(Report::text("Success"))
    }
}
