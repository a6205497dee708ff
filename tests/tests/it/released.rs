//! Upgrade tests: the current build opens data written by earlier releases without loss, and the
//! peering resumes.

mod cluster;
mod difference;
mod fixed_ports;
mod growth;
mod other_peers;

use std::path::PathBuf;
use std::time::Duration;

use product_tests::agent::Agent;
use product_tests::scratch::Scratch;
use product_tests::{http, poll, project};
use serde_json::{Value, json};

use crate::consul_binary;
use crate::peers::Cluster;
use difference::first_difference;
use fixed_ports::{PortLock, Side};

const FORMAT_1: &str = "1-3a3cf76";
const FORMAT_2: &str = "2-c70ea10";
const FORMAT_3: &str = "3-31a8f01";
const FORMAT_4: &str = "4-beb8d39f";
const FORMAT_5: &str = "5-bf8ff7c7";
const FORMAT_6: &str = "6-501a3f08";

/// Maximum time for an agent to sync its services and fetch its proxy configurations.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn every_sample_has_a_test() {
    let entries = std::fs::read_dir(project::path("tests/data/released")).unwrap();
    let dirs = entries.map(Result::unwrap).filter(|entry| entry.path().is_dir());
    let mut names: Vec<_> = dirs.map(|entry| entry.file_name()).collect();
    names.sort();
    assert_eq!(names, [FORMAT_1, FORMAT_2, FORMAT_3, FORMAT_4, FORMAT_5, FORMAT_6]);
}

#[test]
fn opens_format_1_data_and_resumes_peering() {
    let (port_lock, scratch) = (PortLock::acquire(), Scratch::new("released").unwrap());
    let sample = ReleaseSample::read(FORMAT_1);
    let [a, b] = [Side::A, Side::B].map(|side| {
        port_lock.unpack(&scratch, &sample.dir, side);
        sample.start_cluster(&port_lock, &scratch, side)
    });
    // Expected difference from the recorded release: local proxies now merge `proxy-defaults` and
    // `service-defaults`.
    let merged = "a /v1/agent/services.web-7-sidecar-proxy.Proxy.Config is new: {\"a\":[1,{\"b\":null}],\"protocol\":\"http\"}";
    // Expected difference from the recorded release: a peer now also sends the sidecars of exported
    // services.
    let sidecar = "b /v1/catalog/services?peer=cluster-01.web-sidecar-proxy is new: []";
    // The peering may resume before the first comparison.
    let loaded = poll::until(SETTLE_TIMEOUT, || match sample.find_differences([&a, &b]) {
        found if found == [merged] || found == [merged, sidecar] => Ok(()),
        found => Err(found),
    });
    assert_eq!(loaded, Ok(()), "after loading from disk");
    wait_for_peering([&a, &b]);
    sample.wait_for_differences([&a, &b], &[merged, sidecar], "after the peering resumed");
    assert_changes_replicate([&a, &b], "web-7");
}

#[test]
fn opens_format_2_data_with_indexes_locks_and_logins() {
    let (port_lock, scratch) = (PortLock::acquire(), Scratch::new("released").unwrap());
    let sample = ReleaseSample::read(FORMAT_2);
    let [a, b] = [Side::A, Side::B].map(|side| {
        port_lock.unpack(&scratch, &sample.dir, side);
        sample.start_cluster(&port_lock, &scratch, side)
    });
    sample.wait_for_differences([&a, &b], &[], "after loading from disk");
    wait_for_peering([&a, &b]);
    sample.wait_for_differences([&a, &b], &[], "after the peering resumed");
    sample.assert_locks_and_logins(&a);
    assert_changes_replicate([&a, &b], "web-1");
}

#[test]
fn restores_format_2_archive_with_locks_and_logins() {
    let (port_lock, scratch) = (PortLock::acquire(), Scratch::new("released").unwrap());
    let mut sample = ReleaseSample::read(FORMAT_2);
    difference::remove_indexes(&mut sample.responses);
    port_lock.unpack(&scratch, &sample.dir, Side::A);
    std::fs::remove_dir_all(scratch.path("a-node-data/raft")).unwrap();
    let a = sample.start_cluster(&port_lock, &scratch, Side::A);

    sample.restore(&a.agent);

    port_lock.unpack(&scratch, &sample.dir, Side::B);
    let b = sample.start_cluster(&port_lock, &scratch, Side::B);
    wait_for_peering([&a, &b]);
    sample.wait_for_differences([&a, &b], &[], "after the restore");
    sample.assert_locks_and_logins(&a);
    assert_changes_replicate([&a, &b], "web-1");
}

fn wait_for_peering(clusters: [&Cluster; 2]) {
    for cluster in clusters {
        cluster.wait_for_state("ACTIVE");
        cluster.assert_synced();
    }
}

fn assert_changes_replicate([a, b]: [&Cluster; 2], web_instance: &str) {
    a.request_json("PUT", &format!("/v1/agent/check/warn/service:{web_instance}"), "");
    b.wait_for_imported("web", "warning");
    b.register("shop", 80);
    b.export(&["shop"]);
    a.wait_for_imported("shop", "passing");
}

