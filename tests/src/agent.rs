//! Runs the binary under test as a loopback server with its own data directory.

use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use serde_json::Value;

use crate::http::{self, Answer};
use crate::poll::{self, PATIENCE};
use crate::process::Process;
use crate::scratch::Scratch;
use crate::{log, ports};

/// Startup parameters of a test agent.
#[derive(Debug, Clone)]
pub struct Plan {
    pub binary: PathBuf,
    /// Node name, also used to name the agent's files.
    pub node: String,
    pub datacenter: String,
    pub http: u16,
    /// gRPC TLS port, used for peering.
    pub grpc_tls: u16,
    /// LAN gossip port.
    pub serf_lan: u16,
    /// Server RPC port.
    pub server: u16,
    /// DNS port, or `None` to disable DNS.
    pub dns: Option<u16>,
    /// HCL appended to the generated configuration.
    pub more: String,
    /// Additional environment variables.
    pub env: Vec<(String, String)>,
}

impl Plan {
    /// Creates a spec with newly allocated ports.
    pub fn new(binary: &Path, node: &str, datacenter: &str) -> Self {
        Self {
            binary: binary.to_path_buf(),
            node: node.to_owned(),
            datacenter: datacenter.to_owned(),
            http: ports::one(),
            grpc_tls: ports::one(),
            serf_lan: ports::one(),
            server: ports::one(),
            dns: None,
            more: String::new(),
            env: Vec::new(),
        }
    }

    /// Renders the HCL configuration file.
    pub fn config(&self, data: &Path) -> String {
        let Self { node, datacenter, http, grpc_tls, serf_lan, server, more, .. } = self;
        let dns = self.dns.map_or_else(|| "-1".to_owned(), |port| port.to_string());
        let data = data.display();
        format!(
            r#"server = true
bootstrap = true
node_name = "{node}"
datacenter = "{datacenter}"
data_dir = "{data}"
bind_addr = "127.0.0.1"
peering {{ enabled = true }}
ports {{
  http = {http}
  grpc_tls = {grpc_tls}
  serf_lan = {serf_lan}
  server = {server}
  grpc = -1
  dns = {dns}
  serf_wan = -1
}}
{more}
"#
        )
    }

    /// Writes the configuration file to `scratch` and adds the agent's arguments and environment to
    /// `command`.
    pub fn complete(
        &self,
        mut command: Command,
        scratch: &Scratch,
        data: &Path,
    ) -> Result<Command, String> {
        let file = scratch
            .write(&format!("{}.hcl", self.node), &self.config(data))
            .map_err(|e| format!("cannot write the configuration of {}: {e}", self.node))?;
        command.args(["agent", "-config-file"]).arg(file).current_dir(scratch.folder());
        command.envs(self.env.iter().map(|(name, value)| (name, value)));
        Ok(command)
    }
}

/// A running agent.
#[derive(Debug)]
pub struct Agent {
    pub plan: Plan,
    pub process: Process,
    /// ACL token sent with requests and CLI commands.
    pub token: Option<String>,
    scratch: Scratch,
}

impl Agent {
    /// Starts the agent and waits for it to become leader.
    pub fn start(scratch: &Scratch, plan: Plan) -> Result<Self, String> {
        let mut agent = Self::launch(scratch, plan)?;
        agent.wait_for_leader()?;
        Ok(agent)
    }

    /// Starts the agent without waiting for a leader.
    pub fn launch(scratch: &Scratch, plan: Plan) -> Result<Self, String> {
        let command = consul(&plan.binary);
        Self::launch_by(scratch, plan, command)
    }

    /// Like `launch`, but runs the shell snippet `first` before executing the agent. Restarts do
    /// not repeat it.
    pub fn launch_after(scratch: &Scratch, plan: Plan, first: &str) -> Result<Self, String> {
        let command = shell(&plan.binary, first);
        Self::launch_by(scratch, plan, command)
    }

    fn launch_by(scratch: &Scratch, plan: Plan, command: Command) -> Result<Self, String> {
        let data = scratch.path(&format!("{}-data", plan.node));
        let command = plan.complete(command, scratch, &data)?;
        let process = scratch
            .spawn(&plan.node, command)
            .map_err(|e| format!("cannot start {}: {e}", plan.node))?;
        Ok(Self::attach(scratch, plan, process))
    }

