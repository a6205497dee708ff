//! Runs a finding's commands in the cluster, on the host and with the credential that it states.

use product_tests::diagnosis::assert_exit_code_matches;
use product_tests::hosts::{Host, TIMEOUT};
use product_tests::poll;
use serde_json::Value;

use super::cluster::Cluster;

#[derive(Debug)]
pub(super) struct Remedy {
    peer: String,
    host: String,
    credential: String,
    commands: Vec<String>,
}

impl Remedy {
    pub(super) fn of(finding: &Value) -> Self {
        Self {
            peer: text(&finding["Actor"]),
            host: text(&finding["Host"]),
            credential: text(&finding["Credential"]),
            commands: finding["Commands"].as_array().into_iter().flatten().map(text).collect(),
        }
    }

    /// Completes the operator's command that a finding quotes in its evidence.
    pub(super) fn quoted(finding: &Value, flags: &str) -> Self {
        let evidence = finding["Evidence"].to_string();
        let command = evidence.split('`').nth(1).unwrap();
        let commands = vec![format!("{command} {flags}")];
        Self { credential: "operator".to_owned(), commands, ..Self::of(finding) }
    }

    /// Returns the first finding, or step of `peering doctor`, that has `command`.
    fn find(report: &Value, command: &str) -> Option<Self> {
        let mut own = Self::of(report);
        if report["Purpose"].is_string() {
            own.peer = text(&report["Peer"]);
            own.commands = vec![text(&report["Command"])];
        }
        match report {
            _ if own.commands.iter().any(|it| it.contains(command)) => Some(own),
            Value::Array(items) => items.iter().find_map(|it| Self::find(it, command)),
            Value::Object(fields) => fields.values().find_map(|it| Self::find(it, command)),
            _ => None,
        }
    }

    /// Repeats an operator's `report`, which prints JSON, until it offers `command`.
    #[track_caller]
    pub(super) fn offered(cluster: &Cluster, report: &str, command: &str) -> Self {
        Self::offered_on(&cluster.server, &cluster.as_operator(report), command)
    }

    #[track_caller]
    pub(super) fn offered_on(host: &Host, report: &str, command: &str) -> Self {
        let found = poll::until(TIMEOUT, || {
            let output = host.run(report);
            if is_diagnostic(report) {
                assert_exit_code_matches(output.code, &output.json());
            }
            Self::find(&output.json(), command).ok_or_else(|| output.text())
        });
        found.unwrap_or_else(|last| panic!("no finding offers {command:?}: {last}"))
    }

    /// Fills in a placeholder that the report explains.
    pub(super) fn with(mut self, placeholder: &str, value: &str) -> Self {
        for command in &mut self.commands {
            *command = command.replace(placeholder, value);
        }
        self
    }

    /// Runs every command, and returns their output. The first of `clusters` has reported them.
    pub(super) fn run(&self, clusters: &[&Cluster]) -> String {
        let cluster = match self.peer.as_str() {
            "" => clusters.first(),
            peer => clusters[1..].iter().find(|it| it.name == peer),
        };
        let cluster = cluster.unwrap_or_else(|| panic!("no such peer: {self:?}"));
        let credential = self.credential.as_str();
        let host = match (credential, self.host.as_str()) {
            ("operator", "") => Some(&cluster.server),
            ("any-host", "") => cluster.clients.first(),
            ("any-host" | "host" | "operator" | "operator-on-host", name) => {
                cluster.clients.iter().chain([&cluster.server]).find(|it| it.name == name)
            }
            _ => panic!("no credential is stated: {self:?}"),
        };
        let host = host.unwrap_or_else(|| panic!("no host of the cluster is named: {self:?}"));
        let needs_login = credential == "operator" && self.host.is_empty();
        let needs_variable = credential.starts_with("operator") && !needs_login;
        if needs_login {
            host.ok("consul cluster login");
        }
        let mut printed = String::new();
        for command in &self.commands {
            let line = if needs_variable { cluster.as_operator(command) } else { command.clone() };
            if command.starts_with("consul connect ") {
                host.start(&line);
                continue;
            }
            if command.starts_with("consul monitor") {
                printed += &host.start(&line).wait_for("retry_in=").stdout;
                continue;
            }
            let output = host.run(&line);
            // A diagnosis exits with 1 while the fault lasts, with 2 if it is refused, and with 3
            // if it cannot check every hop from this host.
            let has_run = output.code == Some(0)
                || (is_diagnostic(command) && matches!(output.code, Some(1 | 3)));
            assert!(has_run, "`{command}` on {} ({credential}): {}", host.name, output.text());
            printed += &output.stdout;
        }
        if needs_login {
            host.ok("rm .config/consul/tokens/login.token");
        }
        printed
    }
}

fn is_diagnostic(line: &str) -> bool {
    ["consul doctor", "consul peering doctor", "consul troubleshoot"]
        .iter()
        .any(|it| line.contains(it))
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}
