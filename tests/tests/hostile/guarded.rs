//! Fixture for hostile-peer tests: a cluster with local data and a well-behaved peer. A hostile
//! peer must not affect either.

use std::collections::{BTreeMap, BTreeSet};

use model::PeeringToken;
use product_tests::log;
use product_tests::peers::{Cluster, connect, exported_services_entry};
use product_tests::poll::{self, WAIT_TIMEOUT};
use product_tests::scratch::Scratch;
use serde_json::{Value, json};

use crate::canary::{self, Canary};
use crate::fake_acceptor::MockAcceptor;
use crate::fake_dialer::dial;
use crate::session::PeerStreamSession;
use crate::{consul_binary, memory};

/// Endpoints whose responses must not change during a test. They cover the local catalog, KV
/// entries and the services imported from `beta`, but not the data that the canary modifies.
const GUARDED_PATHS: [&str; 11] = [
    "/v1/kv/guarded?recurse",
    "/v1/catalog/nodes",
    "/v1/catalog/services",
    "/v1/catalog/node-services/alpha",
    "/v1/health/service/web",
    "/v1/health/service/consul",
    "/v1/agent/services",
    "/v1/agent/checks",
    "/v1/health/service/web?peer=beta",
    "/v1/catalog/nodes?peer=beta",
    "/v1/catalog/services?peer=beta",
];

/// The server under test, `alpha`, and its well-behaved peer, `beta`.
#[derive(Debug)]
pub(crate) struct GuardedCluster {
    pub(crate) alpha: Cluster,
    pub(crate) beta: Cluster,
    pub(crate) scratch: Scratch,
    baseline_responses: BTreeMap<&'static str, Value>,
    canary: Canary,
    baseline_memory: u64,
}

impl GuardedCluster {
    pub(crate) fn start(purpose: &str) -> Self {
        Self::start_with(purpose, |_| {})
    }

