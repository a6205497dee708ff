//! `consul config history`.

use model::Timestamp;
use model::config_entry::history::{EntryHistory, EntryVersion, NOT_RECORDING};

use super::require_flag;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::client::{Request, Response};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::output::go_json::Layout;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

#[derive(Default)]
pub(crate) struct History {
    http: ClientFlags,
    kind: String,
    name: String,
    purge: bool,
    format: String,
}

impl Subcommand for History {
    const PAGE: HelpPage = HelpPage {
        path: "config history",
        synopsis: "List the versions of a config entry",
        usage: &["[options] -kind <config kind> -name <config name>"],
        about: &[
            "List a config entry's current version and the last five that were replaced or \
             deleted, newest first, each with its differences from the one before. This requires \
             the permission to write the entry.",
            "$ consul config history -kind exported-services -name default",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        set.string(&mut self.kind, "kind", "(Required) Kind of the config entry.");
        set.string(&mut self.name, "name", "(Required) Name of the config entry.");
        set.switch(&mut self.purge, "purge", "Erase the earlier versions. The entry itself stays.");
        set.string(&mut self.format, "format", "Output format: pretty or json. Default: pretty.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let kind = require_flag(&self.kind, "kind")?;
        let name = require_flag(&self.name, "name")?;
        if !matches!(&*self.format, "" | "pretty" | "json") {
            return Err(Failure::new("Invalid format, valid formats are {pretty|json}"));
        }
        let client = call.client(&self.http)?;
        let path = api_path(kind, name);
        let verb = if self.purge { "purging" } else { "reading" };
        let context = format!("Error {verb} the history of {kind}/{name}");
        let request = if self.purge { client.delete(&path) } else { client.get(&path) };
        let response = send(request, &context).await?;
        let report = if self.format == "json" {
            Report::json(&response.value().context(&context)?, Layout::Compact)
        } else if !self.purge {
            Report::lines(describe(&response.json().context(&context)?))
        } else if response.json::<bool>().context(&context)? {
            Report::line(format!("History purged: {kind}/{name}"))
        } else {
            Report::line(format!("Nothing to purge: {kind}/{name} has no earlier versions"))
        };
        if self.purge {
            return Ok(report);
        }
        let history: EntryHistory = response.json().context(&context)?;
        if !history.recording {
            return Err(Failure::new(format!("{context}: {NOT_RECORDING}")));
        }
        if history.versions.is_empty() {
            return Err(Failure::new(format!(
                "{context}: the entry does not exist, and no earlier version is saved; check the \
                 kind, name and tenancy"
            )));
        }
        Ok(report)
    }
}

pub(super) fn api_path(kind: &str, name: &str) -> String {
    format!("/v1/config-history/{kind}/{name}")
}

/// Sends a request to [`api_path`]. `context` starts the message of a failure.
pub(super) async fn send(request: Request<'_>, context: &str) -> Result<Response, Failure> {
    request.send_optional().await.context(context)?.ok_or_else(|| {
        Failure::new(format!(
            "{context}: the agent does not support this command; upgrade it, or ask another agent \
             with -http-addr"
        ))
    })
}

fn describe(history: &EntryHistory) -> Vec<String> {
    let mut lines = Vec::new();
    for (position, version) in history.versions.iter().enumerate() {
        let EntryVersion { version, time, action, hidden, differences, .. } = version;
        let mut heading = format!("Version {version}: {action}");
        if let Some(Timestamp(nanos)) = time {
            heading = format!("{heading} {}", Timestamp(nanos - nanos % 1_000_000_000));
        }
        lines.push(if position == 0 { format!("{heading} (current)") } else { heading });
        let note = match differences.as_deref() {
            _ if *hidden => "hidden, because the token may not write this version",
            None if history.versions.len() > position + 1 => "the version before is hidden",
            None => "the version before is not saved",
            Some([]) => "no difference in effect",
            Some(differences) => {
                lines.extend(differences.iter().map(|difference| format!("  {difference}")));
                continue;
            }
        };
        lines.push(format!("  ({note})"));
    }
    lines
}
