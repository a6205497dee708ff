//! Tests an import quota between real agents, from setting it to the doctor's remedy.

use product_tests::peers::{self, Cluster};
use product_tests::poll::{self, WAIT_TIMEOUT};
use product_tests::scratch::Scratch;

use crate::consul_binary;

/// Repeats a command until it exits with `exit_code` and prints `expected`. Returns both outputs.
#[track_caller]
fn wait_for_output(cluster: &Cluster, command: &str, exit_code: i32, expected: &str) -> String {
    let result = poll::until(WAIT_TIMEOUT, || {
        let text = cluster.agent.cli_exits(&command.split(' ').collect::<Vec<_>>(), exit_code)?;
        if text.contains(expected) { Ok(text) } else { Err(format!("{command}: {text}")) }
    });
    result.unwrap()
}

#[test]
fn quota_rejects_only_additions_until_the_suggested_command_raises_it() {
    let scratch = Scratch::new("import-quota").unwrap();
    let exporter = Cluster::start(&scratch, &consul_binary(), "north", "south");
    let importer = Cluster::start(&scratch, &consul_binary(), "south", "north");
    wait_for_output(
        &importer,
        "peering quota set -name north -max-instances 1",
        0,
        "names no peering",
    );
    peers::connect_with_retry(&exporter, &importer);
    exporter.register("web", 8080);
    exporter.export(&["web"]);
    importer.wait_for_imported("web", "passing");
    for cluster in [&importer, &exporter] {
        wait_for_output(cluster, "peering doctor", 0, "at least 80% used");
        wait_for_output(cluster, "peering quota list", 0, "1 of 1 instances");
    }

    exporter.register("db", 5432);
    exporter.export(&["web", "db"]);
    wait_for_output(&exporter, "peering doctor", 1, "quota of south rejects instances of db");
    let trace = "troubleshoot call -dns app peer:north/db";
    wait_for_output(&importer, trace, 1, "quota for north rejects instances of db");
    for (verb, status) in [("fail", "critical"), ("pass", "passing")] {
        exporter.set_check("web", verb);
        importer.wait_for_imported("web", status);
    }
    importer.wait_for_removed("db");

    let report = wait_for_output(&importer, "peering doctor", 1, "Not imported: 1 instance,");
    let remedy = "peering quota set -name north -max-instances 3";
    assert!(report.contains(remedy), "{report}");
    wait_for_output(&importer, remedy, 0, "Import quota updated");
    importer.wait_for_imported("db", "passing");
    for cluster in [&importer, &exporter] {
        cluster.assert_synced();
        let path = format!("/v1/peering/doctor/{}", cluster.peer);
        cluster.wait_for(&path, "no quota is reported", |diagnosis| {
            diagnosis["Verdict"] == "OK" && !diagnosis["Findings"].to_string().contains("Quota")
        });
    }
}
