//! `consul config write`.

use super::entry::decode_file;
use super::unexported;
use crate::client::flags::{ClientFlags, FlagGroups};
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
}

impl Subcommand for Write {
    const PAGE: HelpPage = HelpPage {
        path: "config write",
        synopsis: "Create or replace a config entry",
        usage: &["[options] <configuration>"],
        about: &[
            "Create a config entry, or replace the existing one of the same kind and name. The \
             argument is the path to an HCL or JSON file, or - for standard input.",
            "$ consul config write exports.hcl",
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
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let args = std::mem::take(&mut call.args);
        let [path] = args.as_slice() else {
            let text = "Must provide exactly one positional argument to specify the config entry \
                        to write";
            return Err(Failure::new(text));
        };
        let text = input::decode_text(input::read_file_or_stdin(call.environment, path));
        let entry = decode_file(path, &text.context("Failed to load data")?)
            .context("Failed to decode config entry input")?;
        let entry_id = format!("{}/{}", entry.kind, entry.name);
        let client = call.client(&self.http)?;
        let request = self.cas.apply(client.put("/v1/config").json(&entry.body));
        let context = format!("Error writing config entry {entry_id}");
        let response = request.send_ok().await.context(&context)?;
        let written: bool = response.json().context(&context)?;
        if !written {
            return Err(Failure::new(format!("Config entry not updated: {entry_id}")));
        }
        let report =
            Report::line(format!("Config entry written: {entry_id}")).warnings(response.warnings());
        let report = match entry.permissive_mtls_warning() {
            Some(warning) => report.notice(format!("WARNING: {warning}")),
            None => report,
        };
        let unexported = unexported::export_warnings(&client, &entry.body).await;
        Ok(unexported.into_iter().fold(report, Report::notice))
    }
}
