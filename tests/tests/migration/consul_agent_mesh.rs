//! Runs the scripts in `tests/data/consul-agent-mesh` against a Consul client agent and its Envoys.
//!
//! The agents are `client`, its `server`, and the Consul server `peer`. An indented line continues
//! a step, and `${NAME}` is a variable or else a free port. The steps are:
//!
//! - `AGENT[:TOKEN] METHOD PATH [BODY]` sends a request. The client's responses are compared.
//! - `call PORT PATH` sends a request to a proxy.
//! - `envoy AGENT[:TOKEN] ID` starts Envoy, and `dump ID` compares its configuration.
//! - `mask PATTERN` excludes text from all later comparisons.
//!
//! With ` => PATTERN`, a step repeats until its output matches, and named groups set variables.

use std::{
    collections::BTreeMap,
    fs,
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use product_tests::{
    agent::{Agent, AgentSpec, Role},
    binary::{self, Build},
    http::{self, HttpReply},
    mesh::envoy,
    poll, ports,
    process::Process,
    scratch::Scratch,
};
use regex::{Captures, Regex};
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(60);
/// Time without a change after which Envoy's configuration counts as complete.
const STABLE: Duration = Duration::from_secs(1);
const ACLS: &str = r#"acl { enabled = true, default_policy = "deny",
    tokens { initial_management = "root", agent = "root" } }"#;

/// Runs a script with the same ports each time.
struct Script {
    steps: Vec<String>,
    specs: [AgentSpec; 3],
    variables: BTreeMap<String, String>,
}

struct Run {
    envoys: Vec<Process>,
    agents: [Agent; 3],
    scratch: Scratch,
}

impl Script {
    fn load(name: &str, hcl: &str) -> Self {
        let text =
            fs::read_to_string(project::path(format!("tests/data/consul-agent-mesh/{name}.txt")))
                .unwrap();
        let text = text.replace("\n  ", " ");
        let steps = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        let spec = |node, datacenter| AgentSpec {
            grpc_port: Some(ports::free_port()),
            extra_hcl: format!(
                "disable_update_check = true\nperformance {{ raft_multiplier = 1 }}\n{hcl}"
            ),
            ..AgentSpec::new(&binary::oracle(), node, datacenter)
        };
        let server = spec("server", "dc1");
        let join_ports = vec![server.serf_lan_port];
        let client =
            AgentSpec { role: Role::Client, join_ports, grpc_tls_port: 0, ..spec("client", "dc1") };
        let peer = spec("peer", "dc2");
        // The peer's HTTP API doubles as the application behind every proxy.
        let variables = [("app".to_owned(), peer.http_port.to_string())].into();
        Self { steps: steps.map(str::to_owned).collect(), specs: [server, peer, client], variables }
    }

    /// Returns each compared step with its output.
    fn run(&mut self, server: &Path) -> Vec<(String, String)> {
        let scratch = Scratch::new("consul-agent-mesh").unwrap();
        self.specs[0].binary = server.to_owned();
        let agents = self.specs.clone().map(|spec| Agent::start(&scratch, spec).unwrap());
        let mut run = Run { envoys: Vec::new(), agents, scratch };
        let mut masks = Vec::new();
        let mut outputs = Vec::new();
        for line in self.steps.clone() {
            if let Some(pattern) = line.strip_prefix("mask ") {
                masks.push(Regex::new(pattern).unwrap());
                continue;
            }
            let step = self.expand(&line);
            let (step, pattern) = step.split_once(" => ").unwrap_or((&step, ""));
            let pattern = Regex::new(pattern).unwrap();
            let output = poll::until(TIMEOUT, || {
                let output = self.perform(&mut run, step);
                if pattern.is_match(&output) { Ok(output) } else { Err(output) }
            });
            let output = output.unwrap_or_else(|output| panic!("on {server:?}, {line}: {output}"));
            let groups = pattern.captures(&output).unwrap();
            let names = pattern.capture_names().flatten();
            self.variables.extend(names.map(|name| (name.to_owned(), groups[name].to_owned())));
            if step.starts_with("client") || step.starts_with("dump") {
                let mask = |text: String, mask: &Regex| mask.replace_all(&text, "").into_owned();
                outputs.push((line, masks.iter().fold(output, mask)));
            }
        }
        outputs
    }

    fn variable(&mut self, name: &str) -> String {
        self.variables
            .entry(name.to_owned())
            .or_insert_with(|| ports::free_port().to_string())
            .clone()
    }

