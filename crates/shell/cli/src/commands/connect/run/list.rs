//! `consul connect list`: the services of this host, as the commands that recreate them.

use std::collections::{BTreeMap, BTreeSet};

use model::FullName;
use serde::Serialize;
use serde_json::{Value, json};
use syntax::shell::quoted;

use super::registration::sidecar_id;
use super::settings::{Ports, are_unedited};
use crate::commands::peering::{FORMAT_HELP, Format, parse_format};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::host::{Host, InstalledSidecar, Registrations, has_packaged_units};
use crate::output::go_json::Layout;
use crate::output::terminal::escape_line;
use crate::report::{Failure, Report};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

#[derive(Default)]
pub(crate) struct List {
    foreground: bool,
    format: String,
}

impl Subcommand for List {
    const PAGE: HelpPage = HelpPage {
        path: "connect list",
        synopsis: "List this host's services as the commands that recreate them",
        usage: &["[options]"],
        about: &[
            "Print a `consul connect install` or `run` command for each service of this host, with \
             its ports, health check and upstreams:",
            "$ sudo consul connect list",
            "The command reads the data directory of `consul cluster init` or `join`, so it needs \
             no token or running agent. It omits -protocol, which the cluster stores, and services \
             in configuration files.",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Rejected;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        let doc = "Use the files in the home directory, even if the systemd service is installed.";
        set.switch(&mut self.foreground, "foreground", doc);
        set.string(&mut self.format, "format", FORMAT_HELP);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let format = parse_format(&self.format)?;
        let host = Host::detect(call.environment, self.foreground)?;
        let found = HostServices::read(&host);
        if format == Format::Json {
            return Ok(Report::json(&json!(found), Layout::Compact));
        }
        if found.commands.is_empty() && found.warnings.is_empty() {
            let notice = format!("No service is registered in {}.", host.data.path().display());
            return Ok(Report::silent().notice(notice));
        }
        let report = Report::lines(found.commands.values());
        Ok(report.warnings(found.warnings.iter().map(String::as_str)))
    }
}

#[derive(Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct HostServices {
    /// The command that recreates each service, by `NAME` or `NAMESPACE/NAME`.
    pub(crate) commands: BTreeMap<String, String>,
    /// Descriptions of the registrations and settings that the commands lack.
    pub(crate) warnings: Vec<String>,
}

impl HostServices {
    /// Reads the host's files. A damaged one is a warning, so that the host can still leave.
    pub(crate) fn read(host: &Host) -> Self {
        let Registrations { instances, unreadable } = Registrations::read(host);
        let installed = InstalledSidecar::services(host);
        let mut found = Self::new(&instances, &installed);
        for (service, command) in found.commands.iter_mut().filter(|it| installed.contains(it.0)) {
            let level = InstalledSidecar::new(host, service).argument("log-level").ok().flatten();
            if let Some(level) = level.filter(|level| level != "warn") {
                *command += &format!(" -log-level {}", quoted(&level));
            }
            if host.uses_systemd() {
                command.insert_str(0, "sudo ");
            } else if has_packaged_units() {
                command.push_str(" -foreground");
            }
        }
        for path in unreadable {
            found.warn(&path, "is not a readable registration");
        }
        found
    }

    fn new(instances: &[Value], installed: &BTreeSet<String>) -> Self {
        let mut by_id: BTreeMap<_, _> = instances.iter().map(|it| (qualified_id(it), it)).collect();
        let mut found = Self::default();
        for id in installed.iter().filter(|id| !by_id.contains_key(*id)) {
            found.warn(id, "has a sidecar, but no registration in the data directory");
        }
        // A service sorts before its sidecar, whose ID has a suffix.
        while let Some((id, service)) = by_id.pop_first() {
            let sidecar = by_id.remove(&sidecar_id(&id)).unwrap_or(&Value::Null);
            let has_sidecar = sidecar["Proxy"]["DestinationServiceName"] == service["ID"];
            let Some(ports) = Ports::registered(service, sidecar).ok().filter(|_| has_sidecar)
            else {
                found.warn(&id, "was not registered by `consul connect`, and has no command");
                continue;
            };
            let omits_upstream = ports.upstreams.iter().any(|it| it.flag().is_none());
            if omits_upstream || !are_unedited(service, sidecar) {
                found.warn(&id, "was registered or edited by hand; its command may lack settings");
            }
            let verb = if installed.contains(&id) { "install" } else { "run" };
            let command = format!("consul connect {verb} {}{}", quoted(&id), ports.flags());
            found.commands.insert(id, command);
        }
        found
    }

    fn warn(&mut self, subject: &str, problem: &str) {
        self.warnings.push(format!("{} {problem}", escape_line(subject)));
    }
}

fn qualified_id(instance: &Value) -> String {
    let id = instance["ID"].as_str().unwrap_or_default();
    let namespace = instance["Namespace"].as_str().unwrap_or_default();
    FullName::in_namespace(namespace, id).short().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_commands_and_names_what_they_lack() {
        let upstreams = json!([
            {"DestinationName": "a", "DestinationPeer": "east", "LocalBindPort": 1},
            {"DestinationName": "b", "LocalBindAddress": "::1", "LocalBindPort": 2},
            {"DestinationName": "c", "LocalBindAddress": "0.0.0.0", "LocalBindPort": 3},
        ]);
        let proxy = json!({"DestinationServiceName": "web", "Upstreams": upstreams});
        let instances = [
            json!({"ID": "web-sidecar-proxy", "Namespace": "shop", "Proxy": proxy}),
            json!({"ID": "web", "Namespace": "shop", "Port": 80, "Meta": {"check-path": "/?a&b"}}),
            json!({"ID": "web"}),
        ];
        let found = HostServices::new(&instances, &BTreeSet::from(["db".to_owned()]));
        assert_eq!(found.commands.len(), 1);
        assert_eq!(
            found.commands["shop/web"],
            "consul connect run shop/web -port 80 -check-path '/?a&b' -upstream peer:east/a:1 \
             -upstream 'b:[::1]:2'"
        );
        let subjects = found.warnings.iter().filter_map(|it| it.split(' ').next());
        assert_eq!(subjects.collect::<Vec<_>>(), ["db", "shop/web", "web"]);
    }
}
