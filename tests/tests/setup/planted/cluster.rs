//! A cluster from `init` and `join`, in which no host has a saved operator's token.

use std::fs;

use product_tests::hosts::{Host, Network, TIMEOUT};
use product_tests::poll;
use serde_json::json;

pub(super) struct Cluster {
    /// The datacenter, and its peers' name for it.
    pub(super) name: &'static str,
    pub(super) server: Host,
    pub(super) clients: Vec<Host>,
    management_token: String,
}

impl Cluster {
    /// Joins one client for each of `services`, with the token of that service only.
    pub(super) fn create(network: &Network, name: &'static str, services: &[&str]) -> Self {
        let server = network.host(&format!("{name}-server"));
        server.init(&format!("-datacenter {name}"));
        // With this file, a command would succeed whichever credential its finding states.
        let path = server.home.join(".config/consul/tokens/management.token");
        let management_token = fs::read_to_string(&path).unwrap().trim().to_owned();
        fs::remove_file(path).unwrap();
        let mut cluster = Self { name, server, clients: Vec::new(), management_token };
        for (index, service) in services.iter().enumerate() {
            let host = network.host(&format!("{name}-{index}"));
            host.join(&cluster.join_token(&format!("-service {service}")));
            cluster.clients.push(host);
        }
        cluster
    }

    /// Joins the client `NAME-edge`, which runs a mesh gateway.
    pub(super) fn add_gateway(&mut self, network: &Network) {
        let edge = network.host(&format!("{}-edge", self.name));
        edge.join(&format!("{} -gateway {}", self.join_token("-gateway"), edge.address));
        self.clients.push(edge);
    }

    pub(super) fn join_token(&self, flags: &str) -> String {
        let line = self.as_operator(&format!("consul cluster token create {flags}"));
        self.server.run(&line).join_tokens().remove(0)
    }

    /// Gives every command of a shell line an operator's token.
    pub(super) fn as_operator(&self, line: &str) -> String {
        format!("export CONSUL_HTTP_TOKEN={}; {line}", self.management_token)
    }

    #[track_caller]
    pub(super) fn operate(&self, line: &str) -> String {
        self.server.ok(&self.as_operator(line))
    }

    #[track_caller]
    pub(super) fn write_config(&self, hcl: &str) {
        self.operate(&format!("echo '{hcl}' | consul config write -"));
    }

    /// Registers a service of 256 KiB.
    pub(super) fn register_large(&self, name: &str) {
        let service = json!({"Service": {"Name": name, "Tags": ["x".repeat(256 * 1024)]}});
        self.server.write("service.json", &service.to_string());
        self.operate("consul services register service.json");
    }

    /// Deletes the tokens that have an identity or a policy for the service or node `name`.
    #[track_caller]
    pub(super) fn delete_tokens_of(&self, name: &str) {
        let tokens =
            self.server.run(&self.as_operator("consul acl token list -format=json")).json();
        let mut own = tokens.as_array().unwrap().clone();
        own.retain(|it| {
            it["ServiceIdentities"][0]["ServiceName"] == name
                || it["NodeIdentities"][0]["NodeName"] == name
                || it["Policies"][0]["Name"].as_str().is_some_and(|it| it.starts_with(name))
        });
        assert!(!own.is_empty(), "{name} has no token: {tokens}");
        for token in own {
            self.operate(&format!("consul acl token delete -accessor-id {}", token["AccessorID"]));
        }
    }

    /// Establishes a peering. `access` has flags of `generate-token`.
    pub(super) fn accept(&self, dialer: &Self, access: &str) {
        let token =
            self.operate(&format!("consul peering generate-token -name {} {access}", dialer.name));
        let (name, token) = (self.name, token.trim());
        dialer.operate(&format!("consul peering establish -name {name} -peering-token {token}"));
    }
}

/// Calls the host's upstream, and returns the response's body.
pub(super) fn call(host: &Host) -> Result<String, String> {
    let output = host.run("curl -fsS -m 10 http://127.0.0.1:9100/");
    if output.code == Some(0) { Ok(output.stdout) } else { Err(output.text()) }
}

/// Waits until the application at `port` answers so many calls in a row that no other gets any.
#[track_caller]
pub(super) fn wait_for_calls(host: &Host, port: u16) {
    let attempt = |_| -> Result<(), String> {
        let body = call(host)?;
        if body.contains(&format!("port {port}")) { Ok(()) } else { Err(body) }
    };
    poll::until(TIMEOUT, || (0..16).try_for_each(attempt)).unwrap();
}

/// Starts only the agent, with the configuration from `init` or `join`.
pub(super) fn start_agent(host: &Host) {
    host.start(&format!("consul agent -config-dir '{}'", host.config_dir().display()));
}
