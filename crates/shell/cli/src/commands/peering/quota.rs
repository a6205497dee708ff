//! `consul peering quota`: shows and sets import quotas.

mod list;
mod read;
mod set;

pub(crate) use list::List;
pub(crate) use read::Read;
pub(crate) use set::Set;

use model::import_quota::QuotaOverview;

use crate::client::Client;
use crate::help::HelpPage;
use crate::report::{Failure, ResultExt};

pub(crate) const GROUP: HelpPage = HelpPage {
    path: "peering quota",
    synopsis: "Limit the data that peers store in this cluster",
    usage: &["<subcommand> [options]"],
    about: &[
        "An import quota limits the instances and bytes imported from each peer and from all \
         peers together. Over a quota, new instances are rejected until they fit. Health changes \
         and removals always apply.",
        "$ consul peering quota list",
        "$ consul peering quota set -name cluster-02 -max-instances 5000",
    ],
};

const API_PATH: &str = "/v1/operator/import-quota";

async fn fetch_overview(client: &Client) -> Result<QuotaOverview, Failure> {
    let context = "Error reading import quotas";
    let unsupported = || Failure::new(format!("{context}: the agent needs Proconsul 0.4 or later"));
    let response = client.get(API_PATH).send_optional().await.context(context)?;
    response.ok_or_else(unsupported)?.json().context(context)
}
