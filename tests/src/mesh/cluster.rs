//! A cluster that serves xDS, with the agent on which its services are registered.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use super::tenancy::Tenancy;
use crate::agent::{self, Agent, Role};
use crate::binary::{self, Build};
use crate::cluster::{Datacenter, FAST_TIMERS, WAIT_TIMEOUT};
use crate::scratch::Scratch;
use crate::{peers, poll, ports, print_notice};

/// The initial management token of every cluster with ACLs.
pub const MANAGEMENT_TOKEN: &str = "7e57f00d-0000-4000-8000-00000000e570";

/// Startup parameters of a cluster. The default is one server without ACLs.
#[derive(Debug, Clone)]
pub struct ClusterSpec {
    name: String,
    binary: Option<PathBuf>,
    servers: usize,
    has_acls: bool,
    has_client_agent: bool,
    has_grpc_tls: bool,
    hcl: String,
}

impl ClusterSpec {
    /// `name` is the datacenter, and the name under which [`peer`] makes it known to its peer.
    pub fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            binary: None,
            servers: 1,
            has_acls: false,
            has_client_agent: false,
            has_grpc_tls: false,
            hcl: String::new(),
        }
    }

    /// Runs the agents and proxies with another binary, such as [`crate::binary::oracle`].
    pub fn with_binary(self, binary: &Path) -> Self {
        Self { binary: Some(binary.to_owned()), ..self }
    }

    pub fn with_servers(self, servers: usize) -> Self {
        Self { servers, ..self }
    }

    /// Enables ACLs with a default policy of deny. Each proxy gets a minimal token of its own.
    pub fn with_acls(self) -> Self {
        Self { has_acls: true, ..self }
    }

    /// Registers services on the client agent `NAME-c1`, instead of on the server `NAME-s1`.
    pub fn with_client_agent(self) -> Self {
        Self { has_client_agent: true, ..self }
    }

    /// Serves xDS only over TLS, with a certificate from `consul tls cert create`.
    pub fn with_grpc_tls(self) -> Self {
        Self { has_grpc_tls: true, ..self }
    }

    /// Adds to the configuration of every agent.
    pub fn with_hcl(self, hcl: &str) -> Self {
        Self { hcl: format!("{}\n{hcl}", self.hcl), ..self }
    }

    /// Starts the agents, and waits for a leader and a CA root.
    pub fn start(self, scratch: &Scratch) -> MeshCluster {
        let name = self.name;
        let binary = self.binary.map_or_else(|| binary::path(Build::Plain), Ok);
        let binary = binary.unwrap_or_else(|error| panic!("{error}"));
        let mut hcl = format!("{FAST_TIMERS}connect {{ enabled = true }}\n{}\n", self.hcl);
        if self.has_acls {
            hcl.push_str(&format!(
                "acl {{ enabled = true  default_policy = \"deny\"  tokens {{ \
                 initial_management = \"{MANAGEMENT_TOKEN}\"  agent = \"{MANAGEMENT_TOKEN}\" }} }}\n"
            ));
        }
        let tls_dir = self.has_grpc_tls.then(|| create_certificates(scratch, &binary, &name));
        if let Some(dir) = &tls_dir {
            let prefix = format!("{}/{name}-client-consul-0", dir.display());
            hcl.push_str(&format!(
                "tls {{ grpc {{ cert_file = \"{prefix}.pem\"  key_file = \"{prefix}-key.pem\" }} }}\n"
            ));
        }
        let mut datacenter = Datacenter::new(scratch, &binary, &name, self.servers, &hcl);
        let node = format!("{name}-{}", if self.has_client_agent { "c1" } else { "s1" });
        if self.has_client_agent {
            datacenter.define(&node, Role::Client);
        }
        for spec in datacenter.specs.values_mut() {
            spec.grpc_port = (!self.has_grpc_tls).then(ports::free_port);
            spec.dns_port = Some(ports::free_port());
        }
        if self.has_acls {
            datacenter.set_token(MANAGEMENT_TOKEN);
        }
        datacenter.launch_all();
        datacenter.wait_for_voters(self.servers);
        let cluster = MeshCluster {
            name,
            datacenter,
            node,
            tenancy: Tenancy::DEFAULT,
            scratch: scratch.clone(),
            has_acls: self.has_acls,
            grpc_ca_file: tls_dir.map(|dir| dir.join("consul-agent-ca.pem")),
        };
        cluster.wait_for("/v1/connect/ca/roots", |roots| roots["Roots"][0]["Active"] == true);
        if cluster.has_acls {
            cluster.wait_for("/v1/acl/token/self", |token| token["AccessorID"].is_string());
        }
        cluster
    }
}

