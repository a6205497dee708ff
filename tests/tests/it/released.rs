//! Upgrade tests: the current build opens data written by earlier releases without loss, and the
//! peering resumes.

mod difference;
mod home;

use std::path::PathBuf;
use std::time::Duration;

use product_tests::agent::Agent;
use product_tests::scratch::Scratch;
use product_tests::{http, poll, project};
use serde_json::{Value, json};

use crate::consul;
use crate::peers::Cluster;
use difference::difference;
use home::{Home, Side};

const FORMAT_1: &str = "1-3a3cf76";
const FORMAT_2: &str = "2-c70ea10";

/// Maximum time for an agent to sync its services and fetch the configuration of its proxies.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn every_sample_has_a_test() {
    let entries = std::fs::read_dir(project::root().join("tests/data/released")).unwrap();
    let folders = entries.map(Result::unwrap).filter(|entry| entry.path().is_dir());
    let mut names: Vec<_> = folders.map(|entry| entry.file_name()).collect();
    names.sort();
    assert_eq!(names, [FORMAT_1, FORMAT_2]);
}

#[test]
fn opens_format_1_data_and_resumes_peering() {
    let (home, scratch) = (Home::take(), Scratch::new("released").unwrap());
    let sample = Sample::read(FORMAT_1);
    let [a, b] = [Side::A, Side::B].map(|side| {
        home.unpack(&scratch, &sample.folder, side);
        sample.start(&home, &scratch, side)
    });
    // Changed since that release: local proxies now merge `proxy-defaults` and `service-defaults`.
    let merged = "a /v1/agent/services.web-7-sidecar-proxy.Proxy.Config is new: {\"a\":[1,{\"b\":null}],\"protocol\":\"http\"}";
    sample.see_differences([&a, &b], &[merged], "after loading from disk");
    see_peering_resume([&a, &b]);
    // Changed since that release: a peer now also sends the sidecars of exported services.
    let sidecar = "b /v1/catalog/services?peer=cluster-01.web-sidecar-proxy is new: []";
    sample.see_differences([&a, &b], &[merged, sidecar], "after the peering resumed");
    see_changes_replicate([&a, &b], "web-7");
}

#[test]
fn opens_format_2_data_with_indexes_locks_and_logins() {
    let (home, scratch) = (Home::take(), Scratch::new("released").unwrap());
    let sample = Sample::read(FORMAT_2);
    let [a, b] = [Side::A, Side::B].map(|side| {
        home.unpack(&scratch, &sample.folder, side);
        sample.start(&home, &scratch, side)
    });
    sample.see_differences([&a, &b], &[], "after loading from disk");
    see_peering_resume([&a, &b]);
    sample.see_differences([&a, &b], &[], "after the peering resumed");
    sample.see_locks_and_logins(&a);
    see_changes_replicate([&a, &b], "web-1");
}

#[test]
fn restores_format_2_archive_with_locks_and_logins() {
    let (home, scratch) = (Home::take(), Scratch::new("released").unwrap());
    let mut sample = Sample::read(FORMAT_2);
    difference::remove_indexes(&mut sample.answers);
    home.unpack(&scratch, &sample.folder, Side::A);
    std::fs::remove_dir_all(scratch.path("a-node-data/raft")).unwrap();
    let mut a = sample.start(&home, &scratch, Side::A);

    let bootstrap = json!({"BootstrapSecret": a.agent.token}).to_string();
    let token = a.agent.token.take();
    a.ask("PUT", "/v1/acl/bootstrap", &bootstrap);
    a.agent.token = token;
    let archive = sample.folder.join("a.snap");
    let restored = a.agent.cli(&["snapshot", "restore", archive.to_str().unwrap()]).unwrap();
    assert!(restored.status.success(), "{restored:?}");

    home.unpack(&scratch, &sample.folder, Side::B);
    let b = sample.start(&home, &scratch, Side::B);
    see_peering_resume([&a, &b]);
    sample.see_differences([&a, &b], &[], "after the restore");
    sample.see_locks_and_logins(&a);
    see_changes_replicate([&a, &b], "web-1");
}

