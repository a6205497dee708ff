//! `consul operator raft remove-peer`.

use syntax::strconv::quote;

use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

#[derive(Default)]
pub(crate) struct RaftRemovePeer {
    http: ClientFlags,
    address: String,
    id: String,
}

impl Subcommand for RaftRemovePeer {
    const PAGE: HelpPage = HelpPage {
        path: "operator raft remove-peer",
        synopsis: "Remove a server from the Raft configuration",
        usage: &["-id ID | -address IP:PORT"],
        about: &[
            "Remove a server from the Raft peer set. Use this command when a server has failed \
             permanently but still counts toward the quorum. If the server is still listed by \
             `consul members`, use `consul force-leave` first.",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER);
        set.string(
            &mut self.address,
            "address",
            "Raft address of the server to remove, as IP:port.",
        );
        set.string(&mut self.id, "id", "Raft ID of the server to remove.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let client = call.try_client(&self.http).context("Error initializing client")?;
        let invalid = |text: &str| Err(Failure::new(format!("Error removing peer: {text}")));
        let (name, value) = match (self.address.as_str(), self.id.as_str()) {
            ("", "") => return invalid("an address or id is required for the peer to remove"),
            (address, "") => ("address", address),
            ("", id) => ("id", id),
            _ => return invalid("cannot give both an address and id"),
        };
        let request = client.delete("/v1/operator/raft/peer").query(name, value);
        request.send_ok().await.context("Error removing peer")?;
        Ok(Report::text(format!("Removed peer with {name} {}", quote(value))))
    }
}
