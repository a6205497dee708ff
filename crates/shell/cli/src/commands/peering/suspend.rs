//! `consul peering suspend` and `consul peering resume`.

use model::peering::{PeeringTerms, referenced_group};

use super::{NAME_HELP, fetch_peering, group, not_found_error, require_flag, terms};
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::commands::preview::PreviewFlags;
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

pub(crate) type Suspend = SetSuspended<true>;
pub(crate) type Resume = SetSuspended<false>;

#[derive(Default)]
pub(crate) struct SetSuspended<const SUSPENDED: bool> {
    http: ClientFlags,
    name: String,
    preview: PreviewFlags,
}

const SUSPEND_PAGE: HelpPage = HelpPage {
    path: "peering suspend",
    synopsis: "Stop a peer's access without deleting the peering",
    usage: &["[options] -name <peer name>"],
    about: &[
        "Withdraw all exports from a peer, end its calls, and remove its imported services. The \
         peering stays connected, so resuming it needs no new token. Requires peering:write.",
        "$ consul peering suspend -name cluster-02",
    ],
};

const RESUME_PAGE: HelpPage = HelpPage {
    path: "peering resume",
    synopsis: "End the suspension of a peering",
    usage: &["[options] -name <peer name>"],
    about: &[
        "Restore the exports and imports of a suspended peering. If its end date has passed, first \
         change that with `consul peering terms set`. Requires peering:write.",
        "$ consul peering resume -name cluster-02",
    ],
};

impl<const SUSPENDED: bool> Subcommand for SetSuspended<SUSPENDED> {
    const PAGE: HelpPage = if SUSPENDED { SUSPEND_PAGE } else { RESUME_PAGE };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT_PARTITION);
        set.string(&mut self.name, "name", NAME_HELP);
        self.preview.bind(set);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let previewer = self.preview.start(call, &self.http)?;
        let name = require_flag(&self.name, "name")?;
        let client = call.client(&self.http)?;
        // Terms accept any name, so a mistyped one would otherwise seem to succeed.
        let is_group = referenced_group(name).is_some();
        let exists = if is_group {
            let status = group::fetch(&client, name).await?;
            status.is_some_and(|status| !status.unused || !status.has_no_members())
        } else {
            fetch_peering(&client, name).await.context("Error reading peering")?.is_some()
        };
        // A server of 0.5.0 rejects the read. Otherwise the write warns of a group's terms too.
        let status = if exists && !SUSPENDED && !is_group {
            group::fetch(&client, name).await.ok().flatten()
        } else {
            None
        };
        let suspended_group = status.and_then(|it| it.terms).filter(|terms| terms.suspended);
        let change = |stored: &mut PeeringTerms| {
            if !exists && (SUSPENDED || !stored.suspended) {
                return Err(not_found_error(name));
            }
            if let Some(group) = suspended_group.as_ref().map(|terms| &terms.name) {
                return Err(Failure::new(format!(
                    "Nothing was changed, because {group} is suspended; first resume it, or move \
                     {name} with consul peering terms set -group"
                )));
            }
            stored.suspended = SUSPENDED;
            Ok(format!("{name} is {}", if SUSPENDED { "suspended" } else { "resumed" }))
        };
        terms::update(&client, &previewer, name, change).await
    }
}