fn create_certificates(scratch: &Scratch, binary: &Path, name: &str) -> PathBuf {
    let dir = scratch.path(&format!("{name}-tls"));
    std::fs::create_dir(&dir).unwrap_or_else(|error| panic!("{}: {error}", dir.display()));
    for args in ["ca create".to_owned(), format!("cert create -client -dc {name}")] {
        let mut command = agent::consul_command(binary);
        let output = command.arg("tls").args(args.split(' ')).current_dir(&dir).output();
        assert!(output.as_ref().is_ok_and(|output| output.status.success()), "{output:?}");
    }
    dir
}

/// An ACL token.
#[derive(Debug, Clone)]
pub struct Token {
    pub accessor: String,
    pub secret: String,
}

/// A running cluster. Its requests carry the management token.
#[derive(Debug)]
pub struct MeshCluster {
    pub name: String,
    /// The agents, for tests that kill or restart them.
    pub datacenter: Datacenter,
    /// Name of the agent that gets the requests, services and proxies. Tests may change it.
    pub node: String,
    /// Tenancy of the requests, commands, services, tokens and peerings. Tests may change it.
    pub tenancy: Tenancy,
    pub scratch: Scratch,
    pub has_acls: bool,
    /// The CA of the agents' gRPC certificate, if xDS is served over TLS.
    pub grpc_ca_file: Option<PathBuf>,
}

impl MeshCluster {
    pub fn agent(&self) -> &Agent {
        self.datacenter.agent(&self.node)
    }

    /// Calls `body` with another tenancy. For another partition it uses a server as the agent.
    pub fn within<T>(&mut self, tenancy: Tenancy, body: impl FnOnce(&Self) -> T) -> T {
        let previous = (self.node.clone(), self.tenancy);
        if tenancy.partition != self.tenancy.partition {
            self.node = format!("{}-s1", self.name);
        }
        self.tenancy = tenancy;
        let result = body(self);
        (self.node, self.tenancy) = previous;
        result
    }

    /// Sends a request and returns its JSON body. Any status other than 200 is an error.
    pub fn try_request(&self, method: &str, path: &str, body: &str) -> Result<Value, String> {
        self.agent().request_json(method, &self.tenancy.qualify(path), body)
    }

    #[track_caller]
    pub fn get(&self, path: &str) -> Value {
        self.request("GET", path, &Value::Null)
    }

    /// Sends a request that must succeed, and returns its JSON body. `Null` sends no body.
    #[track_caller]
    pub fn request(&self, method: &str, path: &str, body: &Value) -> Value {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        match self.try_request(method, path, &body) {
            Ok(response) => response,
            Err(error) => panic!("{error}"),
        }
    }

    /// Polls `path` until its JSON body satisfies the predicate.
    #[track_caller]
    pub fn wait_for(&self, path: &str, predicate: impl FnMut(&Value) -> bool) -> Value {
        let path = self.tenancy.qualify(path);
        match self.agent().wait_for_json(&path, WAIT_TIMEOUT, &path, predicate) {
            Ok(response) => response,
            Err(error) => panic!("{error}"),
        }
    }

    #[track_caller]
    pub fn write_config(&self, entry: &Value) {
        self.request("PUT", "/v1/config", entry);
    }

    #[track_caller]
    pub fn delete_config(&self, kind: &str, name: &str) {
        self.request("DELETE", &format!("/v1/config/{kind}/{name}"), &Value::Null);
    }

    /// Replaces the `service-defaults` entry of `service`.
    #[track_caller]
    pub fn set_protocol(&self, service: &str, protocol: &str) {
        self.write_config(
            &json!({"Kind": "service-defaults", "Name": service, "Protocol": protocol}),
        );
    }

    /// Replaces the intentions of `destination` with the JSON array `sources`.
    #[track_caller]
    pub fn set_intentions(&self, destination: &str, sources: &Value) {
        self.write_config(
            &json!({"Kind": "service-intentions", "Name": destination, "Sources": sources}),
        );
    }

