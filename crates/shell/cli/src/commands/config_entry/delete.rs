//! `consul config delete`.

use super::entry::decode_file;
use super::require_flag;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::commands::preview::{EntryId, PreviewFlags};
use crate::flags::cas::CasFlags;
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::input;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

#[derive(Default)]
pub(crate) struct Delete {
    http: ClientFlags,
    filename: String,
    kind: String,
    name: String,
    cas: CasFlags,
    preview: PreviewFlags,
}

impl Subcommand for Delete {
    const PAGE: HelpPage = HelpPage {
        path: "config delete",
        synopsis: "Delete a config entry",
        usage: &["[options] ([-kind <config kind> -name <config name>] | [-filename <file>])"],
        about: &[
            "Delete a config entry, identified by kind and name or by the file that defines it. \
             The command succeeds even if the entry does not exist.",
            "$ consul config delete -kind exported-services -name default",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        set.string(
            &mut self.filename,
            "filename",
            "Path to a file that defines the entry, as an alternative to -kind and -name.",
        );
        set.string(&mut self.kind, "kind", "Kind of the config entry.");
        set.string(&mut self.name, "name", "Name of the config entry.");
        let doc = "Use a check-and-set operation: delete the entry only if its current ModifyIndex \
             matches -modify-index.";
        self.cas.bind(set, doc);
        self.preview.bind(set);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let previewer = self.preview.start(call, &self.http)?;
        self.validate_flags()?;
        let (kind, name) = self.resolve_kind_and_name(call)?;
        let entry_id = format!("{kind}/{name}");
        let client = call.client(&self.http)?;
        let request = self.cas.apply(client.delete(&format!("/v1/config/{kind}/{name}")));
        let context = format!("Error deleting config entry {entry_id}");
        let writes = [request.planned()];
        if previewer.is_dry_run() {
            return previewer.dry_run(&client, &writes, &context).await;
        }
        let effects = previewer.effects(&client, &writes).await;
        let response = request.send_ok().await.context(&context)?;
        // The agent responds with `true` or `false` only for a check-and-set.
        if self.cas.enabled && !response.json::<bool>().unwrap_or(false) {
            return Err(Failure::new(format!("Config entry not deleted: {entry_id}")));
        }
        let report = Report::line(format!("Config entry deleted: {entry_id}"));
        let way_back = previewer.way_back.entries(&effects, &[EntryId::new(&kind, &name)]);
        Ok(effects.add_to(report.warnings(response.warnings()), &way_back))
    }
}

impl Delete {
    fn validate_flags(&self) -> Result<(), Failure> {
        let has_kind_or_name = !self.kind.is_empty() || !self.name.is_empty();
        let message = if self.filename.is_empty() && !has_kind_or_name {
            "Must specify the -kind or -filename parameter"
        } else if !self.filename.is_empty() && has_kind_or_name {
            "filename can't be used with kind or name"
        } else if self.cas.enabled && self.cas.index == 0 {
            "Must specify a -modify-index greater than 0 with -cas"
        } else if !self.cas.enabled && self.cas.index != 0 {
            "Cannot specify -modify-index without -cas"
        } else {
            return Ok(());
        };
        Err(Failure::new(message))
    }

    fn resolve_kind_and_name(
        &self,
        call: &mut Invocation<'_>,
    ) -> Result<(String, String), Failure> {
        if self.filename.is_empty() {
            let kind = require_flag(&self.kind, "kind")?;
            return Ok((kind.to_owned(), require_flag(&self.name, "name")?.to_owned()));
        }
        let text = input::decode_text(input::read_file_or_stdin(call.environment, &self.filename));
        let entry = decode_file(&self.filename, &text.context("Failed to load data")?)
            .context("Failed to decode config entry input")?;
        Ok((entry.kind, entry.name))
    }
}
