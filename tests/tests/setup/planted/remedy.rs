//! Runs a finding's commands in the cluster, on the host and with the credential that it states.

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
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        Self {
            peer: text(&finding["Actor"]),
            host: text(&finding["Host"]),
            credential: text(&finding["Credential"]),
            commands: finding["Commands"].as_array().into_iter().flatten().map(text).collect(),
        }
    }

    /// Runs every command. The first of `clusters` has reported the finding.
    pub(super) fn run(&self, clusters: &[&Cluster]) {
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
        for command in &self.commands {
            let line = if needs_variable { cluster.as_operator(command) } else { command.clone() };
            if command.starts_with("consul connect proxy") {
                host.start(&line);
                continue;
            }
            let output = host.run(&line);
            // A diagnosis exits with 1 while the fault lasts, and with 2 if it is refused.
            let reports = ["consul doctor", "consul peering doctor", "consul troubleshoot"];
            let is_report = reports.iter().any(|start| command.starts_with(start));
            let has_run = output.code == Some(0) || (is_report && output.code == Some(1));
            assert!(has_run, "`{command}` on {} ({credential}): {}", host.name, output.text());
        }
        if needs_login {
            host.ok("rm .config/consul/tokens/login.token");
        }
    }
}
