//! Runs unmodified third-party Consul clients against the server: the Go, Python and JavaScript
//! libraries, Prometheus service discovery (all in `tests/clients/`) and HAProxy.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use crate::agent::{Agent, AgentSpec};
use crate::poll::{self, WAIT_TIMEOUT};
use crate::programs::{self, Program, run, run_quietly};
use crate::scratch::Scratch;
use crate::{http, ports, prerequisite, print_notice, project, serve_http};

/// The installed third-party clients.
#[derive(Debug, Clone)]
pub struct Clients {
    dir: PathBuf,
    python: PathBuf,
    haproxy: Program,
}

/// Checks for the language toolchains and installs the clients inside the project directory. The
/// one-line error explains how to install anything missing.
pub fn prepare() -> Result<Clients, String> {
    for (program, package) in [
        ("go", "Go 1.26 or newer (https://go.dev/dl/)"),
        ("python3", "Python 3 with venv: on Debian, apt-get install python3-venv"),
        ("npm", "Node.js 18 or newer with npm: on Debian, apt-get install nodejs npm"),
    ] {
        if !programs::is_installed(program) {
            return Err(format!("the third-party client tests need {package}"));
        }
    }
    let dir = project::path("tests/clients");
    let install_dir = project::path("target/clients");
    let python = programs::prepare_virtualenv(
        &dir.join("python/requirements.txt"),
        &install_dir.join("python"),
    )?;
    programs::install_node_modules(&dir.join("javascript"))?;
    let haproxy = programs::find_or_unpack("haproxy", &install_dir.join("debian"))?;
    build_dataplane()?;
    Ok(Clients { dir, python, haproxy })
}

/// Builds `tests/clients/dataplane` unless it is up to date, and returns the path of the program.
pub fn build_dataplane() -> Result<PathBuf, String> {
    static PATH: OnceLock<Result<PathBuf, String>> = OnceLock::new();
    let build = || {
        let path = project::path("target/clients/dataplane");
        let mut go = Command::new("go");
        go.args(["build", "-buildvcs=false", "-o"]).arg(&path);
        run_quietly(go.current_dir(project::path("tests/clients/dataplane"))).map(|()| path)
    };
    PATH.get_or_init(build).clone()
}

/// Like [`build_dataplane`], but skips the calling test without Go or the program's modules.
/// Panics if the program does not compile.
pub fn dataplane() -> PathBuf {
    prerequisite::program("go");
    build_dataplane().unwrap_or_else(|error| {
        let mut download = Command::new("go");
        download.args(["mod", "download"]).current_dir(project::path("tests/clients/dataplane"));
        match run_quietly(&mut download) {
            Ok(()) => panic!("{error}"),
            Err(cause) => project::skip(&format!("Go's modules are unavailable: {cause}")),
        }
    })
}

impl Clients {
    /// Starts a server and runs every client against it.
    pub fn run(&self, consul: &Path) -> Result<(), String> {
        let scratch = Scratch::new("clients")
            .map_err(|e| format!("cannot create a temporary directory: {e}"))?;
        let mut spec = AgentSpec::new(consul, "server-01", "dc1");
        spec.dns_port = Some(ports::free_port());
        let agent = Agent::start(&scratch, spec)?;
        let outcome = self.run_clients(&agent).and_then(|()| self.check_haproxy(&scratch, &agent));
        if outcome.is_err() {
            drop(scratch.keep_dir());
            print_notice(&format!("The logs are in {}", scratch.dir().display()));
        }
        outcome
    }

    /// Runs the client programs in `tests/clients`. Each program makes its own assertions and fails
    /// with a non-zero exit code.
    fn run_clients(&self, agent: &Agent) -> Result<(), String> {
        let address = format!("127.0.0.1:{}", agent.spec.http_port);
        register_service(agent, "metrics", agent.spec.http_port)?;
        let go = |dir| {
            let mut go = Command::new("go");
            go.args(["run", "."]).current_dir(self.dir.join(dir));
            go
        };
        let mut python = Command::new(&self.python);
        python.arg(self.dir.join("python/client.py"));
        let mut javascript = Command::new("node");
        javascript.arg(self.dir.join("javascript/client.js"));
        for (name, mut program) in [
            ("Go client", go("go")),
            ("Python client", python),
            ("JavaScript client", javascript),
            ("Prometheus service discovery", go("prometheus")),
        ] {
            run(program.env("CONSUL_HTTP_ADDR", &address)).map_err(|e| format!("{name}: {e}"))?;
            print_notice(&format!("{name} passed."));
        }
        Ok(())
    }

    /// Checks that HAProxy follows a service's SRV records as an instance is registered and
    /// deregistered.
    fn check_haproxy(&self, scratch: &Scratch, agent: &Agent) -> Result<(), String> {
        let (backend, port) = (ports::free_port(), ports::free_port());
        std::thread::spawn(move || serve_http::run(backend));
        let dns = agent.spec.dns_port.ok_or("DNS is not enabled on the agent")?;
        let config = self.render_config("haproxy/haproxy.cfg", &[("DNS", dns), ("PROXY", port)])?;
        let config = scratch.write("haproxy.cfg", &config).map_err(|e| e.to_string())?;
        let mut haproxy = self.haproxy.command();
        haproxy.arg("-f").arg(config);
        let _haproxy = scratch.spawn("haproxy", haproxy).map_err(|e| e.to_string())?;
        let wait_for_status = |status| {
            poll::until(WAIT_TIMEOUT, || match http::request(port, "GET", "/", "")? {
                response if response.status == status => Ok(response.body),
                response => Err(format!("HAProxy returned {}, expected {status}", response.status)),
            })
        };
        wait_for_status(503)?;
        register_service(agent, "web", backend)?;
        let body = wait_for_status(200)?;
        if body.trim() != format!("ok from port {backend}") {
            return Err(format!("HAProxy routed to the wrong backend: {body}"));
        }
        agent.request("PUT", "/v1/agent/service/deregister/web", "")?;
        wait_for_status(503)?;
        print_notice("HAProxy service discovery passed.");
        Ok(())
    }

    /// Reads the configuration template `name` and replaces each port placeholder with the matching
    /// number from `ports`.
    fn render_config(&self, name: &str, ports: &[(&str, u16)]) -> Result<String, String> {
        let path = self.dir.join(name);
        let text =
            std::fs::read_to_string(&path).map_err(|e| format!("{}: {e}", path.display()))?;
        Ok(ports.iter().fold(text, |text, (name, port)| {
            text.replace(&format!("${{{name}}}"), &port.to_string())
        }))
    }
}

fn register_service(agent: &Agent, name: &str, port: u16) -> Result<(), String> {
    let body = format!(r#"{{"Name":"{name}","Address":"127.0.0.1","Port":{port}}}"#);
    match agent.request("PUT", "/v1/agent/service/register", &body)? {
        response if response.status == 200 => Ok(()),
        response => Err(format!("registering {name}: {} {}", response.status, response.body)),
    }
}
