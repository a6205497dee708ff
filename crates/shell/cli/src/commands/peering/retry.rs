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
        synopsis: "Dials a peer now",
        usage: &["[options] -name <peer name>"],
        about: &[
            "Dials the other cluster at once. After a failure the server waits for up to 64 seconds \
             before it tries again by itself; who has just mended something need not wait.",
            "$ consul peering retry -name cluster-01",
            "Fails with the reason when there is still no connection.",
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
