//! The hosts of the fleet, and the commands and requests that the test sends to them.

use std::io::Write;
use std::path::Path;
use std::time::{Duration, Instant};

use product_tests::agent::consul_command;
use product_tests::binary::{self, Build};
use product_tests::http::{self, HttpReply};
use product_tests::mesh::{MANAGEMENT_TOKEN, envoy};
use product_tests::process::Process;
use product_tests::scratch::Scratch;
use product_tests::{log, poll, print_notice, project};
use serde_json::Value;

pub(super) const CLIENTS: [Api; 2] = [Api("10.1.0.11:8500"), Api("10.1.0.12:8500")];
pub(super) const CLIENT: Api = CLIENTS[0];
pub(super) const PEER: Api = Api("10.2.0.1:8500");

/// Longer than the RPC timeout of Consul's clients and the maximum back-off of its dialer.
pub(super) const TIMEOUT: Duration = Duration::from_secs(90);

/// The address of an HTTP server.
#[derive(Clone, Copy)]
pub(super) struct Api(pub(super) &'static str);

impl Api {
    pub(super) fn send_once(
        self,
        token: &str,
        line: &str,
        body: &str,
    ) -> Result<HttpReply, String> {
        let (method, path) = line.split_once(' ').unwrap();
        http::request_at(self.0.parse().unwrap(), TIMEOUT, Some(token), method, path, body)
    }

    /// Repeats a request that a Consul agent tried to send on a pooled stream to a server that has
    /// restarted since. The agent finds out only then, and does not retry a write.
    pub(super) fn send(self, token: &str, line: &str, body: &str) -> Result<HttpReply, String> {
        poll::until(Duration::from_secs(5), || match self.send_once(token, line, body) {
            Ok(reply) if reply.body == "rpc error making call: stream closed" => Err(reply.body),
            outcome => Ok(outcome),
        })?
    }

    /// Sends a request with the management token, and requires the status 200.
    pub(super) fn send_ok(self, line: &str, body: &str) -> Result<HttpReply, String> {
        match self.send(MANAGEMENT_TOKEN, line, body)? {
            reply if reply.status == 200 => Ok(reply),
            reply => Err(format!("{line}: {} {}", reply.status, reply.body)),
        }
    }

    /// Repeats a read until it succeeds: a client agent fails one when its server has restarted.
    pub(super) fn get(self, path: &str) -> Result<Value, String> {
        let line = format!("GET /v1/{path}");
        poll::until(Duration::from_secs(10), || Ok(self.send_ok(&line, "")?.json()))
    }

    pub(super) fn put(self, path: &str, body: &Value) -> Result<Value, String> {
        Ok(self.send_ok(&format!("PUT /v1/{path}"), &body.to_string())?.json())
    }
}

pub(super) struct Hosts {
    pub(super) scratch: Scratch,
    pub(super) servers: usize,
    /// Time for which `systemctl restart` leaves a server stopped, in seconds.
    pub(super) restart_secs: u32,
    pub(super) started: Instant,
}

impl Hosts {
    pub(super) fn start(restart_secs: u32) -> Self {
        let servers = std::env::var("FLEET_SERVERS").map_or(3, |count| count.parse().unwrap());
        let scratch = Scratch::new("fleet").unwrap();
        let hosts = Self { scratch, servers, restart_secs, started: Instant::now() };
        let script = project::path("tests/fleet/start.sh");
        finish(hosts.spawn_program("start", &script, &[])).unwrap_or_else(|log| panic!("{log}"));
        hosts
    }

    fn spawn_program(&self, name: &str, program: &Path, arguments: &[&str]) -> Process {
        let bin = project::path("tests/fleet/bin");
        let mut command = consul_command(program);
        command
            .args(arguments)
            .env("PATH", format!("{}:{}", bin.display(), std::env::var("PATH").unwrap()))
            .env("CONSUL_HTTP_TOKEN", MANAGEMENT_TOKEN)
            .env("FLEET_DIR", self.scratch.dir())
            .env("FLEET_SERVERS", self.servers.to_string())
            .env("FLEET_RESTART_SECONDS", self.restart_secs.to_string())
            .env("FLEET_DIALER", std::env::var("FLEET_DIALER").as_deref().unwrap_or("west"))
            .env("FLEET_CONSUL", binary::oracle())
            .env("FLEET_PROCONSUL", binary::path(Build::Plain).unwrap())
            .env("FLEET_ENVOY", envoy::binary())
            .env("FLEET_SERVE_HTTP", env!("CARGO_BIN_EXE_serve-http"));
        let mut process = self.scratch.spawn(name, command).unwrap();
        // Agents outlive the script that started them, until `scratch` kills its process group.
        process.detach();
        process
    }

    /// Starts a script on a host. `name` is that of its log.
    pub(super) fn spawn(&self, name: &str, host: &str, script: &str) -> Process {
        let ssh = project::path("tests/fleet/bin/ssh");
        self.spawn_program(name, &ssh, &[host, &format!("set -e\n{script}")])
    }

    /// Runs a script on a host, and returns its output as the result or as the error.
    pub(super) fn run(&self, name: &str, host: &str, script: &str) -> Result<String, String> {
        self.report(&format!("{host}: {name}"));
        finish(self.spawn(&name.to_lowercase().replace(' ', "-"), host, script))
    }

    /// Runs the commands in a section of the migration guide.
    pub(super) fn follow_guide(&self, heading: &str, host: &str) -> Result<String, String> {
        self.run(heading, host, &guide_commands(heading))
    }

    /// Prints a line, also to the file that `cargo xtask fleet` shows.
    pub(super) fn report(&self, text: &str) {
        let line = format!("{:6.1} s  {text}", self.started.elapsed().as_secs_f64());
        print_notice(&line);
        if let Some(path) = std::env::var_os("FLEET_REPORT") {
            let mut file = std::fs::File::options().create(true).append(true).open(path).unwrap();
            writeln!(file, "{line}").unwrap();
        }
    }

    pub(super) fn agent_log(&self, host: &str) -> String {
        log::read(&self.scratch.path(&format!("hosts/{host}/agent.log")))
    }

    /// Returns `true` if the host's agent is a process of `binary`.
    pub(super) fn runs(&self, host: &str, binary: &Path) -> bool {
        let pid = log::read(&self.scratch.path(&format!("hosts/{host}/pid")));
        let running = std::fs::read_link(format!("/proc/{}/exe", pid.trim()));
        running.is_ok_and(|running| binary.canonicalize().is_ok_and(|path| path == running))
    }
}

impl Drop for Hosts {
    fn drop(&mut self) {
        if std::thread::panicking() && self.scratch.keep_dir().is_ok() {
            self.report(&format!("The logs are in {}", self.scratch.dir().display()));
        }
    }
}

fn finish(mut process: Process) -> Result<String, String> {
    match process.wait(poll::WAIT_TIMEOUT) {
        Ok(status) if status.success() => Ok(process.log()),
        end => Err(format!("{}: {end:?}\n{}", process.name(), log::tail(&process.log(), 40))),
    }
}

/// Returns the `sh` blocks between a heading of the guide and the next heading.
pub(super) fn guide_commands(heading: &str) -> String {
    let page = log::read(&project::path("docs/start/migrating.md"));
    let (_, rest) = page.split_once(&format!("## {heading}\n")).expect(heading);
    let blocks = rest.split("\n##").next().unwrap().split("```sh\n").skip(1);
    let commands: String = blocks.filter_map(|block| block.split("```").next()).collect();
    assert!(!commands.is_empty(), "the section {heading:?} has no commands");
    // The hosts share one file system, in which each has a directory.
    commands.replace(" /etc/", " $HOST_DIR/etc/").replace(" /run/", " $HOST_DIR/run/")
}
