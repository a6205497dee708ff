//! The agents of the cluster `east`, with TLS, gossip encryption and default-deny ACLs.
//!
//! Each host has a home directory, and keeps its configuration where `consul cluster init` does.
//! Either program can therefore start on any host.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use product_tests::agent::{Agent, Role, consul_command};
use product_tests::binary::{self, Build};
use product_tests::cluster::{Datacenter, FAST_TIMERS, WAIT_TIMEOUT};
use product_tests::mesh::{MANAGEMENT_TOKEN, MeshCluster};
use product_tests::scratch::Scratch;
use product_tests::{poll, ports, print_notice};
use regex::Regex;
use serde_json::{Value, json};

use super::case::{AgentKind, Case, Certificate, Event, Peer, Route};
use crate::dataplane::issuer::{Issuer, claims};
use crate::ecosystem::vault::server::Vault;

pub(super) const SERVER: &str = "east-s1";
pub(super) const CLIENT: &str = "east-c1";
pub(super) const CA_FILE: &str = "consul-agent-ca.pem";
const GOSSIP_KEY: &str = "pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvDwy7Cu5s=";

/// A restart script that asks the test for the restart, and ends when the test has done it.
const HOOK: &str = "f=restart-$CONSUL_MIGRATE_NODE; touch $f; while [ -e $f ]; do sleep 0.1; done";

pub(super) fn ours() -> PathBuf {
    binary::path(Build::Plain).unwrap()
}

/// Runs a command that must succeed, and returns its output.
#[track_caller]
fn output_of(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{:?}: {output:?}", command.get_args());
    String::from_utf8(output.stdout).unwrap()
}

pub(super) struct Hosts {
    /// Its `node` is the client agent, or the first server if the case has dataplanes.
    pub(super) cluster: MeshCluster,
    servers: Vec<String>,
    token: String,
}

impl Hosts {
    pub(super) fn start(scratch: &Scratch, case: Case, vault: Option<&Vault>) -> Self {
        let mut hosts = Self::define(scratch, case);
        for node in hosts.cluster.datacenter.specs.keys() {
            hosts.configure_ports_and_timers(node);
        }
        if case.event == Event::Rollback && case.peer == Peer::Consul && case.route == Route::Direct
        {
            // Peers are told of `ports.grpc` only if it listens beyond loopback.
            let settings = json!({"addresses": {"grpc": "0.0.0.0"}});
            hosts.servers.iter().for_each(|node| hosts.configure(node, "grpc", &settings));
        }
        if let Some(vault) = vault {
            let hcl = vault.hcl(&vault.root_token);
            hosts.servers.iter().for_each(|node| hosts.write(node, "ca.hcl", &hcl));
        }
        if case.certificate == Certificate::Join {
            hosts.init_and_join();
        } else {
            hosts.deploy_by_hand(case.certificate);
        }
        hosts.wait_until_ready();
        hosts
    }

    fn define(scratch: &Scratch, case: Case) -> Self {
        let program = if case.event == Event::Migration { binary::oracle() } else { ours() };
        // A single server would skip the cutover, which needs a majority of standbys.
        let has_three = case.has_consul_servers() && case.certificate != Certificate::Join;
        let count = if has_three { 3 } else { 1 };
        let mut datacenter = Datacenter::new(scratch, &program, "east", count, "");
        let servers = datacenter.specs.keys().cloned().collect();
        let has_client = case.agent != AgentKind::Dataplane;
        if has_client {
            let server_port = datacenter.specs[SERVER].server_port;
            let client = datacenter.define(CLIENT, Role::Client);
            // For `auto_encrypt`, Consul's agent dials the servers at its own `ports.server`.
            client.server_port = server_port;
            if case.agent == AgentKind::Consul {
                client.binary = binary::oracle();
            }
        }
        datacenter.specs.values_mut().for_each(|spec| spec.grpc_port = Some(ports::free_port()));
        let cluster = MeshCluster {
            name: "east".to_owned(),
            datacenter,
            node: if has_client { CLIENT } else { SERVER }.to_owned(),
            tenancy: case.tenancy.names(),
            scratch: scratch.clone(),
            has_acls: true,
            grpc_ca_file: None,
        };
        Self { cluster, servers, token: MANAGEMENT_TOKEN.to_owned() }
    }

    fn home(&self, node: &str) -> PathBuf {
        self.cluster.scratch.path(node)
    }