    /// Replaces the intentions of `destination` so that exactly `sources` are allowed among the
    /// local services and the peers' services. A source is `SERVICE` or `PEER/SERVICE`.
    #[track_caller]
    pub fn allow(&self, destination: &str, sources: &[&str]) {
        let allow = |source: &&str| match source.split_once('/') {
            Some((peer, name)) => json!({"Name": name, "Peer": peer, "Action": "allow"}),
            None => json!({"Name": source, "Action": "allow"}),
        };
        let others = (!sources.contains(&"*")).then(|| json!({"Name": "*", "Action": "deny"}));
        self.set_intentions(destination, &sources.iter().map(allow).chain(others).collect());
    }

    /// Replaces the partition's exports so that only `services` are exported, to `peer`.
    #[track_caller]
    pub fn export(&self, services: &[&str], peer: &str) {
        let entry = peers::exported_services_entry(services, &[peer]);
        let mut entry: Value = serde_json::from_str(&entry).unwrap_or_default();
        if !self.tenancy.is_default() {
            entry["Name"] = json!(self.tenancy.partition);
            for service in entry["Services"].as_array_mut().into_iter().flatten() {
                service["Namespace"] = json!(self.tenancy.namespace);
            }
        }
        let path = self.tenancy.with_default_namespace().qualify("/v1/config");
        if let Err(error) = self.agent().request_json("PUT", &path, &entry.to_string()) {
            panic!("{error}");
        }
    }

    /// Creates a token with the service identities of `services` and a policy with `rules`.
    #[track_caller]
    pub fn create_token(&self, services: &[&str], rules: &str) -> Token {
        let name = format!("policy-{}", crate::random::Random::fresh_seed());
        let policy = self.request("PUT", "/v1/acl/policy", &json!({"Name": name, "Rules": rules}));
        let identities: Value = services.iter().map(|name| json!({"ServiceName": name})).collect();
        let grants = json!({"Policies": [{"ID": policy["ID"]}], "ServiceIdentities": identities});
        let token = self.request("PUT", "/v1/acl/token", &grants);
        let field = |name: &str| token[name].as_str().unwrap_or_default().to_owned();
        Token { accessor: field("AccessorID"), secret: field("SecretID") }
    }

    #[track_caller]
    pub fn delete_token(&self, token: &Token) {
        self.request("DELETE", &format!("/v1/acl/token/{}", token.accessor), &Value::Null);
    }

    /// Returns a `consul` command with the agent's HTTP and gRPC addresses and the tenancy in its
    /// environment, and no token.
    pub fn command(&self) -> Command {
        let spec = &self.agent().spec;
        let grpc_address = match spec.grpc_port {
            Some(port) => format!("127.0.0.1:{port}"),
            None => format!("https://127.0.0.1:{}", spec.grpc_tls_port),
        };
        let mut command = agent::consul_command(&spec.binary);
        command.current_dir(self.scratch.dir());
        command.env("CONSUL_HTTP_ADDR", format!("127.0.0.1:{}", spec.http_port));
        command.env("CONSUL_GRPC_ADDR", grpc_address);
        command.envs(self.grpc_ca_file.iter().map(|file| ("CONSUL_GRPC_CACERT", file)));
        if !self.tenancy.is_default() {
            command.env("CONSUL_PARTITION", self.tenancy.partition);
            command.env("CONSUL_NAMESPACE", self.tenancy.namespace);
        }
        command
    }
}

impl Drop for MeshCluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            print_notice(&self.datacenter.log_tails());
        }
    }
}

/// Peers two clusters and waits until both report the peering as active. Each cluster knows the
/// other by its name.
pub fn peer(acceptor: &MeshCluster, dialer: &MeshCluster) {
    let attempt = || {
        let request = json!({"PeerName": dialer.name}).to_string();
        let token = acceptor.try_request("POST", "/v1/peering/token", &request)?;
        let request = json!({"PeerName": acceptor.name, "PeeringToken": token["PeeringToken"]});
        dialer.try_request("POST", "/v1/peering/establish", &request.to_string())
    };
    poll::until(WAIT_TIMEOUT, attempt).unwrap_or_else(|error| panic!("cannot peer: {error}"));
    for (cluster, other) in [(acceptor, dialer), (dialer, acceptor)] {
        cluster.wait_for(&format!("/v1/peering/{}", other.name), |row| row["State"] == "ACTIVE");
    }
}
