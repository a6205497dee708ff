//! Servers as in Kubernetes: each has its own address, which a restart can change, and all have the
//! same gRPC port.

use std::{collections::BTreeMap, path::Path, process::Command};

use product_tests::{
    agent::{Agent, AgentSpec, Role},
    clients,
    cluster::{FAST_TIMERS, WAIT_TIMEOUT},
    log,
    mesh::{self, MANAGEMENT_TOKEN},
    ports,
    scratch::Scratch,
};
use serde_json::{Value, json};

use super::issuer::{AUTH_METHOD, Issuer};
use crate::test_ca::TestCa;

const SERVER_NAME: &str = "server.dc1.consul";

pub(super) struct Servers {
    pub(super) scratch: Scratch,
    /// Set if the servers use ACLs and TLS.
    pub(super) issuer: Option<Issuer>,
    pub(super) port: u16,
    specs: Vec<AgentSpec>,
    running: BTreeMap<usize, Agent>,
    /// The third byte of each address.
    subnet: u8,
}

impl Servers {
    pub(super) fn start(binary: &Path, count: usize, issuer: Option<Issuer>) -> Self {
        let scratch = Scratch::new("dataplane").unwrap();
        let port = ports::free_port();
        let security = issuer.as_ref().map(|_| security_settings(&scratch));
        let define = |index: usize| {
            let mut spec = AgentSpec::new(binary, &format!("server-{index}"), "dc1");
            spec.role = Role::Expect(count);
            if let Some(settings) = &security {
                spec.grpc_tls_port = port;
                spec.extra_hcl.clone_from(settings);
            } else {
                spec.grpc_port = Some(port);
            }
            spec
        };
        let specs = (0..count).map(define).collect();
        let mut servers =
            Self { scratch, issuer, port, specs, running: BTreeMap::new(), subnet: 0 };
        servers.renumber();
        servers.launch_all();
        if let Some(issuer) = &servers.issuer {
            servers.put("/v1/acl/auth-method", &issuer.auth_method());
            servers.bind("value.service != unbound");
        }
        servers
    }

    /// Grants the logins that match `selector` the identity of their service.
    pub(super) fn bind(&self, selector: &str) {
        let rule = json!({"AuthMethod": AUTH_METHOD, "Selector": selector,
            "BindType": "service", "BindName": "${value.service}"});
        self.put("/v1/acl/binding-rule", &rule);
    }

    pub(super) fn address(&self, index: usize) -> String {
        format!("127.0.{}.{}", self.subnet, index + 1)
    }

    pub(super) fn running(&self) -> impl Iterator<Item = usize> {
        self.running.keys().copied()
    }

    /// Kills all servers and assigns new addresses, which clients find in a file instead of in DNS.
    pub(super) fn renumber(&mut self) {
        self.running.clear();
        self.subnet += 1;
        let addresses: Vec<_> = (0..self.specs.len()).map(|index| self.address(index)).collect();
        self.scratch.write("addresses", &addresses.join(" ")).unwrap();
    }

    pub(super) fn launch(&mut self, index: usize) {
        let address = self.address(index);
        let specs = self.specs.iter().enumerate();
        let join: Vec<_> = specs
            .map(|(other, spec)| format!("{}:{}", self.address(other), spec.serf_lan_port))
            .collect();
        let mut spec = self.specs[index].clone();
        spec.extra_hcl += FAST_TIMERS;
        let overrides = json!({
            "bind_addr": address,
            "addresses": {"grpc": address, "grpc_tls": address},
            "retry_join": join,
            "retry_interval": "1s",
            "skip_leave_on_interrupt": false,
            "disable_update_check": true,
            "autopilot": {"cleanup_dead_servers": false},
        });
        let file = format!("{}.json", spec.node);
        self.scratch.write(&file, &overrides.to_string()).unwrap();
        let prelude = format!("set -- \"$@\" -config-file {file}");
        let mut agent = Agent::launch_with_prelude(&self.scratch, spec, &prelude).unwrap();
        agent.token = self.issuer.as_ref().map(|_| MANAGEMENT_TOKEN.to_owned());
        self.running.insert(index, agent);
    }

    /// Starts the servers that are not running, and waits until all are healthy voters.
    pub(super) fn launch_all(&mut self) {
        let count = self.specs.len();
        for index in 0..count {
            if !self.running.contains_key(&index) {
                self.launch(index);
            }
        }
        mesh::wait_eq("all servers are healthy voters", count, || {
            let health = self.get("/v1/operator/autopilot/health");
            let servers = health["Servers"].as_array().into_iter().flatten();
            Ok(servers
                .filter(|server| server["Healthy"] == true && server["Voter"] == true)
                .count())
        });
    }

    /// Sends a signal and waits for the exit. `INT` also leaves the cluster.
    pub(super) fn stop(&mut self, index: usize, signal: &str) {
        let mut agent = self.running.remove(&index).unwrap();
        agent.process.send_signal(signal).unwrap();
        agent.process.wait(WAIT_TIMEOUT).unwrap();
    }

    pub(super) fn request(&self, method: &str, path: &str, body: &str) -> Value {
        let agent = self.running.values().next().unwrap();
        mesh::wait("the request succeeds", || agent.request_json(method, path, body))
    }

    pub(super) fn get(&self, path: &str) -> Value {
        self.request("GET", path, "")
    }

    pub(super) fn put(&self, path: &str, body: &Value) -> Value {
        self.request("PUT", path, &body.to_string())
    }

    /// Returns a command for the Go client. Further flags override the ones set here.
    pub(super) fn client(&self) -> Command {
        let mut command = Command::new(clients::dataplane());
        command.current_dir(self.scratch.dir());
        command.args(["-addresses", "exec=cat addresses", "-port", &self.port.to_string()]);
        if self.issuer.is_some() {
            command.args(["-ca", "ca.pem", "-server-name", SERVER_NAME]);
        }
        command
    }

    /// Calls the methods in `args` on one server, and returns their statuses, one per line.
    pub(super) fn probe(&self, index: usize, token: &str, args: &[&str]) -> String {
        mesh::wait("the server accepts a connection", || {
            let mut command = self.client();
            command.env("ACL_TOKEN", token).args(["-addresses", &self.address(index)]).args(args);
            let text = String::from_utf8(command.output().unwrap().stdout).unwrap();
            if text.contains("connection error") { Err(text) } else { Ok(text) }
        })
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        for file in std::fs::read_dir(self.scratch.dir()).into_iter().flatten().flatten() {
            let path = file.path();
            if path.extension().is_some_and(|extension| extension == "log") {
                let text = log::read(&path);
                product_tests::print_notice(&format!(
                    "--- {}:\n{}",
                    path.display(),
                    log::tail(&text, 15)
                ));
            }
        }
    }
}

fn security_settings(scratch: &Scratch) -> String {
    let ca = TestCa::new("agents");
    let (certificate, key) = ca.issue(&["CN=server", &format!("DNS={SERVER_NAME}")]);
    for (name, text) in [("ca.pem", ca.root_pem), ("server.pem", certificate), ("key.pem", key)] {
        scratch.write(name, &text).unwrap();
    }
    format!(
        r#"
tls {{ grpc {{ cert_file = "server.pem"  key_file = "key.pem" }} }}
acl {{
  enabled = true
  default_policy = "deny"
  tokens {{ initial_management = "{MANAGEMENT_TOKEN}"  agent = "{MANAGEMENT_TOKEN}" }}
}}"#
    )
}