    fn config_dir(&self, node: &str) -> PathBuf {
        self.home(node).join(".config/consul/consul.d")
    }

    fn write(&self, node: &str, file: &str, text: &str) {
        fs::create_dir_all(self.config_dir(node)).unwrap();
        fs::write(self.config_dir(node).join(file), text).unwrap();
    }

    fn configure(&self, node: &str, topic: &str, settings: &Value) {
        self.write(node, &format!("{topic}.json"), &settings.to_string());
    }

    fn configure_ports_and_timers(&self, node: &str) {
        let spec = &self.cluster.datacenter.specs[node];
        let grpc_tls = if spec.role == Role::Client { -1 } else { i32::from(spec.grpc_tls_port) };
        let settings = json!({
            "ports": {
                "http": spec.http_port, "grpc": spec.grpc_port, "grpc_tls": grpc_tls, "dns": -1,
                "server": spec.server_port, "serf_lan": spec.serf_lan_port, "serf_wan": -1,
            },
            "retry_interval": "1s",
            "disable_update_check": true,
            // A restart on a busy machine must not count as a failure of the node.
            "gossip_lan": {"suspicion_mult": 60},
        });
        self.configure(node, "base", &settings);
        self.write(node, "timers.hcl", FAST_TIMERS);
    }

    fn init_and_join(&mut self) {
        self.set_up(SERVER, &["init", "-datacenter=east"]);
        let file = self.home(SERVER).join(".config/consul/tokens/management.token");
        self.token = fs::read_to_string(file).unwrap().trim().to_owned();
        self.cluster.datacenter.set_token(&self.token);
        let tenancy = self.cluster.tenancy;
        tenancy.create(self.cluster.datacenter.agent(SERVER));
        let mut create = vec!["cluster", "token", "create", "-format=json"];
        if !tenancy.has_default_partition() {
            create.extend(["-partition", tenancy.partition]);
        }
        let created = output_of(self.command(SERVER).args(create));
        let created: Value = serde_json::from_str(&created).unwrap();
        self.set_up(CLIENT, &["join", created["Token"].as_str().unwrap()]);
    }

    /// Runs a subcommand of `consul cluster`, which keeps running as the host's agent.
    fn set_up(&mut self, node: &str, arguments: &[&str]) {
        let flags = ["cluster", arguments[0], "-foreground", "-bind=127.0.0.1", "-node", node];
        self.spawn(node, &[flags.as_slice(), &arguments[1..]].concat());
        self.cluster.datacenter.wait_for_log(node, "Running in the foreground", 1);
    }

    fn deploy_by_hand(&mut self, certificate: Certificate) {
        let scratch = self.cluster.scratch.clone();
        for line in ["ca create", "cert create -server -dc east", "cert create -client -dc east"] {
            let mut command = consul_command(&ours());
            output_of(command.arg("tls").args(line.split(' ')).current_dir(scratch.dir()));
        }
        let [of_servers, of_client] = self.certificate_settings(certificate);
        let server = json!({
            "server": true, "bootstrap_expect": self.servers.len(),
            "acl": {"tokens": {"initial_management": MANAGEMENT_TOKEN}},
            "tls": {"defaults": self.key_pair("server"), "internal_rpc": {"verify_incoming": true}},
        });
        for node in self.servers.clone() {
            self.configure_host(&node);
            self.configure_membership(&node);
            self.configure(&node, "server", &server);
            self.configure(&node, "certificate", &of_servers);
            self.launch(&node);
        }
        self.cluster.datacenter.wait_for_voters(self.servers.len());
        self.wait_for_writes(SERVER);
        let tenancy = self.cluster.tenancy;
        tenancy.create(self.cluster.datacenter.agent(SERVER));
        if self.cluster.node == CLIENT {
            self.configure_host(CLIENT);
            if !tenancy.has_default_partition() {
                self.configure(CLIENT, "partition", &json!({"partition": tenancy.partition}));
            }
            // With `auto_config`, the servers supply these settings.
            if certificate != Certificate::AutoConfig {
                self.configure_membership(CLIENT);
            }
            self.configure(CLIENT, "certificate", &of_client);
            self.launch(CLIENT);
        }
    }

