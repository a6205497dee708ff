//! Programs that people already use with a cluster, each as its makers publish it: clients in Go,
//! Python and JavaScript, Prometheus' discovery of targets (all in `tests/clients/`) and HAProxy.
//! They find our server where they would find an official one.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::agent::{Agent, Plan};
use crate::poll::{self, PATIENCE};
use crate::programs::{self, Unpacked, run};
use crate::scratch::Scratch;
use crate::{http, ports, project, serve_http, tell};

/// The programs, ready to be started.
#[derive(Debug, Clone)]
pub struct Clients {
    folder: PathBuf,
    python: PathBuf,
    haproxy: Unpacked,
}

/// Finds the languages and installs the clients below the project's folder. The error says in one
/// line what is missing and how to get it.
pub fn prepare() -> Result<Clients, String> {
    for (program, package) in [
        ("go", "Go 1.26 or newer (https://go.dev/dl/)"),
        ("python3", "Python 3 with venv: on Debian, apt-get install python3-venv"),
        ("npm", "Node.js 18 or newer with npm: on Debian, apt-get install nodejs npm"),
    ] {
        if !programs::is_there(program) {
            return Err(format!("the tests of published clients need {package}"));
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
    /// Lets each program do its work with a server of its own.
    pub fn run(&self, consul: &Path) -> Result<(), String> {
        let scratch = Scratch::new("clients").map_err(|e| format!("cannot make a folder: {e}"))?;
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

    /// The programs of `tests/clients`, which judge for themselves.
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
            ("The client in Go", go("go")),
            ("The client in Python", python),
            ("The client in JavaScript", javascript),
            ("Prometheus' discovery of targets", go("prometheus")),
        ] {
            run(program.env("CONSUL_HTTP_ADDR", &address)).map_err(|e| format!("{name}: {e}"))?;
            tell(&format!("{name} did its work."));
        }
        Ok(())
    }

    /// HAProxy follows the SRV records of a service: it calls an instance that came, and none that
    /// has gone.
    fn proxy(&self, scratch: &Scratch, agent: &Agent) -> Result<(), String> {
        let (backend, port) = (ports::one(), ports::one());
        std::thread::spawn(move || serve_http::run(backend));
        let dns = agent.plan.dns.ok_or("the agent answers no DNS")?;
        let config = self.config("haproxy/haproxy.cfg", &[("DNS", dns), ("PROXY", port)])?;
        let config = scratch.write("haproxy.cfg", &config).map_err(|e| e.to_string())?;
        let mut haproxy = self.haproxy.command();
        haproxy.arg("-f").arg(config);
        let _haproxy = scratch.spawn("haproxy", haproxy).map_err(|e| e.to_string())?;
        let answers = |status| {
            poll::until(PATIENCE, || match http::request(port, "GET", "/", "")? {
                answer if answer.status == status => Ok(answer.body),
                answer => Err(format!("HAProxy answers {}, not {status}", answer.status)),
            })
        };
        answers(503)?;
        register(agent, "web", backend)?;
        let body = answers(200)?;
        if body.trim() != format!("ok from port {backend}") {
            return Err(format!("HAProxy called somebody else: {body}"));
        }
        agent.request("PUT", "/v1/agent/service/deregister/web", "")?;
        answers(503)?;
        tell("HAProxy followed the instances of a service.");
        Ok(())
    }

    /// A configuration file with these ports in it.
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
