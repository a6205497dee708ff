//! The hosts, their long-running processes, and the requests to their agents.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use product_tests::hosts::{Host, Job, Network, Output};
use product_tests::http::{self, HttpReply};
use product_tests::log;
use product_tests::scratch::Scratch;
use serde_json::Value;

use crate::clock::Clocks;
use crate::node::{Cluster, Node};
use crate::progress;
use crate::schedule::Kind;
use crate::service::Service;
use crate::settings::Settings;

pub(crate) const HTTP_PORT: u16 = 8500;

/// Shorter than most faults, so that a paused agent also receives requests that start after
/// another server has taken over.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);

/// Timeout of a request that waits for other agents or for a peer.
const OPERATION_TIMEOUT: Duration = Duration::from_secs(30);

/// Default deadline of a wait. It covers a gossip reconnect and a full anti-entropy sync.
const WAIT_TIMEOUT: Duration = Duration::from_secs(300);

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const NOTICE_INTERVAL: Duration = Duration::from_secs(30);

/// The log message of a server that has found itself in the minority. It then repairs itself, so a
/// later comparison would pass.
const DIVERGENCE_MESSAGE: &str = "state differs from the other servers";

const MANAGEMENT_TOKEN_FILE: &str = ".config/consul/tokens/management.token";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Release {
    Last,
    Current,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Program {
    Agent,
    Gateway,
    Sidecar(Service),
}

impl fmt::Display for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Agent => f.write_str("agent"),
            Self::Gateway => f.write_str("gateway"),
            Self::Sidecar(service) => write!(f, "{service}"),
        }
    }
}

#[derive(Debug)]
pub(crate) struct Testbed {
    pub(crate) settings: Settings,
    /// Present only if clock jumps are selected.
    pub(crate) clocks: Option<Clocks>,
    hosts: BTreeMap<Node, Host>,
    /// The processes that are meant to be running.
    jobs: Mutex<BTreeMap<(Node, Program), Job>>,
    has_site: AtomicBool,
    network: Network,
}

impl Testbed {
    /// Creates the empty hosts of all clusters.
    pub(crate) fn create(scratch: Scratch, settings: Settings) -> Result<Self, String> {
        std::fs::create_dir(scratch.path("logs")).map_err(|e| format!("logs: {e}"))?;
        let needs_clocks = settings.kinds.contains(&Kind::Clock);
        let clocks = needs_clocks.then(|| Clocks::create(&scratch.path("clocks"))).transpose()?;
        let network = Network::new(scratch, &settings.consul);
        let hosts = Node::all().map(|node| (node, network.host(&node.to_string()))).collect();
        let jobs = Mutex::default();
        Ok(Self { settings, clocks, hosts, jobs, has_site: AtomicBool::new(false), network })
    }

    pub(crate) fn host(&self, node: Node) -> &Host {
        &self.hosts[&node]
    }

    pub(crate) fn has_site(&self) -> bool {
        self.has_site.load(Ordering::SeqCst)
    }

    pub(crate) fn mark_site_as_added(&self) {
        self.has_site.store(true, Ordering::SeqCst);
    }

