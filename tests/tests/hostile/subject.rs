//! Fixture for bad-input tests: an agent with seeded data that must be unchanged afterwards.

use std::collections::BTreeMap;

use product_tests::agent::{Agent, AgentSpec};
use product_tests::poll::{self, WAIT_TIMEOUT};
use product_tests::scratch::Scratch;
use product_tests::{http, log};
use serde_json::{Value, json};

use crate::{consul_binary, memory};

/// Endpoints that together return all state that a client can write.
const STATE_PATHS: [&str; 12] = [
    "/v1/kv/?recurse",
    "/v1/catalog/nodes",
    "/v1/catalog/services",
    "/v1/health/state/any",
    "/v1/config/service-defaults",
    "/v1/config/exported-services",
    "/v1/connect/intentions",
    "/v1/peerings",
    "/v1/partitions",
    "/v1/namespaces",
    "/v1/agent/services",
    "/v1/agent/checks",
];

/// Map from the path of each state endpoint to its response.
pub(crate) type StateDump = BTreeMap<&'static str, Value>;

/// An agent seeded with one object of each kind.
#[derive(Debug)]
pub(crate) struct SeededAgent {
    pub(crate) agent: Agent,
    pub(crate) scratch: Scratch,
    baseline_state: StateDump,
    baseline_memory: u64,
}

impl SeededAgent {
    pub(crate) fn start(purpose: &str) -> Self {
        Self::start_with_config(purpose, "")
    }

    /// Like `start`, with additional HCL configuration.
    pub(crate) fn start_with_config(purpose: &str, extra_hcl: &str) -> Self {
        let scratch = Scratch::new(&format!("hostile-{purpose}")).unwrap();
        let mut spec = AgentSpec::new(&consul_binary(), "subject", "dc1");
        spec.extra_hcl = extra_hcl.to_owned();
        let agent = Agent::start(&scratch, spec).unwrap_or_else(|error| panic!("{error}"));
        Self::from_agent(scratch, agent)
    }

    /// Writes the seed data to a running agent and records the agent's state and memory usage as
    /// the baseline.
    pub(crate) fn from_agent(scratch: Scratch, agent: Agent) -> Self {
        seed_data(&agent);
        let baseline_state = dump_state(&agent);
        let baseline_memory = memory::reset_peak(agent.process.id());
        Self { agent, scratch, baseline_state, baseline_memory }
    }

    /// Sends a request that must fail with `status` and a concise error, and returns the error.
    pub(crate) fn expect_rejection(
        &self,
        status: u16,
        method: &str,
        path: &str,
        body: &str,
    ) -> String {
        let request: String = format!("{method} {path} {body}").chars().take(200).collect();
        let response =
            self.agent.request(method, path, body).unwrap_or_else(|error| panic!("{error}"));
        let message = response.body.trim();
        assert_eq!(response.status, status, "{request}: {message}");
        assert!(is_concise_error(message), "{request}: expected one short line: {message}");
        message.to_owned()
    }

    /// Runs a command that must exit with code 1 and a concise error, and returns the error.
    pub(crate) fn expect_command_failure(&self, args: &[&str]) -> String {
        let output = self.agent.cli(args).unwrap_or_else(|error| panic!("{error}"));
        let message = String::from_utf8_lossy(&output.stderr).trim().to_owned();
        assert_eq!(output.status.code(), Some(1), "{args:?} was accepted: {message}");
        assert!(is_concise_error(&message), "{args:?}: expected one short line: {message}");
        message
    }

    /// Asserts that another client can still write.
    pub(crate) fn assert_serves_other_clients(&self) {
        assert_eq!(
            self.agent.request_json("PUT", "/v1/kv/others", "served"),
            Ok(Value::Bool(true))
        );
        assert_eq!(self.agent.request_json("DELETE", "/v1/kv/others", ""), Ok(Value::Bool(true)));
    }

    /// Asserts that the stored state is unchanged and that the agent did not panic.
    pub(crate) fn assert_unaffected(&self) {
        self.assert_serves_other_clients();
        let after = dump_state(&self.agent);
        for (path, rows) in &self.baseline_state {
            assert_eq!(&after[path], rows, "{path} has changed");
        }
        assert_eq!(log::find_panic_line(&self.agent.process.log()), None);
    }

