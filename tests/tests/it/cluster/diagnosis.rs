//! `consul doctor` on a client agent, while the servers start and fail.

use product_tests::cluster::Datacenter;
use product_tests::diagnosis::assert_exit_code_matches;
use product_tests::scratch::Scratch;
use serde_json::Value;

use crate::consul_binary;

/// Runs the doctor on the client agent. Returns its exit code and its report.
fn diagnose(dc: &Datacenter) -> Result<(Option<i32>, Value), String> {
    let output = dc.agent("client").cli(&["doctor", "-format=json"])?;
    let report = serde_json::from_slice(&output.stdout).map_err(|_| format!("{output:?}"))?;
    Ok((output.status.code(), report))
}

/// Returns the codes of the findings, except the one about the disk of this machine.
fn codes(report: &Value) -> Vec<&str> {
    let findings = report["Findings"].as_array().into_iter().flatten();
    let codes = findings.filter_map(|finding| finding["Code"].as_str());
    codes.filter(|code| *code != "disk.low").collect()
}

/// Waits until the client agent reports exactly these codes and exits with `exit`.
fn wait_for_codes(dc: &Datacenter, exit: i32, expected: &[&str]) -> Value {
    dc.wait(&format!("the doctor reports {expected:?}"), || {
        let (code, report) = diagnose(dc)?;
        if codes(&report) == expected && code == Some(exit) {
            Ok(report)
        } else {
            Err(report.to_string())
        }
    })
}

#[test]
fn client_agent_diagnoses_the_cluster_with_and_without_a_leader() {
    const DOWN: &str = "server.unreachable";
    let scratch = Scratch::new("cluster-diagnosis").unwrap();
    let hcl = "performance { rpc_hold_timeout = \"30s\" }\n";
    let mut dc = Datacenter::start(&scratch, &consul_binary(), "dc1", 3, hcl);
    dc.add_client("client", "");
    assert_eq!(wait_for_codes(&dc, 0, &[])["FailureTolerance"], 1);

    let old_leader = dc.kill_leader();
    let (exit, report) = diagnose(&dc).unwrap();
    assert_exit_code_matches(exit, &report);
    let has_new_leader = report["Leader"].as_str().is_some_and(|leader| leader != old_leader);
    assert!(has_new_leader, "the doctor did not wait for the election: {report}");
    assert_eq!(wait_for_codes(&dc, 0, &[DOWN, "quorum.no-tolerance"])["FailureTolerance"], 0);
    dc.kill_leader();
    assert_eq!(wait_for_codes(&dc, 1, &["quorum.no-leader", DOWN, DOWN])["Leader"], Value::Null);

    dc.launch_all();
    wait_for_codes(&dc, 0, &[]);
}

#[test]
fn cluster_that_never_formed_is_diagnosed_although_it_knows_no_token() {
    const TOKEN: &str = "7e57f00d-0000-4000-8000-0000000000d0";
    let scratch = Scratch::new("cluster-unformed").unwrap();
    let hcl = format!(
        "acl {{ enabled = true  default_policy = \"deny\"  \
         tokens {{ initial_management = \"{TOKEN}\" }} }}"
    );
    let mut dc = Datacenter::new(&scratch, &consul_binary(), "dc1", 3, &hcl);
    dc.set_token(TOKEN);
    dc.launch("dc1-s1");
    dc.wait("the doctor names the cause", || {
        let output = dc.agent("dc1-s1").cli(&["doctor"])?;
        let is_named = String::from_utf8_lossy(&output.stdout).contains("bootstrap_expect");
        (is_named && output.status.code() == Some(1))
            .then_some(())
            .ok_or_else(|| format!("{output:?}"))
    });
}
