//! Runs the binary under test as a loopback agent with its own data directory.

use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use serde_json::Value;

use crate::http::{self, HttpReply};
use crate::poll::{self, WAIT_TIMEOUT};
use crate::process::Process;
use crate::scratch::Scratch;
use crate::{log, ports};

/// The role of a test agent, and how a server gets its first Raft configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// A server with `bootstrap = true`.
    Bootstrap,
    /// A server with this `bootstrap_expect`.
    Expect(usize),
    /// A server with neither setting.
    Server,
    Client,
}

/// Startup parameters of a test agent.
#[derive(Debug, Clone)]
pub struct AgentSpec {
    pub binary: PathBuf,
    /// Node name, also used to name the agent's configuration file, log and data directory.
    pub node: String,
    pub datacenter: String,
    pub role: Role,
    /// Loopback gossip ports for `retry_join`.
    pub join_ports: Vec<u16>,
    pub http_port: u16,
    /// gRPC TLS port, used for peering.
    pub grpc_tls_port: u16,
    /// Plaintext gRPC port, or `None` to disable it.
    pub grpc_port: Option<u16>,
    /// LAN gossip port.
    pub serf_lan_port: u16,
    /// Server RPC port.
    pub server_port: u16,
    /// DNS port, or `None` to disable DNS.
    pub dns_port: Option<u16>,
    /// Extra HCL that is appended to the generated configuration file.
    pub extra_hcl: String,
    /// Additional environment variables.
    pub env: Vec<(String, String)>,
}

impl AgentSpec {
    /// Creates a spec with newly allocated ports.
    pub fn new(binary: &Path, node: &str, datacenter: &str) -> Self {
        Self {
            binary: binary.to_path_buf(),
            node: node.to_owned(),
            datacenter: datacenter.to_owned(),
            role: Role::Bootstrap,
            join_ports: Vec::new(),
            http_port: ports::free_port(),
            grpc_tls_port: ports::free_port(),
            grpc_port: None,
            serf_lan_port: ports::free_port(),
            server_port: ports::free_port(),
            dns_port: None,
            extra_hcl: String::new(),
            env: Vec::new(),
        }
    }

    /// Renders the HCL configuration file.
    pub fn render_config(&self, data_dir: &Path) -> String {
        let Self {
            node,
            datacenter,
            http_port,
            grpc_tls_port,
            serf_lan_port,
            server_port,
            extra_hcl,
            ..
        } = self;
        let [dns, grpc] = [self.dns_port, self.grpc_port].map(|port| port.map_or(-1, i32::from));
        let data_dir = data_dir.display();
        let membership = self.render_membership();
        format!(
            r#"{membership}
node_name = "{node}"
datacenter = "{datacenter}"
data_dir = "{data_dir}"
bind_addr = "127.0.0.1"
peering {{ enabled = true }}
ports {{
  http = {http_port}
  grpc_tls = {grpc_tls_port}
  serf_lan = {serf_lan_port}
  server = {server_port}
  grpc = {grpc}
  dns = {dns}
  serf_wan = -1
}}
{extra_hcl}
"#
        )
    }

    fn render_membership(&self) -> String {
        let mut hcl = match self.role {
            Role::Bootstrap => "server = true\nbootstrap = true".to_owned(),
            Role::Expect(count) => format!("server = true\nbootstrap_expect = {count}"),
            Role::Server => "server = true".to_owned(),
            Role::Client => "server = false".to_owned(),
        };
        if !self.join_ports.is_empty() {
            let addresses: Vec<String> =
                self.join_ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
            hcl.push_str(&format!("\nretry_join = {addresses:?}\nretry_interval = \"1s\""));
        }
        hcl
    }

    /// Returns the address by which `/v1/status/leader` names this server.
    pub fn server_address(&self) -> String {
        format!("127.0.0.1:{}", self.server_port)
    }

    /// Writes the configuration file to `scratch` and adds the agent's arguments and environment to
    /// `command`.
    pub fn prepare_command(
        &self,
        mut command: Command,
        scratch: &Scratch,
        data_dir: &Path,
    ) -> Result<Command, String> {
        let file = scratch
            .write(&format!("{}.hcl", self.node), &self.render_config(data_dir))
            .map_err(|e| format!("cannot write the configuration of {}: {e}", self.node))?;
        command.args(["agent", "-config-file"]).arg(file).current_dir(scratch.dir());
        command.envs(self.env.iter().map(|(name, value)| (name, value)));
        Ok(command)
    }
}

/// A running agent.
#[derive(Debug)]
pub struct Agent {
    pub spec: AgentSpec,
    pub process: Process,
    /// ACL token sent with requests and CLI commands.
    pub token: Option<String>,
    scratch: Scratch,
}

impl Agent {
    /// Starts the agent and waits for it to become leader.
    pub fn start(scratch: &Scratch, spec: AgentSpec) -> Result<Self, String> {
        let mut agent = Self::launch(scratch, spec)?;
        agent.wait_for_leader()?;
        Ok(agent)
    }

    /// Starts the agent without waiting for a leader.
    pub fn launch(scratch: &Scratch, spec: AgentSpec) -> Result<Self, String> {
        let command = consul_command(&spec.binary);
        Self::launch_with_command(scratch, spec, command)
    }

    /// Starts the agent like `launch`, but first runs the shell snippet `prelude`. The snippet is
    /// not run again when the agent is restarted.
    pub fn launch_with_prelude(
        scratch: &Scratch,
        spec: AgentSpec,
        prelude: &str,
    ) -> Result<Self, String> {
        let command = shell_command(&spec.binary, prelude);
        Self::launch_with_command(scratch, spec, command)
    }

