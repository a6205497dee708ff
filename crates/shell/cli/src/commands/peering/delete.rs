//! `consul peering delete`.

use super::{find, required};
use crate::client::flags::{ClientFlags, Groups};
use crate::goflag::FlagSet;
use crate::help::Page;
use crate::report::{Doing, Failure, Report};
use crate::verb::{Call, Verb};

#[derive(Default)]
pub(crate) struct Delete {
    http: ClientFlags,
    name: String,
}

impl Verb for Delete {
    const PAGE: Page = Page {
        path: "peering delete",
        synopsis: "Delete a peering and its imported data",
        usage: &["[options] -name <peer name>"],
        about: &[
            "Delete a peering. Data imported from the peer is removed in the background, \
             followed by the peering itself. Until then, the peering can still be read and shows \
             the time of deletion.",
            "$ consul peering delete -name cluster-02",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, Groups::CP);
        set.string(&mut self.name, "name", super::NAME);
    }

    async fn run(self, call: &mut Call<'_>) -> Result<Report, Failure> {
        let name = required(&self.name, "name")?;
        let client = call.client(&self.http)?;
        // Deletion succeeds for any name, so look the peering up first to catch typos. Lookup
        // errors are ignored: a token may be allowed to delete but not to read.
        let known = !matches!(find(&client, name).await, Ok(None));
        client
            .delete(&format!("/v1/peering/{name}"))
            .send_ok()
            .await
            .doing(&format!("Error deleting peering for {name}"))?;
        let report = Report::text(format!(
            "Successfully submitted peering connection, {name}, for deletion"
        ));
        Ok(if known {
            report
        } else {
            report.remark(format!("There was no peering with name {name}; nothing changed."))
        })
    }
}
