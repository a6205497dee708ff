//! `consul doctor` on a client agent, while the servers fail one after another.

use product_tests::cluster::Datacenter;
use product_tests::scratch::Scratch;
use serde_json::Value;

use crate::consul_binary;

/// Waits until the client agent reports exactly these codes and exits with `exit`.
fn wait_for_codes(dc: &Datacenter, exit: i32, expected: &[&str]) -> Value {
    dc.wait(&format!("the doctor reports {expected:?}"), || {
        let output = dc.agent("client").cli(&["doctor", "-format=json"])?;
        let report: Value =
            serde_json::from_slice(&output.stdout).map_err(|_| format!("{output:?}"))?;
        let findings = report["Findings"].as_array().into_iter().flatten();
        let codes: Vec<&str> = findings.filter_map(|finding| finding["Code"].as_str()).collect();
        match codes == expected && output.status.code() == Some(exit) {
            true => Ok(report.clone()),
            false => Err(report.to_string()),
        }
    })
}

#[test]
fn client_agent_diagnoses_the_cluster_with_and_without_a_leader() {
    const DOWN: &str = "server.unreachable";
    let scratch = Scratch::new("cluster-diagnosis").unwrap();
    let mut dc = Datacenter::start(&scratch, &consul_binary(), "dc1", 3, "");
    dc.add_client("client", "");
    assert_eq!(wait_for_codes(&dc, 0, &[])["FailureTolerance"], 1);

    dc.kill_leader();
    assert_eq!(wait_for_codes(&dc, 1, &[DOWN, "quorum.no-tolerance"])["FailureTolerance"], 0);
    dc.kill_leader();
    assert_eq!(wait_for_codes(&dc, 1, &["quorum.no-leader", DOWN, DOWN])["Leader"], Value::Null);

    dc.launch_all();
    wait_for_codes(&dc, 0, &[]);
}
