//! `consul config write`.

mod files;
mod set;

use super::entry::{ParsedEntry, decode_file};
use super::unexported;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::client::{Client, Request};
use crate::commands::preview::PreviewFlags;
use crate::flags::cas::CasFlags;
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::input;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

#[derive(Default)]
pub(crate) struct Write {
    http: ClientFlags,
    cas: CasFlags,
    preview: PreviewFlags,
}

impl Subcommand for Write {
    const PAGE: HelpPage = HelpPage {
        path: "config write",
        synopsis: "Create or replace config entries",
        usage: &["[options] <configuration>..."],
        about: &[
            "Create a config entry, or replace the existing one of the same kind and name. The \
             argument is the path to an HCL or JSON file, or - for standard input.",
            "$ consul config write exports.hcl",
            "With several files, or a directory of .hcl and .json files, the whole set is tried \
             first. The entries that differ are then written in dependency order. Nothing is \
             deleted. To see what would change, and which calls would end, add -dry-run:",
            "$ consul config write -dry-run entries/",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        self.cas.bind(
            set,
            "Use a check-and-set operation: write the entry only if its current ModifyIndex \
             matches -modify-index. If -modify-index is 0, the entry is written only if it does \
             not already exist.",
        );
        self.preview.bind(set);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let previewer = self.preview.start(call, &self.http)?;
        let args = std::mem::take(&mut call.args);
        let path = match args.as_slice() {
            [] => {
                let text = "Must provide exactly one positional argument to specify the config \
                            entry to write";
                return Err(Failure::new(text));
            }
            [path] if !files::is_directory(call, path) => path,
            _ if self.cas.enabled || self.cas.index != 0 => {
                return Err(Failure::new(
                    "Nothing was written: -cas and -modify-index apply to one entry; pass a single \
                     file, or remove them",
                ));
            }
            _ => {
                let files = files::read(call, &args)?;
                let client = call.client(&self.http)?;
                return set::write(call, &client, &previewer, files).await;
            }
        };
        let text = input::decode_text(input::read_file_or_stdin(call.environment, path));
        let entry = decode_file(path, &text.context("Failed to load data")?)
            .context("Failed to decode config entry input")?;
        let entry_id = format!("{}/{}", entry.kind, entry.name);
        let client = call.client(&self.http)?;
        let request = self.cas.apply(request(&client, &entry));
        let writes = [request.planned()];
        if previewer.is_dry_run() {
            return previewer.dry_run(&client, &writes, &error_context(&entry_id)).await;
        }
        let effects = previewer.effects(&client, &writes).await;
        let report = send(request, &entry, &entry_id).await?;
        let unexported = unexported::export_warnings(&client, &entry.body).await;
        let report = unexported.into_iter().fold(report, Report::notice);
        Ok(effects.add_to(report, &previewer.way_back.entries(&effects, &[entry.id()])))
    }
}

fn request<'a>(client: &'a Client, entry: &ParsedEntry) -> Request<'a> {
    client.put("/v1/config").json(&entry.body)
}

fn error_context(entry_id: &str) -> String {
    format!("Error writing config entry {entry_id}")
}

async fn send(
    request: Request<'_>,
    entry: &ParsedEntry,
    entry_id: &str,
) -> Result<Report, Failure> {
    let context = error_context(entry_id);
    let response = request.send_ok().await.context(&context)?;
    let written: bool = response.json().context(&context)?;
    if !written {
        return Err(Failure::new(format!("Config entry not updated: {entry_id}")));
    }
    let report =
        Report::line(format!("Config entry written: {entry_id}")).warnings(response.warnings());
    Ok(match entry.permissive_mtls_warning() {
        Some(warning) => report.notice(format!("WARNING: {warning}")),
        None => report,
    })
}