    fn launch_with_command(
        scratch: &Scratch,
        spec: AgentSpec,
        command: Command,
    ) -> Result<Self, String> {
        let data_dir = scratch.path(&format!("{}-data", spec.node));
        let command = spec.prepare_command(command, scratch, &data_dir)?;
        let process = scratch
            .spawn(&spec.node, command)
            .map_err(|e| format!("cannot start {}: {e}", spec.node))?;
        Ok(Self::attach(scratch, spec, process))
    }

    /// Creates an `Agent` for a process that the caller has already started.
    pub fn attach(scratch: &Scratch, spec: AgentSpec, process: Process) -> Self {
        Self { spec, process, token: None, scratch: scratch.clone() }
    }

    /// Kills the agent with SIGKILL and restarts it without waiting for a leader.
    pub fn kill_and_relaunch(self) -> Result<Self, String> {
        let Self { spec, mut process, token, scratch } = self;
        process.kill().map_err(|e| format!("cannot kill {}: {e}", spec.node))?;
        drop(process);
        Ok(Self { token, ..Self::launch(&scratch, spec)? })
    }

    /// Waits until `/v1/status/leader` reports a leader.
    pub fn wait_for_leader(&mut self) -> Result<(), String> {
        let port = self.spec.http_port;
        poll::until(WAIT_TIMEOUT, || {
            if let Some(status) = self.process.exit_status() {
                // The process has exited, so fail without waiting for the timeout.
                return Ok(Err(format!("{} exited ({status})", self.spec.node)));
            }
            let response = http::request(port, "GET", "/v1/status/leader", "")?;
            if response.status == 200
                && response.json().as_str().is_some_and(|leader| !leader.is_empty())
            {
                Ok(Ok(()))
            } else {
                Err(format!("status/leader returned {} {}", response.status, response.body.trim()))
            }
        })
        .unwrap_or_else(Err)
        .map_err(|e| {
            format!("{e}\nlog of {}:\n{}", self.spec.node, log::tail(&self.process.log(), 20))
        })
    }

    pub fn request(&self, method: &str, path: &str, body: &str) -> Result<HttpReply, String> {
        http::request_with_token(self.token.as_deref(), self.spec.http_port, method, path, body)
    }

    /// Sends a request and returns its JSON body. Any status other than 200 is an error.
    pub fn request_json(&self, method: &str, path: &str, body: &str) -> Result<Value, String> {
        let response = self.request(method, path, body)?;
        match response.status {
            200 => Ok(response.json()),
            status => Err(format!(
                "{} {method} {path}: {status} {}",
                self.spec.node,
                response.body.trim()
            )),
        }
    }

    /// Like [`Self::wait_for_json`], but panics after the default timeout.
    #[track_caller]
    pub fn wait_for(
        &self,
        path: &str,
        description: &str,
        predicate: impl FnMut(&Value) -> bool,
    ) -> Value {
        match self.wait_for_json(path, WAIT_TIMEOUT, description, predicate) {
            Ok(value) => value,
            Err(error) => panic!("{error}"),
        }
    }

    /// Polls `path` until its JSON body satisfies the predicate.
    pub fn wait_for_json(
        &self,
        path: &str,
        timeout: Duration,
        description: &str,
        mut predicate: impl FnMut(&Value) -> bool,
    ) -> Result<Value, String> {
        poll::until(timeout, || {
            let value = self.request_json("GET", path, "")?;
            if predicate(&value) { Ok(value) } else { Err(format!("{path} returned {value}")) }
        })
        .map_err(|e| {
            let tail = log::tail(&self.process.log(), 15);
            format!(
                "{}: timed out after {timeout:?} waiting for: {description}: {e}\nlog:\n{tail}",
                self.spec.node
            )
        })
    }

    /// Runs the `consul` command with `args`, pointed at this agent's HTTP API.
    pub fn cli(&self, args: &[&str]) -> Result<Output, String> {
        let mut command = consul_command(&self.spec.binary);
        command.args(args).env("CONSUL_HTTP_ADDR", format!("127.0.0.1:{}", self.spec.http_port));
        command.envs(self.token.iter().map(|token| ("CONSUL_HTTP_TOKEN", token)));
        let output = command.current_dir(self.scratch.dir()).stdin(Stdio::null()).output();
        let output = output.map(log::unwrap_output);
        output.map_err(|e| format!("cannot start {}: {e}", self.spec.binary.display()))
    }

    /// Runs a command, and returns both of its outputs if it exits with `exit_code`.
    pub fn cli_exits(&self, args: &[&str], exit_code: i32) -> Result<String, String> {
        let Output { status, stdout, stderr } = self.cli(args)?;
        let text = String::from_utf8_lossy(&[stdout, stderr].concat()).into_owned();
        if status.code() == Some(exit_code) {
            Ok(text)
        } else {
            Err(format!("expected exit code {exit_code}, found {status}:\n{text}"))
        }
    }
}

/// Returns a command for the binary with all inherited `CONSUL_*` variables removed.
pub fn consul_command(binary: &Path) -> Command {
    let mut command = Command::new(binary);
    for (name, _) in
        std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("CONSUL_"))
    {
        command.env_remove(name);
    }
    // Otherwise Consul asks HashiCorp's server for updates, and tests must stay on loopback.
    command.env("CHECKPOINT_DISABLE", "1");
    command
}

/// Returns a command that runs the shell snippet `prelude` and then executes the binary.
pub fn shell_command(binary: &Path, prelude: &str) -> Command {
    let mut command = consul_command(Path::new("sh"));
    command.args(["-c", &format!("{prelude}\nexec \"$0\" \"$@\"")]).arg(binary);
    command
}