fn to_hcl(settings: &Value) -> String {
    let line = |(key, value): (&String, &Value)| match value {
        Value::Object(_) => format!("\n{key} {{{}\n}}", to_hcl(value)),
        _ => format!("\n{key} = {value}"),
    };
    settings.as_object().into_iter().flatten().map(line).collect()
}

/// The sample data of one earlier release, read from a subdirectory of `tests/data/released`. The
/// README in `tests/data/released` describes the files.
struct ReleaseSample {
    dir: PathBuf,
    /// Recorded responses, keyed by cluster and path, such as `a /v1/catalog/nodes`.
    responses: Value,
    /// Contents of `setup.json`: agent settings, tokens, held locks and a login JWT. This is `Null`
    /// for the format 1 sample, which has no such file.
    setup: Value,
}

impl ReleaseSample {
    fn read(name: &str) -> Self {
        let dir = project::path("tests/data/released").join(name);
        let read = |name| {
            let bytes = std::fs::read(dir.join(name)).ok()?;
            Some(serde_json::from_slice::<Value>(&bytes).unwrap())
        };
        let (responses, setup) = (read("answers.json").unwrap(), read("setup.json"));
        Self { dir, responses, setup: setup.unwrap_or_default() }
    }

    /// Returns the settings with which the sample was recorded, as HCL.
    fn settings(&self, side: Side) -> String {
        to_hcl(&self.setup["config"][side.name()])
    }

    fn start_cluster(&self, port_lock: &PortLock, scratch: &Scratch, side: Side) -> Cluster {
        let mut spec = port_lock.agent_spec(&consul_binary(), side);
        spec.extra_hcl += &self.settings(side);
        let mut agent = Agent::start(scratch, spec).unwrap_or_else(|error| panic!("{error}"));
        agent.token = self.setup["token"][side.name()].as_str().map(str::to_owned);
        Cluster { agent, peer: side.peer_name() }
    }

    /// Restores the sample's archive into an empty cluster.
    fn restore(&self, agent: &Agent) {
        let secret = json!({"BootstrapSecret": agent.token}).to_string();
        let reply = http::request(agent.spec.http_port, "PUT", "/v1/acl/bootstrap", &secret);
        assert!(reply.as_ref().is_ok_and(|reply| reply.status == 200), "{reply:?}");
        let archive = self.dir.join("a.snap");
        let restored = agent.cli(&["snapshot", "restore", archive.to_str().unwrap()]).unwrap();
        assert!(restored.status.success(), "{restored:?}");
    }

    /// Polls both clusters until the differences from the recorded responses equal `expected`.
    fn wait_for_differences(&self, clusters: [&Cluster; 2], expected: &[&str], context: &str) {
        let result = poll::until(SETTLE_TIMEOUT, || match self.find_differences(clusters) {
            found if found == expected => Ok(()),
            found => Err(found),
        });
        assert_eq!(result, Ok(()), "{context}");
    }

    fn find_differences(&self, [a, b]: [&Cluster; 2]) -> Vec<String> {
        self.compare(|name| if name == "a" { &a.agent } else { &b.agent })
    }

    /// Repeats each recorded request at the agent that `find_agent` returns for its recorded name.
    fn compare<'a>(&self, find_agent: impl Fn(&str) -> &'a Agent) -> Vec<String> {
        let responses = self.responses.as_object().unwrap().iter();
        let differences = responses.filter_map(|(key, expected)| {
            let (name, path) = key.split_once(' ').unwrap();
            let agent = find_agent(name);
            let token = agent.token.as_deref().filter(|_| !path.contains("token="));
            let response =
                http::request_with_token(token, agent.spec.http_port, "GET", path, "").unwrap();
            // The recording stores an error response as its body text.
            let mut actual =
                if response.status == 200 { response.json() } else { json!(response.body) };
            difference::normalize_servers(&mut actual);
            first_difference(expected, &actual).map(|difference| format!("{key}{difference}"))
        });
        differences.collect()
    }

    fn assert_locks_and_logins(&self, a: &Cluster) {
        for (key, session) in self.setup["locks"].as_object().unwrap() {
            assert_eq!(a.request_json("GET", &format!("/v1/kv/{key}"), "")[0]["Session"], *session);
            let release = format!("/v1/kv/{key}?release={}", session.as_str().unwrap());
            assert_eq!(a.request_json("PUT", &release, ""), true, "{key}");
        }
        for method in ["ci-snap", "ci-tail"] {
            let login = json!({"AuthMethod": method, "BearerToken": self.setup["jwt"]}).to_string();
            let response =
                http::request(a.agent.spec.http_port, "POST", "/v1/acl/login", &login).unwrap();
            assert_eq!(response.json()["AuthMethod"], method, "{}", response.body);
        }
        let rebootstrap = a.agent.request("PUT", "/v1/acl/bootstrap", "").unwrap();
        assert_eq!(rebootstrap.status, 403);
        assert!(
            rebootstrap.body.contains("ACL bootstrap no longer allowed"),
            "{}",
            rebootstrap.body
        );
    }
}