    /// Starts and peers both servers. `prepare` writes initial data before the baseline is
    /// recorded.
    pub(crate) fn start_with(purpose: &str, prepare: impl FnOnce(&Cluster)) -> Self {
        let scratch = Scratch::new(&format!("hostile-{purpose}")).unwrap();
        let alpha = Cluster::start(&scratch, &consul_binary(), "alpha", "beta");
        let beta = Cluster::start(&scratch, &consul_binary(), "beta", "alpha");
        connect(&alpha, &beta);
        // This service has no TTL check, because a restart would change the check's status.
        alpha.request_json("PUT", "/v1/agent/service/register", r#"{"Name": "web", "Port": 9001}"#);
        for number in 0..10 {
            alpha.request_json("PUT", &format!("/v1/kv/guarded/{number}"), "ours");
        }
        beta.register("web", 9_101);
        beta.register(canary::CANARY_SERVICE, 9_102);
        beta.export(&["web", canary::CANARY_SERVICE]);
        alpha.wait_for_imported("web", "passing");
        alpha.wait_for_imported(canary::CANARY_SERVICE, "passing");
        alpha.wait_for("/v1/health/service/web", "the local web service is registered", |rows| {
            rows[0]["Checks"][0]["CheckID"] == "serfHealth"
        });
        prepare(&alpha);
        let baseline_responses = read_guarded_paths(&alpha);
        let canary = Canary::start(&beta, &alpha, Vec::new());
        let baseline_memory = memory::reset_peak(alpha.agent.process.id());
        Self { alpha, beta, scratch, baseline_responses, canary, baseline_memory }
    }

    /// Generates a token for the peering `name`, creating it if necessary.
    pub(crate) fn generate_token(&self, name: &str) -> PeeringToken {
        let body = json!({ "PeerName": name }).to_string();
        let response = self.alpha.request_json("POST", "/v1/peering/token", &body);
        PeeringToken::decode(response["PeeringToken"].as_str().unwrap()).unwrap()
    }

    /// Dials `alpha` as the peer named "mallory" and returns the open stream.
    pub(crate) async fn dial_as_mallory(&self) -> PeerStreamSession {
        dial(&self.generate_token("mallory")).await
    }

    /// Starts a plaintext mock acceptor and makes `alpha` dial it as the peer named "gamma".
    pub(crate) async fn start_gamma_acceptor(&self) -> MockAcceptor {
        let acceptor = MockAcceptor::start(None).await;
        self.establish("gamma", &acceptor.token(Vec::new(), "")).unwrap();
        acceptor
    }

    /// Establishes a peering on `alpha`. The error is the response body.
    pub(crate) fn establish(&self, name: &str, token: &str) -> Result<(), String> {
        establish(&self.alpha, name, token)
    }

    /// Replaces `alpha`'s exports so that each of `services` is exported to each of `peers`.
    pub(crate) fn export(&self, peers: &[impl AsRef<str>], services: &[impl AsRef<str>]) {
        self.alpha.request_json("PUT", "/v1/config", &exported_services_entry(services, peers));
    }

    /// Deletes a peering and waits until it has been removed.
    pub(crate) fn delete_peering(&self, name: &str) {
        self.alpha.request_json("DELETE", &format!("/v1/peering/{name}"), "");
        let check_deleted =
            || match self.alpha.agent.request("GET", &format!("/v1/peering/{name}"), "")? {
                response if response.status == 404 => Ok(()),
                response => Err(format!("{} {}", response.status, response.body)),
            };
        poll::until(WAIT_TIMEOUT, check_deleted)
            .unwrap_or_else(|error| panic!("peering {name} was not removed: {error}"));
    }

    /// Returns the names of `alpha`'s peerings.
    pub(crate) fn peering_names(&self) -> Vec<String> {
        let rows = self.alpha.request_json("GET", "/v1/peerings", "");
        let names = rows.as_array().into_iter().flatten().map(|row| row["Name"].as_str());
        names.map(|name| name.unwrap_or_default().to_owned()).collect()
    }

    /// Waits until `consul peering read` reports `state` and a last error (the `Trouble` field)
    /// that contains `expected`.
    pub(crate) fn wait_for_peering_error(&self, name: &str, state: &str, expected: &str) {
        let read = || {
            let output = self.alpha.agent.cli(&["peering", "read", "-name", name])?;
            let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
            let field = |label: &str| {
                let line = stdout.lines().find_map(|line| line.strip_prefix(label));
                line.unwrap_or_default().trim().to_owned()
            };
            let trouble = field("Trouble:");
            let matches = field("State:") == state && trouble.contains(expected);
            // If `expected` is empty, the peering must report no error in its `Trouble` field.
            if matches && (trouble.is_empty() == expected.is_empty()) {
                Ok(())
            } else {
                Err(stdout)
            }
        };
        poll::until(WAIT_TIMEOUT, read)
            .unwrap_or_else(|stdout| panic!("{name} is not {state} with {expected:?}:\n{stdout}"));
    }

    /// Waits until `alpha`'s peering `name` is in `state`.
    pub(crate) fn wait_for_state(&self, name: &str, state: &str) {
        let path = format!("/v1/peering/{name}");
        self.alpha.agent.wait_for(&path, state, |row| row["State"] == state);
    }

    /// Returns the node, address and ID of each imported instance of a service.
    pub(crate) fn imported_instances(&self, peer: &str, service: &str) -> Vec<String> {
        let rows = self.alpha.request_json(
            "GET",
            &format!("/v1/health/service/{service}?peer={peer}"),
            "",
        );
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let line = |row: &Value| {
            let Value::Object(row) = row else { panic!("not an object: {row}") };
            let (node, instance) = (&row["Node"], &row["Service"]);
            [&node["Node"], &node["Address"], &instance["ID"]].map(text).join(" ")
        };
        rows.as_array().into_iter().flatten().map(line).collect()
    }

    /// Counts the services imported from `peer`.
    pub(crate) fn imported_service_count(&self, peer: &str) -> usize {
        let services =
            self.alpha.request_json("GET", &format!("/v1/catalog/services?peer={peer}"), "");
        services.as_object().map_or(0, serde_json::Map::len)
    }

    /// Kills `alpha` with SIGKILL during background writes, restarts it and resets the memory
    /// baseline.
    pub(crate) fn kill_and_restart(self) -> Self {
        let Self { alpha, beta, scratch, baseline_responses, canary, .. } = self;
        let Cluster { agent, peer } = alpha;
        let mut agent = agent.kill_and_relaunch().unwrap_or_else(|error| panic!("{error}"));
        let keys = canary.abort();
        agent.wait_for_leader().unwrap_or_else(|error| panic!("{error}"));
        let alpha = Cluster { agent, peer };
        let canary = Canary::start(&beta, &alpha, keys);
        let baseline_memory = memory::reset_peak(alpha.agent.process.id());
        Self { alpha, beta, scratch, baseline_responses, canary, baseline_memory }
    }

    /// Returns the growth of `alpha`'s peak memory usage since the baseline was recorded, in MiB.
    pub(crate) fn memory_growth(&self) -> u64 {
        memory::peak_growth(self.alpha.agent.process.id(), self.baseline_memory)
    }

    /// Asserts that local data and the peering with `beta` are intact, no acknowledged write was
    /// lost, peak memory grew by at most `mebibytes`, and the server shuts down cleanly.
    pub(crate) fn assert_unaffected(self, mebibytes: u64) {
        let Self { mut alpha, beta, canary, baseline_responses, baseline_memory, .. } = self;
        let keys = canary.finish();
        let after = read_guarded_paths(&alpha);
        for (path, rows) in &baseline_responses {
            assert_eq!(&after[path], rows, "{path} has changed");
        }
        let stored = alpha.request_json("GET", "/v1/kv/pulse?keys", "");
        let stored: BTreeSet<&str> =
            stored.as_array().into_iter().flatten().filter_map(Value::as_str).collect();
        let lost = keys.iter().find(|key| !stored.contains(key.as_str()));
        assert_eq!(lost, None, "an acknowledged key was lost");
        alpha.wait_for_state("ACTIVE");
        beta.wait_for_state("ACTIVE");
        memory::assert_bounded(alpha.agent.process.id(), baseline_memory, mebibytes);
        alpha.agent.process.send_signal("INT").unwrap();
        alpha.agent.process.wait(WAIT_TIMEOUT).unwrap();
        for cluster in [&alpha, &beta] {
            assert_eq!(log::find_panic_line(&cluster.agent.process.log()), None);
        }
    }
}

/// Establishes a peering on `cluster`. The error is the response body.
pub(crate) fn establish(cluster: &Cluster, name: &str, token: &str) -> Result<(), String> {
    let body = json!({ "PeerName": name, "PeeringToken": token }).to_string();
    let response = cluster.agent.request("POST", "/v1/peering/establish", &body).unwrap();
    if response.status == 200 { Ok(()) } else { Err(response.body) }
}

fn read_guarded_paths(alpha: &Cluster) -> BTreeMap<&'static str, Value> {
    GUARDED_PATHS.into_iter().map(|path| (path, alpha.request_json("GET", path, ""))).collect()
}
