//! Runs unmodified third-party Consul clients against the server: the Go, Python and JavaScript
//! libraries, Prometheus service discovery (all in `tests/clients/`) and HAProxy.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::agent::{Agent, Plan};
use crate::poll::{self, PATIENCE};
use crate::programs::{self, Unpacked, run};
use crate::scratch::Scratch;
use crate::{http, ports, project, serve_http, tell};

/// The installed third-party clients.
#[derive(Debug, Clone)]
pub struct Clients {
    folder: PathBuf,
    python: PathBuf,
    haproxy: Unpacked,
}

/// Checks for the language toolchains and installs the clients inside the project directory. The
/// one-line error explains how to install anything missing.
pub fn prepare() -> Result<Clients, String> {
    for (program, package) in [
        ("go", "Go 1.26 or newer (https://go.dev/dl/)"),
        ("python3", "Python 3 with venv: on Debian, apt-get install python3-venv"),
        ("npm", "Node.js 18 or newer with npm: on Debian, apt-get install nodejs npm"),
    ] {
        if !programs::is_there(program) {
            return Err(format!("the third-party client tests need {package}"));
        }
    }
    let folder = project::root().join("tests/clients");
    let installed = project::root().join("target/clients");
    let python =
        programs::python(&folder.join("python/requirements.txt"), &installed.join("python"))?;
    programs::install_node_modules(&folder.join("javascript"))?;
    let haproxy = programs::unpacked("haproxy", &installed.join("debian"))?;
    Ok(Clients { folder, python, haproxy })
}

impl Clients {
    /// Starts a server and runs every client against it.
    pub fn run(&self, consul: &Path) -> Result<(), String> {
        let scratch = Scratch::new("clients")
            .map_err(|e| format!("cannot create a temporary directory: {e}"))?;
        let mut plan = Plan::new(consul, "server-01", "dc1");
        plan.dns = Some(ports::one());
        let agent = Agent::start(&scratch, plan)?;
        let outcome = self.programs(&agent).and_then(|()| self.proxy(&scratch, &agent));
        if outcome.is_err() {
            drop(scratch.leave_folder());
            tell(&format!("The logs are in {}", scratch.folder().display()));
        }
        outcome
    }

    /// Runs the programs in `tests/clients`, which make their own assertions.
    fn programs(&self, agent: &Agent) -> Result<(), String> {
        let address = format!("127.0.0.1:{}", agent.plan.http);
        register(agent, "metrics", agent.plan.http)?;
        let go = |folder| {
            let mut go = Command::new("go");
            go.args(["run", "."]).current_dir(self.folder.join(folder));
            go
        };
        let mut python = Command::new(&self.python);
        python.arg(self.folder.join("python/client.py"));
        let mut javascript = Command::new("node");
        javascript.arg(self.folder.join("javascript/client.js"));
        for (name, mut program) in [
            ("Go client", go("go")),
            ("Python client", python),
            ("JavaScript client", javascript),
            ("Prometheus service discovery", go("prometheus")),
        ] {
            run(program.env("CONSUL_HTTP_ADDR", &address)).map_err(|e| format!("{name}: {e}"))?;
            tell(&format!("{name} passed."));
        }
        Ok(())
    }

    /// Checks that HAProxy follows a service's SRV records as an instance is registered and
    /// deregistered.
    fn proxy(&self, scratch: &Scratch, agent: &Agent) -> Result<(), String> {
        let (backend, port) = (ports::one(), ports::one());
        std::thread::spawn(move || serve_http::run(backend));
        let dns = agent.plan.dns.ok_or("DNS is not enabled on the agent")?;
        let config = self.config("haproxy/haproxy.cfg", &[("DNS", dns), ("PROXY", port)])?;
        let config = scratch.write("haproxy.cfg", &config).map_err(|e| e.to_string())?;
        let mut haproxy = self.haproxy.command();
        haproxy.arg("-f").arg(config);
        let _haproxy = scratch.spawn("haproxy", haproxy).map_err(|e| e.to_string())?;
        let answers = |status| {
            poll::until(PATIENCE, || match http::request(port, "GET", "/", "")? {
                answer if answer.status == status => Ok(answer.body),
                answer => Err(format!("HAProxy returned {}, expected {status}", answer.status)),
            })
        };
        answers(503)?;
        register(agent, "web", backend)?;
        let body = answers(200)?;
        if body.trim() != format!("ok from port {backend}") {
            return Err(format!("HAProxy routed to the wrong backend: {body}"));
        }
        agent.request("PUT", "/v1/agent/service/deregister/web", "")?;
        answers(503)?;
        tell("HAProxy service discovery passed.");
        Ok(())
    }

    /// Reads the configuration template `name` and substitutes `ports`.
    fn config(&self, name: &str, ports: &[(&str, u16)]) -> Result<String, String> {
        let path = self.folder.join(name);
        let text =
            std::fs::read_to_string(&path).map_err(|e| format!("{}: {e}", path.display()))?;
        Ok(ports.iter().fold(text, |text, (name, port)| {
            text.replace(&format!("${{{name}}}"), &port.to_string())
        }))
    }
}

fn register(agent: &Agent, name: &str, port: u16) -> Result<(), String> {
    let body = format!(r#"{{"Name":"{name}","Address":"127.0.0.1","Port":{port}}}"#);
    match agent.request("PUT", "/v1/agent/service/register", &body)? {
        answer if answer.status == 200 => Ok(()),
        answer => Err(format!("registering {name}: {} {}", answer.status, answer.body)),
    }
}
