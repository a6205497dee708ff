//! `consul peering delete`.

use super::{fetch_peering, require_flag};
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

#[derive(Default)]
pub(crate) struct Delete {
    http: ClientFlags,
    name: String,
}

impl Subcommand for Delete {
    const PAGE: HelpPage = HelpPage {
        path: "peering delete",
        synopsis: "Delete a peering and its imported data",
        usage: &["[options] -name <peer name>"],
        about: &[
            "Delete a peering. The peering is first marked for deletion. The data imported from \
             the peer is then removed in the background, and finally the peering itself is \
             removed. Until this process completes, you can still read the peering, and its \
             details include the time at which it was marked for deletion.",
            "$ consul peering delete -name cluster-02",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT_PARTITION);
        set.string(&mut self.name, "name", super::NAME_HELP);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let name = require_flag(&self.name, "name")?;
        let client = call.client(&self.http)?;
        // The API reports success when deleting a nonexistent peering, so look the peering up first
        // to catch typos. Lookup errors are ignored, because the ACL token may allow deleting but
        // not reading.
        let may_exist = !matches!(fetch_peering(&client, name).await, Ok(None));
        let response = client
            .delete(&super::api_path(name))
            .send_ok()
            .await
            .context(&format!("Error deleting peering for {name}"))?;
        let report = Report::text(format!(
            "Successfully submitted peering connection, {name}, for deletion"
        ))
        .warnings(response.warnings());
        Ok(if may_exist {
            report
        } else {
            report.notice(format!("No peering with name {name} exists; nothing changed."))
        })
    }
}