    /// Asserts that peak memory grew by at most `mebibytes`.
    pub(crate) fn assert_memory_bounded(&self, mebibytes: u64) {
        memory::assert_bounded(self.agent.process.id(), self.baseline_memory, mebibytes);
    }

    /// Kills the agent with SIGKILL and starts it again.
    pub(crate) fn kill_and_restart(self) -> Self {
        let Self { agent, scratch, baseline_state, .. } = self;
        let mut agent = agent.kill_and_relaunch().unwrap_or_else(|error| panic!("{error}"));
        agent.wait_for_leader().unwrap_or_else(|error| panic!("{error}"));
        wait_for_catalog_sync(&agent);
        let baseline_memory = memory::reset_peak(agent.process.id());
        Self { agent, scratch, baseline_state, baseline_memory }
    }
}

/// Returns `true` if `message` is a single line or a Consul-style multi-error list, is shorter than
/// 1000 bytes, and contains no terminal control characters.
pub(crate) fn is_concise_error(message: &str) -> bool {
    let mut lines = message.lines();
    let is_multi_error = lines.next().is_some_and(|first| first.ends_with("occurred:"));
    let well_formed =
        lines.all(|line| line.is_empty() || (is_multi_error && line.starts_with("\t* ")));
    let printable = message.chars().all(|c| !c.is_control() || matches!(c, '\n' | '\t'));
    well_formed && printable && !message.is_empty() && message.len() < 1_000
}

/// Captures the agent's state by reading every endpoint in `STATE_PATHS`.
pub(crate) fn dump_state(agent: &Agent) -> StateDump {
    let read = |path| match agent.request("GET", path, "") {
        Ok(response) if matches!(response.status, 200 | 404) => (path, response.json()),
        other => panic!("GET {path}: {other:?}"),
    };
    STATE_PATHS.into_iter().map(read).collect()
}

fn seed_data(agent: &Agent) {
    let put = |path: &str, body: Value| {
        agent
            .request_json("PUT", path, &body.to_string())
            .unwrap_or_else(|error| panic!("{error}"));
    };
    for number in 0..10 {
        put(&format!("/v1/kv/ours/{number}"), json!("ours"));
    }
    let check = json!({ "TTL": "60m", "Status": "passing" });
    put("/v1/agent/service/register", json!({ "Name": "web", "Port": 9001, "Check": check }));
    // Report the check as passing explicitly. A reported TTL status survives a restart, whereas an
    // initial `passing` status is saved with a delay.
    put("/v1/agent/check/pass/service:web", Value::Null);
    put(
        "/v1/catalog/register",
        json!({ "Node": "foreign", "Address": "192.0.2.1", "Service": { "Service": "db" } }),
    );
    put("/v1/config", json!({ "Kind": "service-defaults", "Name": "web", "Protocol": "http" }));
    let consumers = json!([{ "Peer": "friend" }]);
    let services = json!([{ "Name": "web", "Consumers": consumers }]);
    put(
        "/v1/config",
        json!({ "Kind": "exported-services", "Name": "default", "Services": services }),
    );
    put("/v1/partition", json!({ "Name": "team" }));
    put("/v1/namespace", json!({ "Name": "stage" }));
    wait_for_catalog_sync(agent);
    // Peering tokens require the CA, which is initialized shortly after the election, so retry.
    let token = || agent.request_json("POST", "/v1/peering/token", "{\"PeerName\": \"friend\"}");
    poll::until(WAIT_TIMEOUT, token).unwrap_or_else(|error| panic!("{error}"));
}

/// Waits until the seeded services and checks are in the catalog. After that, the agent's state no
/// longer changes.
fn wait_for_catalog_sync(agent: &Agent) {
    agent.wait_for("/v1/health/state/any", "all checks are in the catalog", |rows| {
        let names = rows.as_array().into_iter().flatten().map(|check| &check["CheckID"]);
        names.filter(|id| *id == "service:web" || *id == "serfHealth").count() == 2
    });
    agent.wait_for("/v1/catalog/services", "all services are in the catalog", |rows| {
        ["consul", "web", "db"].iter().all(|name| !rows[name].is_null())
    });
}

/// Checks that a read by another client succeeds.
pub(crate) fn probe_read(port: u16) -> Result<(), String> {
    let response = http::request(port, "GET", "/v1/kv/ours/1?raw", "")?;
    if response.status == 200 {
        Ok(())
    } else {
        Err(format!("{} {}", response.status, response.body))
    }
}