fn see_peering_resume(clusters: [&Cluster; 2]) {
    for cluster in clusters {
        cluster.see_state("ACTIVE");
        cluster.see_synced();
    }
}

fn see_changes_replicate([a, b]: [&Cluster; 2], instance_of_web: &str) {
    a.ask("PUT", &format!("/v1/agent/check/warn/service:{instance_of_web}"), "");
    b.see_imported("web", "warning");
    b.register("shop", 80);
    b.export(&["shop"]);
    a.see_imported("shop", "passing");
}

/// One directory of `tests/data/released`, whose README describes the files.
struct Sample {
    folder: PathBuf,
    /// Recorded responses, keyed by cluster and path, such as `a /v1/catalog/nodes`.
    answers: Value,
    /// `null` for format 1.
    setup: Value,
}

impl Sample {
    fn read(name: &str) -> Self {
        let folder = project::root().join("tests/data/released").join(name);
        let read = |name| {
            let bytes = std::fs::read(folder.join(name)).ok()?;
            Some(serde_json::from_slice::<Value>(&bytes).unwrap())
        };
        let (answers, setup) = (read("answers.json").unwrap(), read("setup.json"));
        Self { folder, answers, setup: setup.unwrap_or_default() }
    }

    fn start(&self, home: &Home, scratch: &Scratch, side: Side) -> Cluster {
        let mut plan = home.plan(&consul(), side);
        for (block, settings) in self.setup["config"][side.name()].as_object().into_iter().flatten()
        {
            let settings = settings.as_object().unwrap().iter();
            let settings: Vec<_> =
                settings.map(|(key, value)| format!("{key} = {value}")).collect();
            plan.more += &format!("\n{block} {{ {} }}", settings.join(" "));
        }
        let mut agent = Agent::start(scratch, plan).unwrap_or_else(|why| panic!("{why}"));
        agent.token = self.setup["token"][side.name()].as_str().map(str::to_owned);
        Cluster { agent, peer: side.peer() }
    }

    /// Polls until only the `expected` differences remain.
    fn see_differences(&self, clusters: [&Cluster; 2], expected: &[&str], when: &str) {
        let seen = poll::until(SETTLE_TIMEOUT, || match self.differences(clusters) {
            found if found == expected => Ok(()),
            found => Err(found),
        });
        assert_eq!(seen, Ok(()), "{when}");
    }

    fn differences(&self, [a, b]: [&Cluster; 2]) -> Vec<String> {
        let answers = self.answers.as_object().unwrap().iter();
        let differences = answers.filter_map(|(key, expected)| {
            let (side, path) = key.split_once(' ').unwrap();
            let agent = &if side == "a" { a } else { b }.agent;
            let token = agent.token.as_deref().filter(|_| !path.contains("token="));
            let response = http::request_as(token, agent.plan.http, "GET", path, "").unwrap();
            // Errors are recorded as their text.
            let actual =
                if response.status == 200 { response.json() } else { json!(response.body) };
            difference(expected, &actual).map(|difference| format!("{key}{difference}"))
        });
        differences.collect()
    }

    fn see_locks_and_logins(&self, a: &Cluster) {
        for (key, session) in self.setup["locks"].as_object().unwrap() {
            assert_eq!(a.ask("GET", &format!("/v1/kv/{key}"), "")[0]["Session"], *session);
            let release = format!("/v1/kv/{key}?release={}", session.as_str().unwrap());
            assert_eq!(a.ask("PUT", &release, ""), true, "{key}");
        }
        for method in ["ci-snap", "ci-tail"] {
            let login = json!({"AuthMethod": method, "BearerToken": self.setup["jwt"]}).to_string();
            let response =
                http::request(a.agent.plan.http, "POST", "/v1/acl/login", &login).unwrap();
            assert_eq!(response.json()["AuthMethod"], method, "{}", response.body);
        }
        let again = a.agent.request("PUT", "/v1/acl/bootstrap", "").unwrap();
        assert_eq!(again.status, 403);
        assert!(again.body.contains("ACL bootstrap no longer allowed"), "{}", again.body);
    }
}
