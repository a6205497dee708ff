//! Runs `consul peering doctor` against two real clusters through a series of faults.

use product_tests::agent::Agent;
use product_tests::peers::{Cluster, connect};
use product_tests::poll::{self, WAIT_TIMEOUT};
use product_tests::scratch::Scratch;

use crate::consul_binary;

/// Waits until the log since the agent's last start contains the given text.
fn wait_for_log(cluster: &Cluster, expected: &str) {
    let result = poll::until(WAIT_TIMEOUT, || {
        let log = cluster.agent.process.log();
        let (_, last_run) = log.rsplit_once("==> Starting Consul agent").unwrap_or(("", &log));
        if last_run.contains(expected) { Ok(()) } else { Err(log) }
    });
    result.unwrap_or_else(|log| panic!("{log}\nexpected {expected}"));
}

/// Repeats `consul peering ARGS` until it exits with `code` and prints all expected strings.
/// Returns its stdout.
pub(crate) fn wait_for_output(
    cluster: &Cluster,
    args: &[&str],
    code: i32,
    expected: &[&str],
) -> String {
    let result = poll::until(WAIT_TIMEOUT, || {
        let output = cluster.agent.cli(&[&["peering"], args].concat())?;
        let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        let has_all = expected.iter().all(|text| stdout.contains(text) || stderr.contains(text));
        if output.status.code() == Some(code) && has_all {
            return Ok(stdout);
        }
        Err(format!("{args:?} exited with {:?}:\n{stdout}\n{stderr}", output.status.code()))
    });
    result.unwrap_or_else(|error| panic!("{error}\nexpected {code} and {expected:?}"))
}

/// Asserts that the doctor suggests `command`, runs it and returns its stdout.
fn run_suggestion(cluster: &Cluster, command: &str) -> Vec<u8> {
    wait_for_output(cluster, &["doctor"], 1, &[&format!("consul {command}")]);
    let output = cluster.agent.cli(&command.split(' ').collect::<Vec<_>>()).unwrap();
    assert!(output.status.success(), "{output:?}");
    output.stdout
}

fn restart_cluster(scratch: &Scratch, cluster: Cluster) -> Cluster {
    let Cluster { agent, peer } = cluster;
    let spec = agent.spec.clone();
    drop(agent);
    Cluster { agent: Agent::start(scratch, spec).unwrap(), peer }
}

