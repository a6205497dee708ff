//! `consul operator raft approve-peer`.

use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

#[derive(Default)]
pub(crate) struct RaftApprovePeer {
    http: ClientFlags,
    address: String,
}

impl Subcommand for RaftApprovePeer {
    const PAGE: HelpPage = HelpPage {
        path: "operator raft approve-peer",
        synopsis: "Admit a server that has no credential",
        usage: &["-address=IP:PORT [options]"],
        about: &[
            "With ACLs, a new server without a credential waits for approval, and `consul doctor` \
             lists it. An approved server receives all data, including tokens and private keys, \
             so check that the address belongs to one of your machines.",
            "$ consul operator raft approve-peer -address=10.0.0.4:8300",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER);
        set.string(&mut self.address, "address", "IP address and RPC port of the server.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        if self.address.is_empty() {
            return Err(Failure::new(
                "-address is required; consul doctor lists the waiting servers",
            ));
        }
        let client = call.try_client(&self.http).context("Error initializing client")?;
        let request = client.post("/v1/operator/raft/approve-peer");
        let request = request.query_if_set("address", &self.address);
        request.send_ok().await.context("Error approving peer")?;
        Ok(Report::text(format!("Approved peer with address {:?}", self.address)))
    }
}