    /// Returns the clusters that exist so far.
    pub(crate) fn clusters(&self) -> &'static [Cluster] {
        if self.has_site() { &Cluster::ALL } else { &Cluster::PAIR }
    }

    pub(crate) fn log_dir(&self) -> PathBuf {
        self.network.scratch().path("logs")
    }

    pub(crate) fn binary(&self, release: Release) -> &Path {
        match release {
            Release::Last => &self.settings.last_release,
            Release::Current => &self.settings.consul,
        }
    }

    /// Runs a `consul` command that must succeed, with the cluster's management token.
    pub(crate) fn run_command(
        &self,
        cluster: Cluster,
        release: Release,
        arguments: &str,
    ) -> Result<Output, String> {
        let node = cluster.first_server();
        let line = format!("'{}' {arguments}", self.binary(release).display());
        let output = self.host(node).run(&line);
        if output.code == Some(0) {
            return Ok(output);
        }
        Err(format!(
            "`consul {arguments}` on {node} exited with {:?}:\n{}",
            output.code,
            output.text()
        ))
    }

    /// Starts a program as its systemd unit would. Its log continues across restarts.
    pub(crate) fn start(&self, node: Node, program: Program, release: Release) {
        let host = self.host(node);
        let sidecar = |service: Service| {
            let id = service.instance_id(node);
            format!("-sidecar-for {id} -token-file {}", service.token_file())
        };
        let mut clock = self.clocks.as_ref().map(|it| it.variables(node)).unwrap_or_default();
        let arguments = match program {
            Program::Agent => format!("agent -config-dir '{}'", host.config_dir().display()),
            Program::Gateway => format!(
                "connect proxy -gateway=mesh -proxy-id mesh-gateway -token-file '{}'",
                host.data_dir().join("gateway/token").display()
            ),
            Program::Sidecar(service) if service.is_envoy => {
                // Envoy also reads the time through functions that the library does not replace.
                clock.clear();
                format!(
                    "connect envoy {} -admin-bind 127.0.0.1:0 -envoy-binary '{}' -- \
                     --concurrency 1 --disable-hot-restart",
                    sidecar(service),
                    self.settings.envoy.display()
                )
            }
            Program::Sidecar(service) => format!("connect proxy {}", sidecar(service)),
        };
        let mut output = format!(">>'{}'", self.log_path(node, program).display());
        if node.is_server {
            // The file size limit of a full disk would also keep a panic out of the log.
            output = format!("> >(exec cat {output})");
        }
        let binary = self.binary(release).display();
        let job = host.start(&format!("exec env {clock} '{binary}' {arguments} {output} 2>&1"));
        self.jobs().insert((node, program), job);
    }

    /// Sends a signal by its name, such as `STOP`.
    pub(crate) fn signal(&self, node: Node, program: Program, name: &str) -> Result<(), String> {
        let job = self.jobs().get(&(node, program)).cloned();
        send_signal(job.as_ref(), name).map_err(|e| format!("{program} of {node}: {e}"))
    }

    /// Ends a program with a signal, and waits until it has exited.
    pub(crate) fn stop(&self, node: Node, program: Program, signal: &str) -> Result<(), String> {
        self.check_running()?;
        let job = self.jobs().remove(&(node, program));
        send_signal(job.as_ref(), signal).map_err(|e| format!("{program} of {node}: {e}"))?;
        if let Some(job) = job {
            job.wait();
        }
        Ok(())
    }

    /// Returns the programs that run on `node`, the agent first.
    pub(crate) fn programs(&self, node: Node) -> Vec<Program> {
        self.jobs().keys().filter(|(host, _)| *host == node).map(|(_, it)| *it).collect()
    }

    pub(crate) fn process_ids(&self) -> Vec<(Node, Program, u32)> {
        let jobs = self.jobs();
        jobs.iter().map(|(&(node, program), job)| (node, program, job.process().id())).collect()
    }

    /// Fails if a process has exited by itself.
    pub(crate) fn check_running(&self) -> Result<(), String> {
        for (&(node, program), job) in self.jobs().iter() {
            let status = job.process().exit_status();
            if let Some(status) = status {
                let tail = log::tail(&log::read(&self.log_path(node, program)), 15);
                return Err(format!("{program} of {node} exited by itself ({status}):\n{tail}"));
            }
        }
        Ok(())
    }

    /// Fails if a process has logged a panic or a divergence, also before a restart.
    pub(crate) fn check_logs(&self) -> Result<(), String> {
        let failed = |error: std::io::Error| format!("cannot list the logs: {error}");
        for entry in std::fs::read_dir(self.log_dir()).map_err(failed)? {
            let path = entry.map_err(failed)?.path();
            check_log(&log::read(&path)).map_err(|line| format!("{}: {line}", path.display()))?;
        }
        // These are the logs of `cluster init` and `join`, and of the processes that they ran.
        self.hosts.iter().try_for_each(|(node, host)| {
            check_log(&host.log()).map_err(|line| format!("the set-up of {node}: {line}"))
        })
    }

    /// Repeats `attempt` until it succeeds. Fails at once if a process exits.
    pub(crate) fn wait<T>(
        &self,
        goal: &str,
        attempt: impl FnMut() -> Result<T, String>,
    ) -> Result<T, String> {
        self.wait_within(WAIT_TIMEOUT, goal, attempt)
    }

    pub(crate) fn wait_within<T>(
        &self,
        timeout: Duration,
        goal: &str,
        mut attempt: impl FnMut() -> Result<T, String>,
    ) -> Result<T, String> {
        let start = Instant::now();
        let mut next_notice = NOTICE_INTERVAL;
        loop {
            self.check_running()?;
            let cause = match attempt() {
                Ok(value) => return Ok(value),
                Err(cause) => cause,
            };
            if start.elapsed() >= timeout {
                return Err(format!("expected {goal} within {timeout:?}, but: {cause}"));
            }
            if start.elapsed() >= next_notice {
                next_notice = start.elapsed() + NOTICE_INTERVAL;
                let summary: String = cause.lines().take(2).collect::<Vec<_>>().join(" ");
                progress::print(&format!("  still waiting for {goal}: {summary:.300}"));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Sends a request with the cluster's management token.
    pub(crate) fn request(
        &self,
        node: Node,
        method: &str,
        path: &str,
        body: &str,
    ) -> Result<HttpReply, String> {
        let token = self.management_token(node.cluster)?;
        self.exchange(node, &token, REQUEST_TIMEOUT, (method, path, body))
    }

    /// Sends a request and returns its JSON body. Any status other than 200 is an error.
    pub(crate) fn send(
        &self,
        node: Node,
        method: &str,
        path: &str,
        body: &str,
    ) -> Result<Value, String> {
        self.send_as(node, &self.management_token(node.cluster)?, (method, path, body))
    }

    pub(crate) fn get(&self, node: Node, path: &str) -> Result<Value, String> {
        self.send(node, "GET", path, "")
    }

    pub(crate) fn put(&self, node: Node, path: &str, body: &Value) -> Result<Value, String> {
        self.send(node, "PUT", path, &body.to_string())
    }

    /// Like [`Self::send`], with another token. `request` has the method, the path and the body.
    pub(crate) fn send_as(
        &self,
        node: Node,
        token: &str,
        request: (&str, &str, &str),
    ) -> Result<Value, String> {
        require_success(node, request, &self.exchange(node, token, REQUEST_TIMEOUT, request)?)
    }

    /// Like [`Self::send`], with a long timeout.
    pub(crate) fn operate(
        &self,
        node: Node,
        method: &str,
        path: &str,
        body: &str,
    ) -> Result<Value, String> {
        let token = self.management_token(node.cluster)?;
        let request = (method, path, body);
        require_success(node, request, &self.exchange(node, &token, OPERATION_TIMEOUT, request)?)
    }

    /// Reads a token file, relative to the home directory of `node`.
    pub(crate) fn read_token(&self, node: Node, file: &str) -> Result<String, String> {
        let token = std::fs::read_to_string(self.host(node).home.join(file));
        token.map(|token| token.trim().to_owned()).map_err(|e| format!("{file} on {node}: {e}"))
    }

    pub(crate) fn management_token(&self, cluster: Cluster) -> Result<String, String> {
        self.read_token(cluster.first_server(), MANAGEMENT_TOKEN_FILE)
    }

    /// Returns the gauges of an agent whose names end with `suffix`. The name of a gauge may
    /// include that of the host.
    pub(crate) fn gauges(&self, node: Node, suffix: &str) -> Result<Vec<Value>, String> {
        let metrics = self.get(node, "/v1/agent/metrics")?;
        let matches = |gauge: &&Value| text(&gauge["Name"]).ends_with(suffix);
        Ok(rows(&metrics["Gauges"]).iter().filter(matches).cloned().collect())
    }

    fn exchange(
        &self,
        node: Node,
        token: &str,
        timeout: Duration,
        (method, path, body): (&str, &str, &str),
    ) -> Result<HttpReply, String> {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, HTTP_PORT));
        let send = || http::request_at(address, timeout, Some(token), method, path, body);
        self.host(node).inside(send).map_err(|error| format!("{node} {error}"))
    }

    fn log_path(&self, node: Node, program: Program) -> PathBuf {
        self.log_dir().join(format!("{node}-{program}.log"))
    }

    fn jobs(&self) -> MutexGuard<'_, BTreeMap<(Node, Program), Job>> {
        self.jobs.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the elements of a JSON array, and none for any other value.
pub(crate) fn rows(value: &Value) -> &[Value] {
    value.as_array().map(Vec::as_slice).unwrap_or_default()
}

/// Returns the keys of a JSON object, and none for any other value.
pub(crate) fn keys(value: &Value) -> impl Iterator<Item = &str> {
    value.as_object().into_iter().flat_map(|object| object.keys().map(String::as_str))
}

/// Returns the content of a JSON string, and an empty string for any other value.
pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn send_signal(job: Option<&Job>, name: &str) -> Result<(), String> {
    let job = job.ok_or("it is not running")?;
    job.process().send_signal(name).map_err(|error| format!("cannot send {name}: {error}"))
}

fn require_success(
    node: Node,
    (method, path, _): (&str, &str, &str),
    reply: &HttpReply,
) -> Result<Value, String> {
    match reply.status {
        200 => Ok(reply.json()),
        status => Err(format!("{node} {method} {path}: {status} {}", reply.body.trim())),
    }
}

/// Fails with the first line that shows a panic or a divergence.
fn check_log(content: &str) -> Result<(), String> {
    let divergence = || content.lines().find(|line| line.contains(DIVERGENCE_MESSAGE));
    log::find_panic_line(content).or_else(divergence).map_or(Ok(()), |line| Err(line.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_with_a_panic_or_a_repaired_divergence_fails() {
        assert_eq!(check_log("[WARN] agent: the leader is unreachable\n"), Ok(()));
        for line in [
            "thread 'main' panicked at src/main.rs:1",
            "[ERROR] agent.server: this server's state differs from the other servers: tables=kv",
        ] {
            assert_eq!(check_log(&format!("before\n{line}\nafter\n")), Err(line.to_owned()));
        }
    }
}