#[test]
fn doctor_diagnoses_each_peering_fault() {
    let scratch = Scratch::new("doctor").unwrap();
    let mut alpha = Cluster::start(&scratch, &consul_binary(), "alpha", "cluster-b");
    let mut beta = Cluster::start(&scratch, &consul_binary(), "beta", "cluster-a");
    connect(&alpha, &beta);

    // Export a service name that does not exist.
    alpha.register("web", 8080);
    alpha.export(&["weeb"]);
    let expected = ["1 of 1 exports has no service", "Did you mean: web?"];
    wait_for_output(&alpha, &["doctor"], 1, &expected);
    // Running the suggested commands fixes the export.
    run_suggestion(&alpha, "services export -name web -consumer-peers cluster-b");
    assert!(!wait_for_output(&alpha, &["doctor"], 1, &["weeb"]).contains("services export"));
    let entry = run_suggestion(&alpha, "config read -kind exported-services -name default");
    let mut entry: serde_json::Value = serde_json::from_slice(&entry).unwrap();
    entry["Services"].as_array_mut().unwrap().retain(|service| service["Name"] != "weeb");
    let file = scratch.path("exports.json");
    std::fs::write(&file, entry.to_string()).unwrap();
    alpha.agent.cli(&["config", "write", file.to_str().unwrap()]).unwrap();
    wait_for_output(&alpha, &["doctor"], 0, &["cluster-b  OK"]);
    let healthy =
        ["cluster-a  OK  1 service, verified complete", "web.service.cluster-a.peer.consul"];
    wait_for_output(&beta, &["doctor", "-name", "cluster-a"], 0, &healthy);
    let json = wait_for_output(&beta, &["doctor", "-format=json"], 0, &["\"Verdict\":\"OK\""]);
    assert!(json.starts_with('['), "{json}");
    // The exported service becomes critical. Only the exporter's report includes the check output.
    alpha.request_json("PUT", "/v1/agent/check/fail/service:web-1?note=disk+full", "");
    wait_for_output(
        &alpha,
        &["doctor"],
        1,
        &["1 of 1 exports has no healthy instance", "fails: disk full"],
    );
    wait_for_output(
        &beta,
        &["doctor"],
        1,
        &["1 of 1 services has no healthy instance", "(127.0.0.1:8080)"],
    );

    // Kill the acceptor. The dialer still serves its imported data.
    alpha.agent.process.kill().unwrap();
    let port = alpha.agent.spec.grpc_tls_port;
    let connection_refused =
        format!("BROKEN  nothing is listening at 127.0.0.1:{port} (connection refused)");
    wait_for_output(
        &beta,
        &["doctor"],
        1,
        &[&connection_refused, "1 service is served as it was", "consul members"],
    );
    wait_for_output(&beta, &["retry", "-name", "cluster-a"], 1, &["no server is listening"]);
    wait_for_output(&beta, &["list"], 0, &["cluster-a is FAILING: failed to connect to"]);
    let json_fields = ["\"Trouble\":\"failed to connect to", "\"Synced\":false", "\"Freshness\":{"];
    wait_for_output(&beta, &["list", "-format=json"], 0, &json_fields);
    wait_for_output(&beta, &["read", "-name", "cluster-a", "-format=json"], 0, &json_fields);
    // The peering is still reported as failing after the dialer restarts.
    beta.agent.process.kill().unwrap();
    beta = restart_cluster(&scratch, beta);
    wait_for_output(&beta, &["list"], 0, &["cluster-a  FAILING  1 "]);
    // Wait for a failed dial. Otherwise, the acceptor could be running again before the dialer's
    // first attempt.
    wait_for_log(&beta, "failed to connect to peer");
    // After the acceptor restarts, `retry` redials without waiting for the backoff.
    alpha = restart_cluster(&scratch, alpha);
    wait_for_output(&beta, &["retry", "-name", "cluster-a"], 0, &["cluster-a is connected"]);
    wait_for_log(&beta, "peer cluster-a reconnected after ");
    // The acceptor shuts down gracefully.
    alpha.agent.process.send_signal("TERM").unwrap();
    alpha.agent.process.wait(WAIT_TIMEOUT).unwrap();
    wait_for_output(&beta, &["doctor"], 1, &[&connection_refused, "consul members"]);
    alpha = restart_cluster(&scratch, alpha);
    wait_for_output(&beta, &["retry", "-name", "cluster-a"], 0, &["cluster-a is connected"]);

    // Delete the peering while the dialer is down. The acceptor removes the peering before the
    // request returns.
    beta.agent.process.kill().unwrap();
    wait_for_output(
        &alpha,
        &["doctor"],
        1,
        &["BROKEN  cluster-b is not connected", "On cluster-b:"],
    );
    alpha.request_json("DELETE", "/v1/peering/cluster-b", "");
    assert_eq!(alpha.agent.request("GET", "/v1/peering/cluster-b", "").unwrap().status, 404);
    let missing = ["cluster-b  MISSING  web is exported to it, but there is no such peering"];
    wait_for_output(&alpha, &["doctor"], 1, &missing);
    beta = restart_cluster(&scratch, beta);
    let ended = ["cluster-a  ENDED  cluster-a has deleted this peering", "To peer again:"];
    wait_for_output(&beta, &["doctor"], 1, &ended);

    // The doctor exits with code 2 for an unknown peer name or an unreachable agent.
    wait_for_output(&beta, &["doctor", "-name", "clustr-a"], 2, &["did you mean cluster-a?"]);
    beta.agent.process.kill().unwrap();
    wait_for_output(&beta, &["doctor"], 2, &["connection refused"]);
}
