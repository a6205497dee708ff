//! The two single-server loopback clusters on which the scenario is replayed.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use product_tests::poll::{self, WAIT_TIMEOUT};
use product_tests::process::Process;
use product_tests::scratch::Scratch;
use product_tests::{agent, http, log, ports};
use serde_json::{Value, json};

use crate::mask::Normalizer;
use crate::names::NameSet;
use crate::servers::Servers;
use crate::step::{Cluster, Request, Response};
use crate::{data, dns};

/// Configuration key of each agent port, with its offset from the cluster's base port in the
/// recording.
const PORT_OFFSETS: [(&str, u16); 7] = [
    ("http", 500),
    ("grpc", 502),
    ("grpc_tls", 503),
    ("dns", 600),
    ("serf_lan", 301),
    ("serf_wan", 302),
    ("server", 300),
];

/// Ports that agents assign to sidecars automatically.
const SIDECAR_PORTS: [std::ops::RangeInclusive<u16>; 1] = [21_000..=21_255];

/// One agent and its ports.
#[derive(Debug)]
struct ReplayAgent {
    ports: BTreeMap<&'static str, u16>,
    process: Process,
}

/// The two agents of a replay. Both are killed when this value is dropped.
#[derive(Debug)]
pub(crate) struct ClusterPair {
    binary: PathBuf,
    alpha: ReplayAgent,
    beta: ReplayAgent,
    _servers: Vec<ReplayAgent>,
    /// Maps this run's ports and directory to the recorded ones.
    pub(crate) normalizer: Normalizer,
    scratch: Scratch,
}

impl ClusterPair {
    /// Writes the scenario's files, starts both agents and waits for leadership and CA
    /// initialization.
    pub(crate) fn start(binary: PathBuf, names: NameSet) -> Result<Self, String> {
        Self::start_with(binary, None, names)
    }

    /// Like [`Self::start`]. With `servers`, `binary` runs as a client agent of a separate server.
    pub(crate) fn start_with(
        binary: PathBuf,
        servers: Option<&Servers>,
        names: NameSet,
    ) -> Result<Self, String> {
        let describe_error = |e: std::io::Error| format!("cannot write the scenario's files: {e}");
        let scratch = Scratch::new("golden").map_err(describe_error)?;
        for (name, text) in data::load_input_files()? {
            scratch.write(&name, &names.translate(&text)).map_err(describe_error)?;
        }
        let mut normalizer =
            Normalizer { ports: BTreeMap::new(), dir: Some(scratch.dir().display().to_string()) };
        let mut launch = |binary: &Path, name: &str, base_port: u16, mut config: Value| {
            let ports = allocate_ports();
            for (name, offset) in PORT_OFFSETS {
                normalizer.ports.insert(ports[name], base_port + offset);
            }
            config["ports"] = json!(ports);
            config["data_dir"] = json!(scratch.path(name));
            let file = scratch
                .write(&format!("{name}.json"), &config.to_string())
                .map_err(describe_error)?;
            let mut command = agent::consul_command(binary);
            command.args(["agent", "-config-file"]).arg(file).current_dir(scratch.dir());
            let process =
                scratch.spawn(name, command).map_err(|e| format!("cannot start the agent: {e}"))?;
            Ok::<_, String>(ReplayAgent { ports, process })
        };
        let mut separate_servers = Vec::new();
        let [alpha, beta] = [Cluster::Alpha, Cluster::Beta].map(|cluster| {
            let mut config = agent_config(cluster, names);
            if let Some(servers) = servers {
                let name = format!("{}-server", cluster.name());
                let own = servers.server_config(&name, &config);
                let mut server =
                    launch(&servers.binary, &name, names.base_port(cluster) + 10, own)?;
                server.wait_until_ready()?;
                config = servers.client_config(server.ports["serf_lan"], &config);
                separate_servers.push(server);
            }
            launch(&binary, cluster.name(), names.base_port(cluster), config)
        });
        let mut pair = Self {
            binary,
            alpha: alpha?,
            beta: beta?,
            _servers: separate_servers,
            normalizer,
            scratch,
        };
        pair.alpha.wait_until_ready()?;
        pair.beta.wait_until_ready()?;
        Ok(pair)
    }

    pub(crate) fn log(&self, cluster: Cluster) -> String {
        self.agent_for(cluster).process.log()
    }

    fn agent_for(&self, cluster: Cluster) -> &ReplayAgent {
        match cluster {
            Cluster::Alpha => &self.alpha,
            Cluster::Beta => &self.beta,
        }
    }

    /// Executes a request on one cluster. Fails if there is no complete response.
    pub(crate) fn execute(&self, cluster: Cluster, request: &Request) -> Result<Response, String> {
        self.execute_as(None, cluster, request)
    }

