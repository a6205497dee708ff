//! Runs a fixed list (the corpus) of HTTP requests and CLI commands against a binary, and records
//! which ones it accepts and which fields it returns.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::{Duration, Instant};

use product_tests::agent::{Agent, AgentSpec};
use product_tests::peers::{self, Cluster};
use product_tests::poll::{self, WAIT_TIMEOUT};
use product_tests::scratch::Scratch;
use serde_json::Value;

use super::data_dir;
use super::facts::{self, Surface};

/// Total time budget for retrying reads whose responses lack an expected field or header.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);

const MANAGEMENT_TOKEN: &str = "5a3b1e00-0000-4000-8000-0000000000aa";

pub(super) fn run(binary: &Path, routes: &[String], expected: &Surface, surface: &mut Surface) {
    let scratch = Scratch::new("surface").unwrap();
    for file in std::fs::read_dir(data_dir().join("files")).unwrap().map(Result::unwrap) {
        std::fs::copy(file.path(), scratch.dir().join(file.file_name())).unwrap();
    }
    let start = |node: &str, extra_hcl: &str| {
        let spec = AgentSpec {
            extra_hcl: extra_hcl.to_owned(),
            ..AgentSpec::new(binary, node, &format!("dc-{node}"))
        };
        let agent = Agent::start(&scratch, spec)?;
        let has_root = |roots: &Value| roots["Roots"][0]["Active"] == true;
        agent
            .wait_for_json(
                "/v1/connect/ca/roots",
                WAIT_TIMEOUT,
                "an active CA root exists",
                has_root,
            )
            .map(|_| agent)
    };
    let telemetry = r#"telemetry { prometheus_retention_time = "1h" }"#;
    let local = Cluster { agent: start("local", telemetry).unwrap(), peer: "east" };
    let remote = Cluster { agent: start("remote", "").unwrap(), peer: "west" };
    peers::connect(&remote, &local);
    remote.register("shop", 80);
    remote.export(&["shop"]);
    local.wait_for_imported("shop", "passing");

    for path in routes {
        let response = local.agent.request("OPTIONS", path, "").unwrap();
        let methods = response.header("Allow").into_iter().flat_map(|allowed| allowed.split(','));
        surface.add(&format!("route {path}"), methods.map(|method| method.trim().to_owned()));
    }
    CorpusRunner::new(&local.agent, expected).run("corpus.txt", surface);

    // The first release does not support ACLs and fails to start if they are enabled.
    let acl = format!(
        r#"acl {{ enabled = true tokens {{ initial_management = "{MANAGEMENT_TOKEN}" }} }}"#
    );
    if let Ok(mut agent) = start("guarded", &format!("{acl}\n{telemetry}")) {
        agent.token = Some(MANAGEMENT_TOKEN.to_owned());
        CorpusRunner::new(&agent, expected).run("corpus-acl.txt", surface);
    }
}

struct CorpusRunner<'a> {
    agent: &'a Agent,
    expected: &'a Surface,
    deadline: Instant,
    /// The latest value of each top-level string field seen in a response. A `{{Field}}`
    /// placeholder in a later line of the corpus is replaced with the value of that field.
    variables: BTreeMap<String, String>,
}

impl<'a> CorpusRunner<'a> {
    fn new(agent: &'a Agent, expected: &'a Surface) -> Self {
        let deadline = Instant::now() + RETRY_TIMEOUT;
        Self { agent, expected, deadline, variables: BTreeMap::new() }
    }

    fn run(mut self, name: &str, surface: &mut Surface) {
        let text = std::fs::read_to_string(data_dir().join(name)).unwrap();
        for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
            let retry = self.deadline.saturating_duration_since(Instant::now());
            let is_read = line.starts_with("GET ") || line.starts_with("consul status");
            let retry = if is_read { retry } else { Duration::ZERO };
            let facts = poll::until(retry, || match self.run_line(line) {
                facts if self.expected.is_covered(line, &facts) => Ok(facts),
                facts => Err(facts),
            });
            surface.add(line, facts.unwrap_or_else(|incomplete| incomplete));
        }
    }

    /// Runs the request or command on one line of the corpus. Returns the observed response fields,
    /// headers and metric names, or an empty set if the binary rejects it.
    fn run_line(&mut self, line: &str) -> BTreeSet<String> {
        let line = self.variables.iter().fold(line.to_owned(), |line, (name, value)| {
            line.replace(&format!("{{{{{name}}}}}"), value)
        });
        let (verb, rest) = line.split_once(' ').unwrap();
        let (path, body) = rest.split_once(' ').unwrap_or((rest, ""));
        let mut found = BTreeSet::from(["accepted".to_owned()]);
        let output = match verb {
            "await" => {
                let contains = |value: &Value| value.to_string().contains(body);
                self.agent.wait_for(path, body, contains);
                None
            }
            "consul" => {
                let output = self.agent.cli(&rest.split(' ').collect::<Vec<_>>()).unwrap();
                output
                    .status
                    .success()
                    .then(|| String::from_utf8_lossy(&output.stdout).into_owned())
            }
            method => {
                let response = self.agent.request(method, path, body).unwrap();
                let names = response.headers.iter().filter_map(|header| header.split(':').next());
                found.extend(
                    names.map(str::to_lowercase).filter(|name| name.starts_with("x-consul")),
                );
                (response.status == 200).then_some(response.body)
            }
        };
        let Some(output) = output else { return BTreeSet::new() };
        let value = serde_json::from_str::<Value>(&output).unwrap_or_default();
        facts::collect_field_paths("", &value, &mut found);
        if path.starts_with("/v1/agent/metrics") {
            // The JSON output lists only the counters and samples of the last ten seconds. Their
            // names are checked in the Prometheus output instead.
            found
                .retain(|fact| !fact.starts_with(".Counters[]") && !fact.starts_with(".Samples[]"));
            found.extend(metric_names(&output, &value["Gauges"]));
        }
        for (name, member) in value.as_object().into_iter().flatten() {
            self.variables.extend(member.as_str().map(|text| (name.clone(), text.to_owned())));
        }
        found
    }
}

/// Returns the metric names in JSON or Prometheus output, with the host name replaced by `HOST`.
fn metric_names(text: &str, gauges: &Value) -> Vec<String> {
    let in_json =
        gauges.as_array().into_iter().flatten().filter_map(|gauge| gauge["Name"].as_str());
    let in_text = text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next());
    let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let sanitized = host.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
    let prefixes = [format!("consul.{host}."), format!("consul_{sanitized}_")];
    let masked = in_json.chain(in_text).map(|name| {
        let rest = prefixes.iter().find_map(|prefix| name.strip_prefix(prefix));
        rest.map_or_else(|| format!("metric {name}"), |rest| format!("metric HOST {rest}"))
    });
    masked.collect()
}