    fn key_pair(&self, role: &str) -> Value {
        let file = |end: &str| self.cluster.scratch.path(&format!("east-{role}-consul-0{end}"));
        json!({"cert_file": file(".pem"), "key_file": file("-key.pem")})
    }

    /// Returns the settings of the servers, and those of the client agent.
    fn certificate_settings(&self, certificate: Certificate) -> [Value; 2] {
        match certificate {
            Certificate::Files => {
                let mut rpc = self.key_pair("client");
                rpc["verify_incoming"] = json!(true);
                [json!({}), json!({"tls": {"internal_rpc": rpc}})]
            }
            Certificate::AutoEncrypt => [
                json!({"auto_encrypt": {"allow_tls": true}}),
                json!({"auto_encrypt": {"tls": true}}),
            ],
            Certificate::AutoConfig => {
                let issuer = Issuer::new();
                let keys = issuer.auth_method()["Config"]["JWTValidationPubKeys"].take();
                let rules = json!({"jwt_validation_pub_keys": keys, "bound_audiences": ["consul"]});
                let specs = &self.cluster.datacenter.specs;
                let addresses: Vec<_> =
                    self.servers.iter().map(|node| specs[node].server_address()).collect();
                let jwt = issuer.sign(&claims(CLIENT));
                let of_servers = json!({"authorization": {"enabled": true, "static": rules}});
                let of_client =
                    json!({"enabled": true, "intro_token": jwt, "server_addresses": addresses});
                [of_servers, of_client].map(|settings| json!({"auto_config": settings}))
            }
            Certificate::Join => unreachable!("`consul cluster` writes these settings"),
        }
    }

    fn configure_host(&self, node: &str) {
        let settings = json!({
            "node_name": node, "datacenter": "east", "bind_addr": "127.0.0.1",
            "data_dir": self.cluster.datacenter.data_dir(node), "leave_on_terminate": false,
            "peering": {"enabled": true}, "connect": {"enabled": true},
            "tls": {
                "defaults": {"ca_file": self.cluster.scratch.path(CA_FILE)},
                "internal_rpc": {"verify_outgoing": true, "verify_server_hostname": true},
            },
        });
        self.configure(node, "host", &settings);
    }

    fn configure_membership(&self, node: &str) {
        let ports = &self.cluster.datacenter.specs[node].join_ports;
        let addresses: Vec<_> = ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        let acl =
            json!({"enabled": true, "default_policy": "deny", "tokens": {"agent": self.token}});
        let settings = json!({"encrypt": GOSSIP_KEY, "retry_join": addresses, "acl": acl});
        self.configure(node, "membership", &settings);
    }

    fn spawn(&mut self, node: &str, arguments: &[&str]) {
        let spec = self.cluster.datacenter.specs[node].clone();
        let mut command = consul_command(&spec.binary);
        command.args(arguments).env("HOME", self.home(node));
        for name in ["XDG_CONFIG_HOME", "XDG_DATA_HOME", "XDG_STATE_HOME"] {
            command.env_remove(name);
        }
        let process = self.cluster.scratch.spawn(node, command).unwrap();
        let mut agent = Agent::attach(&self.cluster.scratch, spec, process);
        agent.token = Some(self.token.clone());
        self.cluster.datacenter.put_back(agent);
    }

    fn launch(&mut self, node: &str) {
        let dir = self.config_dir(node);
        self.spawn(node, &["agent", "-config-dir", dir.to_str().unwrap()]);
    }

    /// Stops an agent as systemd does, and starts `program` in its place without waiting for it.
    pub(super) fn restart(&mut self, node: &str, program: &Path) {
        let mut agent = self.cluster.datacenter.take(node);
        agent.process.send_signal("TERM").unwrap();
        agent.process.wait(WAIT_TIMEOUT).unwrap();
        self.cluster.datacenter.specs.get_mut(node).unwrap().binary = program.to_owned();
        self.launch(node);
    }

    fn wait_for_writes(&self, node: &str) {
        let datacenter = &self.cluster.datacenter;
        datacenter.wait(&format!("{node} accepts a write and has a CA root"), || {
            let agent = datacenter.agent(node);
            agent.request_json("PUT", "/v1/kv/ready", "")?;
            let roots = agent.request_json("GET", "/v1/connect/ca/roots", "")?;
            roots["Roots"].get(0).map(drop).ok_or_else(|| roots.to_string())
        });
    }

