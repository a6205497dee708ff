//! `consul config rollback`.

use model::ConfigEntry;
use model::ServiceExport;
use model::config_entry::history::{EntryHistory, remove_legacy_meta};
use model::config_entry::{EntryKind, ExportedServices, ServiceIntentions};

use super::entry::decode_entry;
use super::{history, require_flag};
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::commands::preview::{EntryId, PreviewFlags};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

const GENERATED: &str = "Warning: this version was generated from ExportedServices resources, so the \
    entry gets their current exports; check it with `consul config read`";
const LOST_META: &str = "Warning: this version has intentions with IDs or metadata from the legacy API, \
    which a config entry cannot set; a rollback restores them without them.";

#[derive(Default)]
pub(crate) struct Rollback {
    http: ClientFlags,
    preview: PreviewFlags,
    kind: String,
    name: String,
    version: String,
}

impl Subcommand for Rollback {
    const PAGE: HelpPage = HelpPage {
        path: "config rollback",
        synopsis: "Restore an earlier version of a config entry",
        usage: &["[options] -kind <config kind> -name <config name>"],
        about: &[
            "Write the previous version of a config entry, also after its deletion, or one that \
             `consul config history` lists. This is an ordinary check-and-set write, so a second \
             rollback undoes the first. It never deletes an entry, and fails if it would change \
             nothing.",
            "$ consul config rollback -kind exported-services -name default -dry-run",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        self.preview.bind(set);
        set.string(&mut self.kind, "kind", "(Required) Kind of the config entry.");
        set.string(&mut self.name, "name", "(Required) Name of the config entry.");
        set.string(&mut self.version, "version", "Version to write. Default: the previous one.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let previewer = self.preview.start(call, &self.http)?;
        let kind = require_flag(&self.kind, "kind")?;
        let name = require_flag(&self.name, "name")?;
        let version = (!self.version.is_empty()).then(|| self.version.parse()).transpose();
        let version = version.map_err(|_| {
            Failure::new("Invalid -version; use a number that `consul config history` lists")
        })?;
        let client = call.client(&self.http)?;
        let context = format!("Error rolling back config entry {kind}/{name}");
        let response = history::send(client.get(&history::api_path(kind, name)), &context).await?;
        let history: EntryHistory = response.json().context(&context)?;
        let (version, entry) = history.rollback_target(version).context(&context)?;
        let mut entry = ConfigEntry::clone(entry);
        let mut notices = Vec::new();
        let has_ids = ServiceIntentions::of(&entry)
            .is_some_and(|it| it.sources.iter().any(|source| !source.legacy_id.is_empty()));
        if remove_legacy_meta(&mut entry) || has_ids {
            notices.push(LOST_META.to_owned());
        }
        if ExportedServices::of(&entry).is_some_and(ServiceExport::is_managed) {
            notices.push(GENERATED.to_owned());
        }
        let body = serde_json::to_value(&entry).context(&context)?;
        let weakened = decode_entry(&body.to_string()).ok();
        let weakened = weakened.and_then(|entry| entry.permissive_mtls_warning());
        notices.extend(weakened.map(|warning| format!("WARNING: {warning}")));

        let cas = history.modify_index.to_string();
        let request = client.put("/v1/config").query("cas", cas).json(&body);
        let writes = [request.planned()];
        if previewer.is_dry_run() {
            let report = previewer.dry_run(&client, &writes, &context).await?;
            return Ok(notices.into_iter().fold(report, Report::notice));
        }
        let effects = previewer.effects(&client, &writes).await;
        let response = request.send_ok().await.context(&context)?;
        if !response.json::<bool>().context(&context)? {
            return Err(Failure::new(format!(
                "{context}: it was changed in the meantime; check `consul config history`, and \
                 try again"
            )));
        }
        notices.extend(effects.granted());
        let done = format!("Config entry rolled back to version {version}: {kind}/{name}");
        let report = Report::line(done).warnings(response.warnings());
        let way_back = previewer.way_back.entries(&effects, &[EntryId::new(kind, name)]);
        Ok(effects.add_to(notices.into_iter().fold(report, Report::notice), &way_back))
    }
}
