//! The requirement that `consul doctor` has no finding after a recovery.
//!
//! Its exit code would also accept warnings, such as a member that has not come back. The findings
//! that outlast their cause end by themselves within [`TIMEOUT`].

use std::time::Duration;

use product_tests::hosts::Output;
use serde_json::Value;

use crate::damage;
use crate::node::{Cluster, Node};
use crate::testbed::{Testbed, rows, text};

const COMMAND: &str = "consul doctor -format=json";

/// Calls that have failed in three rounds stay a warning for up to 5 minutes after the last
/// failure. The rest is for the proxies' reports.
const TIMEOUT: Duration = Duration::from_secs(360);

/// Waits for a finding about `node`, which also confirms that a fault has had its effect.
pub(crate) fn require_finding(testbed: &Testbed, node: Node, code: &str) -> Result<(), String> {
    let name = node.to_string();
    testbed.wait(&format!("`consul doctor` to report {code} for {node}"), || {
        let output = testbed.host(node.cluster.first_server()).run(COMMAND);
        let report: Value = serde_json::from_str(&output.stdout).unwrap_or_default();
        let is_expected = |it: &Value| it["Code"] == code && text(&it["Summary"]).contains(&name);
        rows(&report["Findings"]).iter().any(is_expected).then_some(()).ok_or_else(|| output.text())
    })
}

pub(crate) fn require_ok(testbed: &Testbed, cluster: Cluster) -> Result<(), String> {
    // Follow the remedy of `server.files-damaged` only where the damage was injected. A path that
    // cannot be deleted shows as that finding.
    for host in cluster.servers().into_iter().map(|node| testbed.host(node)) {
        if std::fs::remove_file(host.home.join(damage::MARKER)).is_ok() {
            let raft = host.data_dir().join("raft");
            for path in damage::RECORDS.map(|name| raft.join(name)) {
                drop(std::fs::remove_file(&path).or_else(|_| std::fs::remove_dir_all(&path)));
            }
        }
    }
    let host = testbed.host(cluster.first_server());
    let goal = format!("`consul doctor` in {cluster} to have no finding");
    testbed.wait_within(TIMEOUT, &goal, || evaluate(&host.run(COMMAND)))
}

fn evaluate(output: &Output) -> Result<(), String> {
    let report: Value = serde_json::from_str(&output.stdout).unwrap_or_default();
    // Low disk space is a property of the machine that runs the test.
    let is_harmless = |finding: &Value| {
        finding["Status"] == "ok"
            || (finding["Code"] == "disk.low" && finding["Status"] == "warning")
    };
    let findings = rows(&report["Findings"]).iter().filter(|it| !is_harmless(it));
    let findings: Vec<String> = findings.map(describe).collect();
    if !findings.is_empty() {
        Err(findings.join("\n"))
    } else if output.code == Some(0) && report["Findings"].is_array() {
        Ok(())
    } else {
        Err(format!("it exited with {:?}: {}", output.code, output.text()))
    }
}

fn describe(finding: &Value) -> String {
    let [status, code, summary] = ["Status", "Code", "Summary"].map(|key| text(&finding[key]));
    let mut lines = vec![format!("{status} {code}: {summary}")];
    lines.extend(rows(&finding["Details"]).iter().map(|line| format!("    {}", text(line))));
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn check(code: i32, report: &Value) -> Result<(), String> {
        evaluate(&Output { code: Some(code), stdout: report.to_string(), stderr: String::new() })
    }

    #[test]
    fn warning_failed_command_or_missing_report_fails() {
        let report = |code: &str, status: &str| {
            let finding = json!({"Code": code, "Status": status, "Summary": "s", "Details": ["d"]});
            json!({"Findings": [finding]})
        };
        assert_eq!(check(0, &json!({"Findings": []})), Ok(()));
        assert_eq!(check(0, &report("disk.low", "warning")), Ok(()));
        let error = check(0, &report("member.failed", "warning")).unwrap_err();
        assert_eq!(error, "warning member.failed: s\n    d");
        assert!(check(1, &report("disk.low", "broken")).is_err());
        assert!(check(3, &json!({"Findings": []})).is_err());
        assert!(check(0, &Value::Null).is_err());
    }
}
