//! Runs short crash-recovery tests, and checks that they detect lost writes and missing imports.

use product_tests::agent::{Agent, AgentSpec};
use product_tests::scratch::Scratch;
use product_tests::storm::{
    self, Content, CrashTest, Ledger, PeeredCrashTest, Settings, Table, collect_first_responses,
    find_losses,
};

use crate::consul_binary;

fn settings(rounds: u32) -> Settings {
    Settings { binary: consul_binary(), rounds, seed: 7 }
}

#[test]
fn acknowledged_writes_survive_sigkill() {
    let mut output = Vec::new();
    let report = storm::run(&settings(6), &mut output).unwrap();
    let output = String::from_utf8_lossy(&output);
    assert_eq!(report.verdict(), Ok(()), "{output}\n{report}");
    assert_eq!(
        (report.rounds, report.lost, report.restarts_with_losses, report.rejected),
        (6, 0, 0, 0),
        "{report}"
    );
    assert!(report.acknowledged() >= 6, "{report}");
    assert!(report.disk_bytes > 0);
}

#[test]
#[ignore = "release: harness"]
fn checker_reports_missing_acknowledged_write() {
    let scratch = Scratch::new("storm-checker").unwrap();
    let mut agent =
        Agent::start(&scratch, AgentSpec::new(&consul_binary(), "checker", "dc1")).unwrap();
    agent.request_json("PUT", "/v1/kv/strange", "not ours").unwrap();
    let mut ledger = Ledger::default();
    for (table, name) in [
        (Table::Keys, "key"),
        (Table::Services, "service"),
        (Table::Nodes, "node"),
        (Table::ExportedInstances, "instance"),
    ] {
        ledger.record_sent(table, name, Content::Write(1));
        ledger.acknowledge(table, name, Content::Write(1));
    }
    let views = collect_first_responses(&mut agent).unwrap();
    let losses: Vec<String> = views
        .iter()
        .flat_map(|view| find_losses(&[&ledger], view))
        .map(|loss| format!("{} {} {}", loss.source, loss.name, loss.found))
        .collect();
    assert_eq!(
        losses,
        [
            "/v1/kv/?recurse key nothing",
            "/v1/kv/?recurse strange damaged bytes",
            "/v1/agent/services service nothing",
            "/v1/health/service/storm-local service nothing",
            "/v1/health/service/storm-foreign node nothing",
            "/v1/catalog/services service nothing",
            "/v1/catalog/services node nothing",
            "/v1/catalog/services instance nothing",
        ]
    );
}

#[test]
#[ignore = "release: harness"]
fn deleting_raft_log_fails_the_run_and_names_lost_keys() {
    let mut storm = CrashTest::new(&settings(1)).unwrap();
    let mut output = Vec::new();
    while storm.report().acknowledged() < 50 {
        storm.run_round(&mut output).unwrap();
    }
    std::fs::remove_dir_all(storm.data_dir().join("raft")).unwrap();
    storm.verify(&mut output).unwrap();
    let output = String::from_utf8_lossy(&output);
    assert!(storm.report().lost > 0, "{output}");
    assert_eq!(storm.report().restarts_with_losses, 1);
    assert!(storm.report().verdict().unwrap_err().ends_with("were lost (seed 7)"));
    assert!(output.starts_with("seed 7, first responses after "), "{output}");
    assert!(output.contains("GET /v1/kv/?recurse: \"storm-key-"), "{output}");
}

#[test]
#[ignore = "release: repetitions"]
fn peers_converge_after_kills_during_full_sync() {
    let mut output = Vec::new();
    let report = storm::run_peered(&settings(5), 40, &mut output).unwrap();
    let output = String::from_utf8_lossy(&output);
    assert_eq!(report.verdict(), Ok(()), "{output}\n{report}");
    assert_eq!((report.rounds, report.lost, report.rejected), (5, 0, 0), "{report}");
    let syncs = report.syncs.as_ref().unwrap();
    assert!(syncs.converged >= 2 && syncs.diverged == 0, "{report}");
    assert_eq!(syncs.kills.iter().sum::<u32>(), 5, "{report}");
}

#[test]
#[ignore = "release: harness"]
fn comparison_detects_service_missing_on_importer() {
    let mut output = Vec::new();
    let storm = PeeredCrashTest::new(&settings(0), 8, &mut output).unwrap();
    let exporter = storm.exporter().unwrap();
    // A service that is not exported is never imported.
    let body = r#"{ "Node": "n", "Address": "192.0.2.9", "Service": { "Service": "kept-back" } }"#;
    exporter.request_json("PUT", "/v1/catalog/register", body).unwrap();
    let error = storm.check_converged().unwrap_err();
    assert!(error.starts_with("kept-back of alpha is only exported; "), "{error}");
}