    pub(super) fn wait_until_ready(&self) {
        self.cluster.datacenter.specs.keys().for_each(|node| self.wait_for_writes(node));
    }

    /// Returns a command of our program for the agent on `node`, which may run Consul.
    fn command(&self, node: &str) -> Command {
        let port = self.cluster.datacenter.specs[node].http_port;
        let mut command = consul_command(&ours());
        command.env("CONSUL_HTTP_ADDR", format!("127.0.0.1:{port}"));
        command.env("CONSUL_HTTP_TOKEN", &self.token).current_dir(self.cluster.scratch.dir());
        command
    }

    /// Runs `consul migrate check`, which must find no blocker and leave nothing unknown.
    pub(super) fn check_migration(&self) -> Result<(), String> {
        let mut command = self.command(SERVER);
        command.args(["migrate", "check", "-config-dir"]).arg(self.config_dir(SERVER));
        for node in &self.servers[1..] {
            let port = self.cluster.datacenter.specs[node].http_port;
            command.arg(format!("-server-http-addr=127.0.0.1:{port}"));
        }
        let output = command.output().map_err(|error| error.to_string())?;
        let printed =
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        output.status.success().then_some(()).ok_or(printed)
    }

    pub(super) fn migrate(&mut self) {
        let follower = self.cluster.datacenter.followers()[0].spec.node.clone();
        let mut command = self.command(&follower);
        command.args(["migrate", "run", "-config-dir"]).arg(self.config_dir(&follower));
        self.replace_servers(command, &ours(), || ());
        let server = self.cluster.datacenter.agent(SERVER);
        let lock = server.request("GET", "/v1/kv/consul-migrate/lock", "").unwrap();
        assert_eq!(lock.status, 404, "the command has left its lock");
    }

    pub(super) fn roll_back(&mut self, peer: &MeshCluster) {
        let specs = self.cluster.datacenter.specs.values();
        let without_tls: Vec<Value> = specs
            .filter_map(|it| it.grpc_port)
            .map(|it| json!(format!("127.0.0.1:{it}")))
            .collect();
        let check_addresses = || {
            let row = peer.get("/v1/peering/east");
            let held = row["PeerServerAddresses"].as_array().unwrap();
            assert!(
                !held.is_empty() && held.iter().all(|address| !without_tls.contains(address)),
                "the peer holds {held:?}, but Consul serves no TLS at {without_tls:?}"
            );
        };
        let mut command = self.command(SERVER);
        command.args(["migrate", "rollback", "-consul-version=1.22"]);
        // Check before each restart too, because Consul replaces the list once the peer is back.
        self.replace_servers(command, &binary::oracle(), check_addresses);
        check_addresses();
    }

    /// Runs a subcommand of `consul migrate`, and restarts each server that it names as `program`.
    fn replace_servers(&mut self, mut command: Command, program: &Path, before_restart: impl Fn()) {
        command.args(["-exec", HOOK]);
        let mut process = self.cluster.scratch.spawn("migrate", command).unwrap();
        let status = poll::until(poll::WAIT_TIMEOUT, || {
            for node in self.servers.clone() {
                let request = self.cluster.scratch.path(&format!("restart-{node}"));
                if request.exists() {
                    before_restart();
                    self.restart(&node, program);
                    fs::remove_file(request).unwrap();
                }
            }
            process.exit_status().ok_or("the command is still running")
        });
        assert!(status.is_ok_and(|status| status.success()), "{status:?}\n{}", process.log());
        assert!(self.cluster.datacenter.servers().all(|server| server.spec.binary == program));
    }

    /// Removes the settings of `init` and `join` that Consul does not know, as a rollback requires.
    pub(super) fn remove_own_settings(&mut self) {
        let blocks = Regex::new(r"\n(agent_ca|backup) \{[^}]*\}").unwrap();
        for node in [SERVER, CLIENT] {
            let text = fs::read_to_string(self.config_dir(node).join("cluster.hcl")).unwrap();
            self.write(node, "cluster.hcl", &blocks.replace_all(&text, ""));
        }
        self.restart(SERVER, &ours());
        self.wait_until_ready();
    }
}

impl Drop for Hosts {
    fn drop(&mut self) {
        let scratch = &self.cluster.scratch;
        if std::thread::panicking() && scratch.keep_dir().is_ok() {
            print_notice(&format!("The files and logs are in {}", scratch.dir().display()));
        }
    }
}
