//! `consul peering delete`.

use model::peering::TunnelRole;
use serde_json::Value;
use syntax::shell::quoted;

use super::{fetch_peering, group, require_flag};
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::client::{Client, Response};
use crate::commands::preview::{PreviewFlags, WayBack};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

#[derive(Default)]
pub(crate) struct Delete {
    http: ClientFlags,
    name: String,
    preview: PreviewFlags,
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
        self.preview.bind(set);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let previewer = self.preview.start(call, &self.http)?;
        let name = require_flag(&self.name, "name")?;
        let client = call.client(&self.http)?;
        // The API reports success when deleting a nonexistent peering, so look the peering up first
        // to catch typos. Lookup errors are ignored, because the ACL token may allow deleting but
        // not reading.
        let found = fetch_peering(&client, name).await;
        let may_exist = !matches!(found, Ok(None));
        let absent = format!("No peering with name {name} exists; nothing changed.");
        let context = format!("Error deleting peering for {name}");
        let request = client.delete(&super::api_path(name));
        let writes = [request.planned()];
        if previewer.is_dry_run() {
            let report = previewer.dry_run(&client, &writes, &context).await?;
            return Ok(if may_exist { report } else { report.notice(absent) });
        }
        let effects = previewer.effects(&client, &writes).await;
        // Build the way back before the deletion, which ends the membership of a group.
        let way_back = if effects.need_notice() {
            peer_again(&client, &previewer.way_back, name, found.ok().flatten()).await
        } else {
            Vec::new()
        };
        let response = request.send_ok().await.context(&context)?;
        let report = Report::text(format!(
            "Successfully submitted peering connection, {name}, for deletion"
        ))
        .warnings(response.warnings());
        Ok(if may_exist { effects.add_to(report, &way_back) } else { report.notice(absent) })
    }
}

/// Returns the steps that peer again, in the same direction and group.
async fn peer_again(
    client: &Client,
    way_back: &WayBack,
    name: &str,
    peering: Option<Response>,
) -> Vec<String> {
    let mut flags = format!("-name {}", quoted(name));
    if let Some(group) = group::fetch(client, name).await.ok().flatten().and_then(|it| it.group) {
        flags += &format!(" -group {}", quoted(&group));
    }
    let peering: Value = peering.and_then(|response| response.json().ok()).unwrap_or_default();
    let is_dialer = peering["PeerServerAddresses"].as_array().is_some_and(|it| !it.is_empty());
    if is_dialer {
        let details = client.get(&super::api_path(name)).query("details", "").send_ok().await;
        let tunnel = details.ok().and_then(|response| super::tunnel::summary(&response));
        if tunnel.is_some_and(|it| it.role == TunnelRole::OneWay) {
            flags += " -one-way";
        }
        vec![
            "get a new token from the peer, and save it as token".to_owned(),
            way_back.peering(&format!("establish {flags} -peering-token @token")),
        ]
    } else {
        vec![
            way_back.peering(&format!("generate-token {flags}")),
            "establish the peering with that new token in the peer's cluster".to_owned(),
        ]
    }
}
