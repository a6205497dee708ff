//! Runs `consul peering doctor` against two real clusters through a series of faults.

use product_tests::agent::Agent;
use product_tests::peers::{Cluster, connect};
use product_tests::poll::{self, PATIENCE};
use product_tests::scratch::Scratch;

use crate::consul;

/// Waits until the log since the agent's last start contains the given text.
fn read_in_log(cluster: &Cluster, words: &str) {
    let seen = poll::until(PATIENCE, || {
        let log = cluster.agent.process.log();
        let (_, last_run) = log.rsplit_once("==> Starting Consul agent").unwrap_or(("", &log));
        if last_run.contains(words) { Ok(()) } else { Err(log) }
    });
    seen.unwrap_or_else(|log| panic!("{log}\nexpected {words}"));
}

/// Repeats `consul peering ARGS` until it exits with `code` and prints all expected strings.
/// Returns its stdout.
pub(crate) fn see(cluster: &Cluster, args: &[&str], code: i32, words: &[&str]) -> String {
    let seen = poll::until(PATIENCE, || {
        let output = cluster.agent.cli(&[&["peering"], args].concat())?;
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        let errors = String::from_utf8_lossy(&output.stderr).into_owned();
        let all = words.iter().all(|word| text.contains(word) || errors.contains(word));
        if output.status.code() == Some(code) && all {
            return Ok(text);
        }
        Err(format!("{args:?} exited with {:?}:\n{text}\n{errors}", output.status.code()))
    });
    seen.unwrap_or_else(|why| panic!("{why}\nexpected {code} and {words:?}"))
}

/// Asserts that the doctor suggests `command`, runs it and returns its stdout.
fn paste(cluster: &Cluster, command: &str) -> Vec<u8> {
    see(cluster, &["doctor"], 1, &[&format!("consul {command}")]);
    let output = cluster.agent.cli(&command.split(' ').collect::<Vec<_>>()).unwrap();
    assert!(output.status.success(), "{output:?}");
    output.stdout
}

fn restart(scratch: &Scratch, cluster: Cluster) -> Cluster {
    let Cluster { agent, peer } = cluster;
    let plan = agent.plan.clone();
    drop(agent);
    Cluster { agent: Agent::start(scratch, plan).unwrap(), peer }
}

#[test]
fn doctor_diagnoses_each_peering_fault() {
    let scratch = Scratch::new("doctor").unwrap();
    let mut alpha = Cluster::start(&scratch, &consul(), "alpha", "cluster-b");
    let mut beta = Cluster::start(&scratch, &consul(), "beta", "cluster-a");
    connect(&alpha, &beta);

    // An export that matches no service.
    alpha.register("web", 8080);
    alpha.export(&["weeb"]);
    let words = ["1 of 1 exports has no service", "Did you mean: web?"];
    see(&alpha, &["doctor"], 1, &words);
    // The suggested commands fix it.
    paste(&alpha, "services export -name web -consumer-peers cluster-b");
    assert!(!see(&alpha, &["doctor"], 1, &["weeb"]).contains("services export"));
    let entry = paste(&alpha, "config read -kind exported-services -name default");
    let mut entry: serde_json::Value = serde_json::from_slice(&entry).unwrap();
    entry["Services"].as_array_mut().unwrap().retain(|service| service["Name"] != "weeb");
    let file = scratch.path("exports.json");
    std::fs::write(&file, entry.to_string()).unwrap();
    alpha.agent.cli(&["config", "write", file.to_str().unwrap()]).unwrap();
    see(&alpha, &["doctor"], 0, &["cluster-b  OK"]);
    let well = ["cluster-a  OK  1 service, verified complete", "web.service.cluster-a.peer.consul"];
    see(&beta, &["doctor", "-name", "cluster-a"], 0, &well);
    let json = see(&beta, &["doctor", "-format=json"], 0, &["\"Verdict\":\"OK\""]);
    assert!(json.starts_with('['), "{json}");
    // A critical service. Only the exporter has the check output.
    alpha.ask("PUT", "/v1/agent/check/fail/service:web-1?note=disk+full", "");
    see(&alpha, &["doctor"], 1, &["1 of 1 exports has no healthy instance", "fails: disk full"]);
    see(&beta, &["doctor"], 1, &["1 of 1 services has no healthy instance", "(127.0.0.1:8080)"]);

    // The acceptor is killed. Imported data is still served.
    alpha.agent.process.kill().unwrap();
    let port = alpha.agent.plan.grpc_tls;
    let nobody = format!("BROKEN  nothing is listening at 127.0.0.1:{port} (connection refused)");
    see(&beta, &["doctor"], 1, &[&nobody, "1 service is served as it was", "consul members"]);
    see(&beta, &["retry", "-name", "cluster-a"], 1, &["nobody listens there"]);
    see(&beta, &["list"], 0, &["cluster-a is FAILING: no stream with"]);
    let known = ["\"Trouble\":\"no stream with", "\"Synced\":false", "\"Freshness\":{"];
    see(&beta, &["list", "-format=json"], 0, &known);
    see(&beta, &["read", "-name", "cluster-a", "-format=json"], 0, &known);
    // The failure state survives a restart.
    beta.agent.process.kill().unwrap();
    beta = restart(&scratch, beta);
    see(&beta, &["list"], 0, &["cluster-a  FAILING  1 "]);
    // Wait for a failed dial, or the acceptor could be back before the first attempt.
    read_in_log(&beta, "no stream with peer");
    // Once the acceptor is back, `retry` skips the backoff.
    alpha = restart(&scratch, alpha);
    see(&beta, &["retry", "-name", "cluster-a"], 0, &["cluster-a is connected"]);
    read_in_log(&beta, "peer cluster-a is back after ");
    // Graceful shutdown of the acceptor.
    alpha.agent.process.signal("TERM").unwrap();
    alpha.agent.process.wait(PATIENCE).unwrap();
    see(&beta, &["doctor"], 1, &[&nobody, "consul members"]);
    alpha = restart(&scratch, alpha);
    see(&beta, &["retry", "-name", "cluster-a"], 0, &["cluster-a is connected"]);

    // The peering is deleted while the dialer is down. It is gone by the time the request returns.
    beta.agent.process.kill().unwrap();
    see(&alpha, &["doctor"], 1, &["BROKEN  cluster-b is not connected", "On cluster-b:"]);
    alpha.ask("DELETE", "/v1/peering/cluster-b", "");
    assert_eq!(alpha.agent.request("GET", "/v1/peering/cluster-b", "").unwrap().status, 404);
    let left = ["cluster-b  MISSING  web is exported to it, but there is no such peering"];
    see(&alpha, &["doctor"], 1, &left);
    beta = restart(&scratch, beta);
    let ended = ["cluster-a  ENDED  cluster-a has deleted this peering", "To peer again:"];
    see(&beta, &["doctor"], 1, &ended);

    // An unknown peer name or an unreachable agent exits with code 2.
    see(&beta, &["doctor", "-name", "clustr-a"], 2, &["did you mean cluster-a?"]);
    beta.agent.process.kill().unwrap();
    see(&beta, &["doctor"], 2, &["connection refused"]);
}
