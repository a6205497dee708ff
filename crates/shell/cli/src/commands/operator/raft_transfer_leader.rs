//! `consul operator raft transfer-leader`.

use crate::client::flags::{ClientFlags, Groups};
use crate::goflag::FlagSet;
use crate::help::Page;
use crate::report::{Doing, Failure, Report};
use crate::verb::{Call, Verb};

#[derive(Default)]
pub(crate) struct RaftTransferLeader {
    http: ClientFlags,
    id: String,
}

impl Verb for RaftTransferLeader {
    const PAGE: Page = Page {
        path: "operator raft transfer-leader",
        synopsis: "Transfer Raft leadership to another server",
        usage: &["[options]"],
        about: &[
            "Transfer Raft leadership to another server, for example before taking the current \
             leader down for maintenance.",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, Groups::CS);
        set.string(
            &mut self.id,
            "id",
            "Raft ID of the server to become leader. By default, any eligible server is chosen.",
        );
    }

    async fn run(self, call: &mut Call<'_>) -> Result<Report, Failure> {
        let client = call.try_client(&self.http).doing("Error initializing client")?;
        let request = client.post("/v1/operator/raft/transfer-leader").query_opt("id", &self.id);
        request.send_ok().await.map_err(|error| {
            let doing = "Error transfering leadership: Failed to transfer leadership";
            Failure::new(format!("{doing} {error}"))
        })?;
        Ok(Report::text("Success"))
    }
}
