//! Checks the exit code of a diagnostic command together with its JSON report.
//!
//! Deployments are gated on the exit code, so a test that reads a report also states that code.

use serde_json::Value;

use crate::hosts::{Host, TIMEOUT};
use crate::poll;

pub const DOCTOR: &str = "consul doctor -format=json";

impl Host {
    /// Repeats a line that prints a JSON report, until one run exits with `exit_code` and has a
    /// finding with `code` that contains `text`. Returns the whole report.
    #[track_caller]
    pub fn wait_for_finding(&self, line: &str, exit_code: i32, code: &str, text: &str) -> String {
        let outcome = poll::until(TIMEOUT, || {
            let output = self.run(line);
            let report: Value = serde_json::from_str(&output.stdout).unwrap_or_default();
            let mut findings = report["Findings"].as_array().into_iter().flatten();
            let is_found = findings.any(|it| it["Code"] == code && it.to_string().contains(text));
            if is_found && output.code == Some(exit_code) { Ok(output.stdout) } else { Err(output) }
        });
        match outcome {
            Ok(report) => report,
            Err(last) => panic!(
                "expected exit code {exit_code} and {code} with {text:?} on {}, found {:?}:\n{}",
                self.name,
                last.code,
                last.text()
            ),
        }
    }
}

/// Panics unless `exit_code` is the documented one for the verdict of `report`, which is from
/// `doctor`, `troubleshoot call` or `peering doctor`. For code that handles any verdict.
#[track_caller]
pub fn assert_exit_code_matches(exit_code: Option<i32>, report: &Value) {
    let expected = match (report.as_array(), report["Status"].as_str()) {
        (Some(peerings), _) => i32::from(peerings.iter().any(|it| it["Verdict"] != "OK")),
        (_, Some("ok" | "warning")) => 0,
        (_, Some("broken")) => 1,
        (_, Some("unknown")) => 3,
        _ => panic!("the report has no verdict: {report}"),
    };
    assert_eq!(exit_code, Some(expected), "{report}");
}