    /// Like [`Self::execute`], with an ACL token for an HTTP request.
    pub(crate) fn execute_as(
        &self,
        token: Option<&str>,
        cluster: Cluster,
        request: &Request,
    ) -> Result<Response, String> {
        let ports = &self.agent_for(cluster).ports;
        match request {
            Request::Http { method, path, body } => {
                let response = http::request_with_token(token, ports["http"], method, path, body)?;
                let headers = response.headers.iter().filter_map(|line| line.split_once(':'));
                let headers = headers
                    .map(|(name, value)| (name.to_ascii_lowercase(), value.trim().to_owned()));
                Ok(Response::Http {
                    status: response.status,
                    headers: headers.collect(),
                    body: response.body,
                })
            }
            Request::Command(argv) => self.run_cli(ports["http"], argv),
            Request::Dig { name, kind } => {
                dns::resolve(ports["dns"], name, kind).map(Response::Dig)
            }
        }
    }

    /// Returns the JSON body of `GET path`, or `Null` if the body is not JSON.
    pub(crate) fn get(&self, cluster: Cluster, path: &str) -> Result<Value, String> {
        self.agent_for(cluster).get(path)
    }

    fn run_cli(&self, port: u16, argv: &[String]) -> Result<Response, String> {
        let describe_error = |e: std::io::Error| format!("consul {}: {e}", argv.join(" "));
        let [stdout, stderr] = ["stdout", "stderr"].map(|name| self.scratch.path(name));
        let mut command = agent::consul_command(&self.binary);
        command.args(argv).current_dir(self.scratch.dir()).stdin(Stdio::null());
        command
            .env("CONSUL_HTTP_ADDR", format!("127.0.0.1:{port}"))
            .env("HOME", self.scratch.dir());
        command
            .stdout(File::create(&stdout).map_err(describe_error)?)
            .stderr(File::create(&stderr).map_err(describe_error)?);
        let mut child = command.spawn().map_err(describe_error)?;
        let exited = poll::until(WAIT_TIMEOUT, || {
            child.try_wait().map_err(describe_error)?.ok_or_else(|| "still running".to_owned())
        });
        if exited.is_err() {
            child.kill().and_then(|()| child.wait()).map_err(describe_error)?;
        }
        let status = exited.map_err(|error| {
            format!("consul {}: {error} after {WAIT_TIMEOUT:?}", argv.join(" "))
        })?;
        let exit = status.code().ok_or_else(|| format!("consul {}: {status}", argv.join(" ")))?;
        let [stdout, stderr] =
            [stdout, stderr].map(|path| std::fs::read(path).map_err(describe_error));
        let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
        Ok(Response::Command {
            exit,
            stdout: text(stdout?),
            stderr: without_effects(&text(stderr?)),
        })
    }
}

impl ReplayAgent {
    fn get(&self, path: &str) -> Result<Value, String> {
        http::request(self.ports["http"], "GET", path, "").map(|response| response.json())
    }

    fn wait_until_ready(&mut self) -> Result<(), String> {
        let outcome = poll::until(WAIT_TIMEOUT, || {
            if let Some(status) = self.process.exit_status() {
                return Ok(Err(format!("the agent exited ({status})")));
            }
            let leader = self.get("/v1/status/leader")?;
            let roots = self.get("/v1/connect/ca/roots")?;
            let is_non_empty = |value: &Value| value.as_str().is_some_and(|text| !text.is_empty());
            let ready = is_non_empty(&leader) && is_non_empty(&roots["ActiveRootID"]);
            if ready { Ok(Ok(())) } else { Err(format!("leader {leader}, roots {roots}")) }
        });
        let tail = || log::tail(&self.process.log(), 20);
        outcome
            .unwrap_or_else(Err)
            .map_err(|error| format!("{} is not ready: {error}\n{}", self.process.name(), tail()))
    }
}

/// Allocates a free port for each entry of `PORT_OFFSETS`.
fn allocate_ports() -> BTreeMap<&'static str, u16> {
    let free = std::iter::repeat_with(ports::free_port)
        .filter(|port| !SIDECAR_PORTS.iter().any(|range| range.contains(port)));
    PORT_OFFSETS.iter().map(|(name, _)| *name).zip(free).collect()
}

/// Returns the agent configuration used for the recordings.
fn agent_config(cluster: Cluster, names: NameSet) -> Value {
    let (datacenter, digit) = match cluster {
        Cluster::Alpha => ("dc1", "1"),
        Cluster::Beta => ("dc2", "2"),
    };
    let id = [8, 4, 4, 4, 12].map(|length| digit.repeat(length)).join("-");
    json!({
        "datacenter": datacenter,
        "node_name": names.translate(&format!("{}-node", cluster.name())),
        "node_id": id,
        "server": true,
        "bootstrap": true,
        "bind_addr": "127.0.0.1",
        "client_addr": "127.0.0.1",
        "connect": {"enabled": true},
        "peering": {"enabled": true},
        "ui_config": {"enabled": true},
        "log_level": "warn",
        "raft_protocol": 3,
        "performance": {"raft_multiplier": 1},
    })
}

/// Removes the notice with which a write ends if it removed access. Its text depends on timing.
fn without_effects(stderr: &str) -> String {
    let starts = ["Removed access:", "Ended calls:", "Cannot be judged:", "Calls may have ended:"];
    let lines = stderr.split_inclusive('\n');
    lines.take_while(|line| !starts.iter().any(|start| line.starts_with(start))).collect()
}
