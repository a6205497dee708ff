//! `consul snapshot save`.

use std::{io, path::Path};

use serde_json::Value;

use super::{file_argument, verifier::Verifier};
use crate::client::Client;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::input::describe_io_error;
use crate::output::progress::Terminal;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};
use crate::system::interrupt::Interrupt;
use crate::system::private_file::PrivateFile;

#[derive(Default)]
pub(crate) struct Save {
    http: ClientFlags,
    append_filename: String,
    format: String,
    consul_version: String,
    omit_unsupported: bool,
}

impl Subcommand for Save {
    const PAGE: HelpPage = HelpPage {
        path: "snapshot save",
        synopsis: "Save a snapshot of the cluster state",
        usage: &["[options] FILE"],
        about: &[
            "Save a point-in-time snapshot of the cluster state to a file that only its owner \
             can read. An existing file is replaced only after the new snapshot is complete and \
             verified. If FILE is a named pipe or a device, the snapshot is written to it \
             directly.",
            "$ consul snapshot save backup.snap",
            "With -stale, any server can provide the snapshot, even if the cluster has no \
             leader.",
            "With -format=consul, the snapshot is one that HashiCorp Consul restores. The command \
             fails, and names the data, if Consul cannot hold all of it.",
            "$ consul snapshot save -format=consul -consul-version=1.16.7 consul.snap",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER);
        let doc = "Comma-separated list of agent attributes to append to the file name. Valid \
            values are version, dc, node and status.";
        set.string(&mut self.append_filename, "append-filename", doc);
        let doc = "Format of the snapshot: native (the default) or consul.";
        set.string(&mut self.format, "format", doc);
        let doc = "With -format=consul, the oldest Consul release that will restore the snapshot, \
            1.14 or later. The default is 1.22.";
        set.string(&mut self.consul_version, "consul-version", doc);
        let doc = "With -format=consul, leave out and name the data that Consul cannot hold. \
            Restrictions on access are never left out.";
        set.switch(&mut self.omit_unsupported, "omit-unsupported", doc);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let file_arg = file_argument(call)?;
        match &*self.format {
            "consul" => {}
            "" | "native" if self.consul_version.is_empty() && !self.omit_unsupported => {}
            "" | "native" => {
                return Err(Failure::new(
                    "-consul-version and -omit-unsupported require -format=consul",
                ));
            }
            other => {
                return Err(Failure::new(format!(
                    "Unknown value of -format: {other:?}; use native or consul"
                )));
            }
        }
        let client = call.client(&self.http)?;
        let name = match &*self.append_filename {
            "" => file_arg,
            append_filename => append_agent_attributes(&client, &file_arg, append_filename).await?,
        };
        let file =
            with_write_context(&name, PrivateFile::create(&call.environment.resolve_path(&name)))?;
        // Catch signals only if there is a temporary file to remove. Otherwise keep the default
        // signal action, because a write to a pipe may block forever.
        let interrupt = file.is_temporary().then(Interrupt::listen).transpose();
        let interrupt = interrupt.context("Error saving snapshot")?;
        let saving = save(&client, &self, &name, file, &call.environment.console.terminal);
        let Some(mut interrupt) = interrupt else { return saving.await };
        let interrupted = || Err(Failure::new("Error saving snapshot: interrupted"));
        interrupt.run_until_interrupted(saving).await.unwrap_or_else(interrupted)
    }
}

/// Downloads the archive into `file`, verifying it as it streams.
async fn save(
    client: &Client,
    flags: &Save,
    name: &str,
    mut file: PrivateFile,
    terminal: &Terminal,
) -> Result<Report, Failure> {
    let mut progress = terminal.start("Saving snapshot", None);
    let request = client
        .get("/v1/snapshot")
        .query_if_set("format", &flags.format)
        .query_if_set("consul-version", &flags.consul_version)
        .query_if_set("omit-unsupported", if flags.omit_unsupported { "true" } else { "" });
    let mut download = request.download().await.context("Error saving snapshot")?;
    if flags.format == "consul" && download.head.header("x-consul-snapshot-version").is_none() {
        return Err(Failure::new(
            "Error saving snapshot: the agent ignored -format=consul; upgrade it, or omit the flag if it runs Consul",
        ));
    }
    let verifier = Verifier::start();
    while let Some(chunk) = download.next_chunk().await.context("Error saving snapshot")? {
        with_write_context(name, file.append(&chunk))?;
        progress.advance(chunk.len());
        if !verifier.push(chunk).await {
            break;
        }
    }
    let meta = verifier.finish().await.context("Error verifying snapshot file")?;
    let is_stdout = file.is_stdout();
    with_write_context(name, file.commit())?;
    let index = download.head.index().unwrap_or(meta.index);
    let text = format!("Saved and verified snapshot to index {index}");
    // If the archive is written to stdout, print the success message to stderr instead.
    let report = if is_stdout { Report::silent().notice(text) } else { Report::text(text) };
    Ok(report.warnings(download.head.warnings()))
}

fn with_write_context<T>(name: &str, result: io::Result<T>) -> Result<T, Failure> {
    result
        .map_err(|error| format!("{name}: {}", describe_io_error(&error)))
        .context("Error writing snapshot file")
}

/// Inserts the requested agent attributes into the file name, before the extension.
async fn append_agent_attributes(
    client: &Client,
    file_arg: &str,
    append_filename: &str,
) -> Result<String, Failure> {
    let agent_self: Value = client
        .get("/v1/agent/self")
        .fetch()
        .await
        .context("Error connecting to Consul agent and fetching datacenter/version")?;
    let is_requested =
        |attribute: &str| append_filename.split(',').any(|requested| requested.trim() == attribute);
    if let Some(unknown) = append_filename
        .split(',')
        .find(|attribute| !["version", "dc", "node", "status"].contains(&attribute.trim()))
    {
        let text = format!(
            "Unknown value of -append-filename: {unknown:?}; use version, dc, node or status"
        );
        return Err(Failure::new(text));
    }
    let path = Path::new(file_arg);
    let mut name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
    let config = |field: &str| agent_self["Config"][field].as_str().unwrap_or_default();
    let status =
        if agent_self["Stats"]["consul"]["leader"] == "true" { "leader" } else { "follower" };
    for (attribute, value) in [
        ("version", config("Version")),
        ("dc", config("Datacenter")),
        ("node", config("NodeName")),
        ("status", status),
    ] {
        if is_requested(attribute) {
            name.push('-');
            // Replace slashes, so that a node name cannot be interpreted as a directory path.
            name.push_str(&value.replace('/', "_"));
        }
    }
    if let Some(extension) = path.extension() {
        name.push('.');
        name.push_str(&extension.to_string_lossy());
    }
    Ok(path.with_file_name(name).to_string_lossy().into_owned())
}