    fn expand(&mut self, line: &str) -> String {
        let reference = Regex::new(r"\$\{([a-z_-]+)\}").unwrap();
        reference.replace_all(line, |name: &Captures<'_>| self.variable(&name[1])).into_owned()
    }

    fn perform(&mut self, run: &mut Run, step: &str) -> String {
        let words: Vec<&str> = step.splitn(4, ' ').collect();
        match words[..] {
            ["call", port, path] => describe(http::request(port.parse().unwrap(), "GET", path, "")),
            ["envoy", agent, id] => {
                run.start_envoy(agent, id, &self.variable(&format!("admin-{id}")));
                String::new()
            }
            ["dump", id] => stable_dump(self.variable(&format!("admin-{id}")).parse().unwrap()),
            [agent, method, path, ref body @ ..] => {
                describe(run.agent(agent).request(method, path, &body.concat()))
            }
            _ => panic!("invalid step {step}"),
        }
    }
}

impl Run {
    fn agent(&mut self, name: &str) -> &Agent {
        let (name, token) = name.split_once(':').unwrap_or((name, "root"));
        let agent = self.agents.iter_mut().find(|agent| agent.spec.node == name).unwrap();
        agent.token = Some(token.to_owned());
        agent
    }

    fn start_envoy(&mut self, agent: &str, id: &str, admin_port: &str) {
        let agent = self.agent(agent);
        let grpc = format!("-grpc-addr=127.0.0.1:{}", agent.spec.grpc_port.unwrap());
        let admin = format!("-admin-bind=127.0.0.1:{admin_port}");
        let output =
            agent.cli(&["connect", "envoy", "-bootstrap", "-proxy-id", id, &grpc, &admin]).unwrap();
        assert!(output.status.success(), "{output:?}");
        let bootstrap = String::from_utf8_lossy(&output.stdout);
        let file = self.scratch.write(&format!("{id}.json"), &bootstrap).unwrap();
        let mut command = Command::new(envoy::binary());
        command.args(["--disable-hot-restart", "--concurrency", "1", "-c"]).arg(file);
        self.envoys.push(self.scratch.spawn(id, command).unwrap());
    }
}

fn describe(reply: Result<HttpReply, String>) -> String {
    reply.map_or_else(|error| format!("failed: {error}"), |it| format!("{} {}", it.status, it.body))
}

/// Returns Envoy's dynamic resources, one per line.
fn stable_dump(port: u16) -> String {
    let mut latest = (String::new(), Instant::now());
    let dump = poll::until(TIMEOUT, || {
        let mut dump = http::request(port, "GET", "/config_dump?include_eds", "")?.json();
        // Envoy prints protobuf maps in random order.
        dump.sort_all_objects();
        let sections =
            dump["configs"].as_array().into_iter().flatten().filter_map(Value::as_object);
        let dynamic = sections.flatten().filter(|(name, _)| name.starts_with("dynamic_"));
        let resources = dynamic.filter_map(|(_, list)| list.as_array()).flatten();
        let text: String = resources.map(|resource| format!("{resource}\n")).collect();
        if text != latest.0 {
            latest = (text.clone(), Instant::now());
        }
        if !text.is_empty() && latest.1.elapsed() > STABLE { Ok(text) } else { Err(text) }
    });
    dump.unwrap()
}

fn compare_with_consuls_server(name: &str) {
    let mut script = Script::load(name, ACLS);
    let expected = script.run(&binary::oracle());
    let actual = script.run(&binary::path(Build::Plain).unwrap());
    let mut differences = Vec::new();
    for ((step, expected), (_, actual)) in expected.iter().zip(&actual) {
        for (server, own, other) in [("Consul", expected, actual), ("Proconsul", actual, expected)]
        {
            let unique = own.lines().filter(|line| !other.lines().any(|it| it == *line));
            differences.extend(unique.map(|line| format!("{step:.100}\n  {server}: {line}")));
        }
    }
    assert!(differences.is_empty(), "\n{}", differences.join("\n"));
}

#[test]
#[ignore = "release: consul"]
fn envoys_get_the_same_configuration_as_from_consuls_server() {
    compare_with_consuls_server("proxies");
}

#[test]
#[ignore = "release: consul"]
fn requests_get_the_same_responses_as_from_consuls_server() {
    compare_with_consuls_server("api");
}

#[test]
#[ignore = "release: consul"]
fn envoy_denies_the_calls_that_the_servers_deny() {
    Script::load("denials", "").run(&binary::path(Build::Plain).unwrap());
}

#[test]
#[ignore = "release: consul"]
fn a_jwt_is_required_whatever_the_agents_default_policy_is() {
    for (policy, status) in [("deny", "200"), ("allow", "403")] {
        let mut script = Script::load("jwt", ACLS);
        let [.., client] = &mut script.specs;
        client.extra_hcl = client.extra_hcl.replace("deny", policy);
        script.variables.insert("status-with-jwt".into(), status.into());
        script.run(&binary::path(Build::Plain).unwrap());
    }
}
