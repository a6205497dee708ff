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
        synopsis: "Has another server lead",
        usage: &["[options]"],
        about: &["Has another server lead, for instance before the leader's machine is stopped."],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, Groups::CS);
        set.string(&mut self.id, "id", "The server with this id; any, if it is not given.");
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
