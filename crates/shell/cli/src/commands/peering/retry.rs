//! `consul peering retry`.

use super::required;
use crate::client::flags::{ClientFlags, Groups};
use crate::goflag::FlagSet;
use crate::help::Page;
use crate::report::{Doing, Failure, Report};
use crate::verb::{Call, Verb};

#[derive(Default)]
pub(crate) struct Retry {
    http: ClientFlags,
    name: String,
}

impl Verb for Retry {
    const PAGE: Page = Page {
        path: "peering retry",
        synopsis: "Reconnect to a peer immediately",
        usage: &["[options] -name <peer name>"],
        about: &[
            "Dial the peer immediately. After a failed connection the server backs off for up \
             to 64 seconds before retrying; use this after a fix to skip the backoff.",
            "$ consul peering retry -name cluster-01",
            "If the connection still fails, the command prints the reason and exits with an \
             error.",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, Groups::CP);
        set.string(&mut self.name, "name", super::NAME);
    }

    async fn run(self, call: &mut Call<'_>) -> Result<Report, Failure> {
        let name = required(&self.name, "name")?;
        let client = call.client(&self.http)?;
        let request = client.put(&format!("/v1/peering/retry/{name}"));
        request.send_ok().await.doing(&format!("Error connecting with {name}"))?;
        Ok(Report::text(format!("{name} is connected")))
    }
}
