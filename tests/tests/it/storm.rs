//! Short crash-recovery runs, and checks that they can fail.

use product_tests::agent::{Agent, Plan};
use product_tests::scratch::Scratch;
use product_tests::storm::{
    self, Content, Ledger, Peered, Settings, Storm, Table, check, first_answers,
};

use crate::consul;

fn settings(rounds: u32) -> Settings {
    Settings { binary: consul(), rounds, seed: 7 }
}

#[test]
fn acknowledged_writes_survive_sigkill() {
    let mut said = Vec::new();
    let report = storm::run(&settings(6), &mut said).unwrap();
    let said = String::from_utf8_lossy(&said);
    assert_eq!(report.verdict(), Ok(()), "{said}\n{report}");
    assert_eq!(
        (report.rounds, report.lost, report.incomplete, report.refused),
        (6, 0, 0, 0),
        "{report}"
    );
    assert!(report.acknowledged() >= 6, "{report}");
    assert!(report.bytes > 0);
}

#[test]
fn checker_reports_missing_acknowledged_write() {
    let scratch = Scratch::new("storm-checker").unwrap();
    let mut agent = Agent::start(&scratch, Plan::new(&consul(), "checker", "dc1")).unwrap();
    agent.ask("PUT", "/v1/kv/strange", "not ours").unwrap();
    let mut ledger = Ledger::default();
    for (table, name) in [
        (Table::Keys, "key"),
        (Table::Services, "service"),
        (Table::Nodes, "node"),
        (Table::Shared, "instance"),
    ] {
        ledger.send(table, name, Content::Write(1));
        ledger.acknowledge(table, name, Content::Write(1));
    }
    let views = first_answers(&mut agent).unwrap();
    let losses: Vec<String> = views
        .iter()
        .flat_map(|view| check(&[&ledger], view))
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
fn deleting_raft_log_fails_the_run_and_names_lost_keys() {
    let mut storm = Storm::new(&settings(1)).unwrap();
    let mut said = Vec::new();
    while storm.report().acknowledged() < 50 {
        storm.round(&mut said).unwrap();
    }
    std::fs::remove_dir_all(storm.data().join("raft")).unwrap();
    storm.look(&mut said).unwrap();
    let said = String::from_utf8_lossy(&said);
    assert!(storm.report().lost > 0, "{said}");
    assert_eq!(storm.report().incomplete, 1);
    assert!(storm.report().verdict().unwrap_err().ends_with("were lost (seed 7)"));
    assert!(said.starts_with("seed 7, first responses after "), "{said}");
    assert!(said.contains("GET /v1/kv/?recurse: \"storm-key-"), "{said}");
}

#[test]
fn peers_converge_after_kills_during_full_sync() {
    let mut said = Vec::new();
    let report = storm::run_peered(&settings(5), 40, &mut said).unwrap();
    let said = String::from_utf8_lossy(&said);
    assert_eq!(report.verdict(), Ok(()), "{said}\n{report}");
    assert_eq!((report.rounds, report.lost, report.refused), (5, 0, 0), "{report}");
    let syncs = report.syncs.as_ref().unwrap();
    assert!(syncs.equal >= 2 && syncs.unequal == 0, "{report}");
    assert_eq!(syncs.kills.iter().sum::<u32>(), 5, "{report}");
}

#[test]
fn comparison_detects_service_missing_on_importer() {
    let mut said = Vec::new();
    let storm = Peered::new(&settings(0), 8, &mut said).unwrap();
    let exporter = storm.exporter().unwrap();
    // A service that is not exported is never imported.
    let body = r#"{ "Node": "n", "Address": "192.0.2.9", "Service": { "Service": "kept-back" } }"#;
    exporter.ask("PUT", "/v1/catalog/register", body).unwrap();
    let why = storm.compare().unwrap_err();
    assert!(why.starts_with("kept-back of alpha is only exported; "), "{why}");
}
