//! `consul peering retry`.

use super::require_flag;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

#[derive(Default)]
pub(crate) struct Retry {
    http: ClientFlags,
    name: String,
}

impl Subcommand for Retry {
    const PAGE: HelpPage = HelpPage {
        path: "peering retry",
        synopsis: "Reconnect to a peer immediately",
        usage: &["[options] -name <peer name>"],
        about: &[
            "Retry the connection to a peer immediately. After a connection attempt fails, the \
             server normally waits up to 8 seconds if the peer is unreachable, and up to 64 \
             seconds if the peer rejects the connection. Run this command after you fix the \
             cause of the failure to reconnect without waiting. If an HTTP proxy has rejected \
             its password, this also tries that password once more.",
            "$ consul peering retry -name cluster-01",
            "If the connection still fails, the command prints the reason and exits with an \
             error.",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT_PARTITION);
        set.string(&mut self.name, "name", super::NAME_HELP);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let name = require_flag(&self.name, "name")?;
        let client = call.client(&self.http)?;
        let request = client.put(&format!("/v1/peering/retry/{name}"));
        request.send_ok().await.context(&format!("Error connecting to {name}"))?;
        Ok(Report::text(format!("{name} is connected")))
    }
}