    /// Wraps an agent process that was started elsewhere.
    pub fn attach(scratch: &Scratch, plan: Plan, process: Process) -> Self {
        Self { plan, process, token: None, scratch: scratch.clone() }
    }

    /// Kills the agent with SIGKILL and restarts it without waiting for a leader.
    pub fn kill_and_launch(self) -> Result<Self, String> {
        let Self { plan, mut process, token, scratch } = self;
        process.kill().map_err(|e| format!("cannot kill {}: {e}", plan.node))?;
        drop(process);
        Ok(Self { token, ..Self::launch(&scratch, plan)? })
    }

    /// Waits until `/v1/status/leader` reports a leader.
    pub fn wait_for_leader(&mut self) -> Result<(), String> {
        let port = self.plan.http;
        poll::until(PATIENCE, || {
            if let Some(status) = self.process.ended() {
                // The process has exited, so fail without waiting for the timeout.
                return Ok(Err(format!("{} exited ({status})", self.plan.node)));
            }
            let answer = http::request(port, "GET", "/v1/status/leader", "")?;
            if answer.status == 200
                && answer.json().as_str().is_some_and(|leader| !leader.is_empty())
            {
                Ok(Ok(()))
            } else {
                Err(format!("status/leader returned {} {}", answer.status, answer.body.trim()))
            }
        })
        .unwrap_or_else(Err)
        .map_err(|e| {
            format!("{e}\nlog of {}:\n{}", self.plan.node, log::tail(&self.process.log(), 20))
        })
    }

    /// Sends a request to the HTTP API.
    pub fn request(&self, method: &str, path: &str, body: &str) -> Result<Answer, String> {
        http::request_as(self.token.as_deref(), self.plan.http, method, path, body)
    }

    /// Sends a request and returns its JSON body. Any status other than 200 is an error.
    pub fn ask(&self, method: &str, path: &str, body: &str) -> Result<Value, String> {
        let answer = self.request(method, path, body)?;
        match answer.status {
            200 => Ok(answer.json()),
            status => {
                Err(format!("{} {method} {path}: {status} {}", self.plan.node, answer.body.trim()))
            }
        }
    }

    /// Polls `path` until its JSON body satisfies the predicate.
    pub fn await_json(
        &self,
        path: &str,
        within: Duration,
        what: &str,
        mut holds: impl FnMut(&Value) -> bool,
    ) -> Result<Value, String> {
        poll::until(within, || {
            let value = self.ask("GET", path, "")?;
            if holds(&value) { Ok(value) } else { Err(format!("{path} returned {value}")) }
        })
        .map_err(|e| {
            let tail = log::tail(&self.process.log(), 15);
            format!(
                "{}: timed out after {within:?} waiting for: {what}: {e}\nlog:\n{tail}",
                self.plan.node
            )
        })
    }

    /// Runs `consul ARGS` against this agent.
    pub fn cli(&self, args: &[&str]) -> Result<Output, String> {
        let mut command = consul(&self.plan.binary);
        command.args(args).env("CONSUL_HTTP_ADDR", format!("127.0.0.1:{}", self.plan.http));
        command.envs(self.token.iter().map(|token| ("CONSUL_HTTP_TOKEN", token)));
        let output = command.current_dir(self.scratch.folder()).stdin(Stdio::null()).output();
        output.map_err(|e| format!("cannot start {}: {e}", self.plan.binary.display()))
    }
}

/// Returns a command for the binary with all inherited `CONSUL_*` variables removed.
pub fn consul(binary: &Path) -> Command {
    let mut command = Command::new(binary);
    for (name, _) in
        std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("CONSUL_"))
    {
        command.env_remove(name);
    }
    command
}

/// Returns a command that runs the shell snippet `first` and then executes the binary.
pub fn shell(binary: &Path, first: &str) -> Command {
    let mut command = consul(Path::new("sh"));
    command.args(["-c", &format!("{first}\nexec \"$0\" \"$@\"")]).arg(binary);
    command
}
