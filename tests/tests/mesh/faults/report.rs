//! Runs a diagnostic command, compares its findings with a fault, and applies its remedy.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use product_tests::agent::{self, Agent};
use product_tests::poll;
use serde_json::Value;

/// Maximum wait for each step. It is short so that one run can list several missed faults.
pub(super) const STEP_TIMEOUT: Duration = Duration::from_secs(60);

/// A finding that a command must report.
#[derive(Debug, Clone, Default)]
pub(super) struct Expected {
    /// Alternatives are separated by `|`.
    pub(super) code: &'static str,
    pub(super) status: &'static str,
    /// Parts of the summary, the details or the commands.
    pub(super) texts: Vec<&'static str>,
}

impl Expected {
    pub(super) fn new(status: &'static str, code: &'static str, texts: &[&'static str]) -> Self {
        Self { code, status, texts: texts.to_vec() }
    }
}

/// The output of a command with `-format=json`.
#[derive(Debug)]
pub(super) struct Report {
    exit_code: Option<i32>,
    findings: Vec<Value>,
}

impl Report {
    /// Runs `consul COMMAND -format=json ARGUMENTS`.
    pub(super) fn run(agent: &Agent, command: &str, arguments: &str) -> Result<Self, String> {
        let (exit_code, text) = run(agent, &format!("{command} -format=json {arguments}"))?;
        let json: Value = serde_json::from_str(&text).map_err(|e| format!("{e}: {text}"))?;
        // `troubleshoot proxies` prints one report for each proxy.
        let reports = json.as_array().map_or_else(|| std::slice::from_ref(&json), Vec::as_slice);
        let lists = reports.iter().map(|report| report["Findings"].as_array());
        let lists: Vec<_> = lists.collect::<Option<_>>().ok_or(text)?;
        Ok(Self { exit_code, findings: lists.into_iter().flatten().cloned().collect() })
    }

    pub(super) fn is_success(&self) -> bool {
        self.exit_code == Some(0)
    }

    /// Succeeds if the exit code is 0 and every finding is OK.
    pub(super) fn expect_healthy(&self) -> Result<(), String> {
        // The faults of a table follow each other on one pair, so their failures do recur.
        let recurs = |it: &Value| {
            let hop = it["Code"].as_str().and_then(|code| code.split('.').next());
            matches!(hop, Some("traffic" | "inbound" | "local-gateway"))
                && it.to_string().contains(" intermittent")
        };
        let is_ok = self.findings.iter().all(|it| it["Status"] == "ok" || recurs(it));
        if is_ok && self.is_success() { Ok(()) } else { Err(self.describe()) }
    }

    /// Like [`Self::expect_healthy`], but ignores the calls that failed before a repair. They stay
    /// among the latest for seconds, which would add minutes to a table of faults.
    pub(super) fn expect_repaired(&self) -> Result<(), String> {
        let is_repaired = |finding: &Value| {
            let hop = finding["Code"].as_str().and_then(|code| code.split('.').next());
            finding["Status"] == "ok" || matches!(hop, Some("traffic" | "inbound"))
        };
        if self.findings.iter().all(is_repaired) { Ok(()) } else { Err(self.describe()) }
    }

    /// Returns the expected finding, if the exit code also agrees with the worst finding.
    pub(super) fn find(&self, expected: &Expected) -> Result<&Value, String> {
        let has = |status: &str| self.findings.iter().any(|finding| finding["Status"] == status);
        let exit_code = match (has("broken"), has("unknown")) {
            (true, _) => 1,
            (false, true) => 3,
            (false, false) => 0,
        };
        let is_expected = |finding: &&Value| {
            let prose = [prose(finding), commands(finding)].concat().join("\n");
            expected.code.split('|').any(|code| finding["Code"] == code)
                && finding["Status"] == expected.status
                && expected.texts.iter().all(|text| prose.contains(text))
        };
        let found = self.findings.iter().find(is_expected);
        let found = found.filter(|_| self.exit_code == Some(exit_code));
        found.ok_or_else(|| format!("expected {expected:?}, found {}", self.describe()))
    }

    /// Succeeds if no finding is broken, apart from the last.
    pub(super) fn expect_single_cause(&self) -> Result<(), String> {
        let is_early = self.findings.iter().rev().skip(1).any(|one| one["Status"] == "broken");
        if is_early {
            Err(format!("a broken hop is not last: {}", self.describe()))
        } else {
            Ok(())
        }
    }

    pub(super) fn describe(&self) -> String {
        let problems = self.findings.iter().filter(|finding| finding["Status"] != "ok");
        format!("exit code {:?} with {}", self.exit_code, problems.cloned().collect::<Value>())
    }
}

fn prose(finding: &Value) -> Vec<&str> {
    let details = finding["Details"].as_array().into_iter().flatten();
    [&finding["Summary"]].into_iter().chain(details).filter_map(Value::as_str).collect()
}

pub(super) fn commands(finding: &Value) -> Vec<&str> {
    finding["Commands"].as_array().into_iter().flatten().filter_map(Value::as_str).collect()
}

/// Returns `true` for a command that only gathers facts.
pub(super) fn is_diagnostic(line: &str) -> bool {
    let starts = ["doctor", "peering doctor", "troubleshoot", "config read"];
    starts.iter().any(|start| line.starts_with(&format!("consul {start}")))
}

/// Returns `true` for a command that never exits. The tests in `setup::planted` run it on a host.
pub(super) fn starts_proxy(line: &str) -> bool {
    line.starts_with("consul connect proxy ") || line.starts_with("consul connect envoy ")
}

/// Runs `consul LINE`, and returns its exit code with its output, or its errors if it has none.
pub(super) fn run(agent: &Agent, line: &str) -> Result<(Option<i32>, String), String> {
    let output = agent.cli(&line.split_whitespace().collect::<Vec<_>>())?;
    let bytes = if output.stdout.is_empty() { &output.stderr } else { &output.stdout };
    Ok((output.status.code(), String::from_utf8_lossy(bytes).into_owned()))
}

/// Succeeds if `consul LINE` exits with `exit_code` and prints all of `texts`.
pub(super) fn expect_output(
    agent: &Agent,
    line: &str,
    exit_code: Option<i32>,
    texts: &[&str],
) -> Result<(), String> {
    let (found, output) = run(agent, line)?;
    if found == exit_code && texts.iter().all(|text| output.contains(text)) {
        return Ok(());
    }
    Err(format!("`consul {line}` should exit {exit_code:?} with {texts:?}: {found:?}\n{output}"))
}

/// Succeeds if the text output of `consul LINE` has the cause and the commands that `report` has.
pub(super) fn expect_same_text(
    agent: &Agent,
    line: &str,
    report: &Report,
    expected: &Expected,
) -> Result<(), String> {
    let texts = [commands(report.find(expected)?), expected.texts.clone()].concat();
    expect_output(agent, line, report.exit_code, &texts)
}

/// Repeats a command without arguments until it reports the finding as JSON and as text.
pub(super) fn wait_for(agent: &Agent, command: &str, expected: &Expected) -> Result<Value, String> {
    poll::until(STEP_TIMEOUT, || {
        let report = Report::run(agent, command, "")?;
        expect_same_text(agent, command, &report, expected)?;
        report.find(expected).cloned()
    })
}

/// Waits until a command has no finding. `disk.low` is ignored, because the data directories are
/// on the file system of the machine that runs the tests.
pub(crate) fn wait_until_healthy(agent: &Agent, command: &str) -> Result<(), String> {
    wait_until_healthy_except(agent, command, &[])
}

/// Like [`wait_until_healthy`], but also ignores the findings with one of `codes`, and the exit
/// code that they cause.
pub(crate) fn wait_until_healthy_except(
    agent: &Agent,
    command: &str,
    codes: &[&str],
) -> Result<(), String> {
    poll::until(STEP_TIMEOUT, || {
        let mut report = Report::run(agent, command, "")?;
        report.findings.retain(|finding| finding["Code"] != "disk.low");
        let is_ignored = |finding: &Value| codes.iter().any(|code| finding["Code"] == *code);
        if report
            .findings
            .iter()
            .any(|finding| is_ignored(finding) && finding["Status"] != "warning")
        {
            report.exit_code = Some(0);
        }
        report.findings.retain(|finding| !is_ignored(finding));
        report.expect_healthy()
    })
}

/// Pastes the commands of `finding` into a shell whose `consul` talks to `agent`, and returns
/// their output. The caller has to start any proxy.
pub(super) fn apply_remedy(agent: &Agent, finding: &Value) -> Result<String, String> {
    let mut printed = String::new();
    let directory = agent.spec.binary.parent().ok_or("the binary has no directory")?;
    let path = format!("{}:{}", directory.display(), std::env::var("PATH").unwrap_or_default());
    for line in commands(finding).into_iter().filter(|line| !starts_proxy(line)) {
        let mut shell = agent::consul_command(Path::new("sh"));
        shell.args(["-ec", line]).env("PATH", &path).stdin(Stdio::null());
        shell.env("CONSUL_HTTP_ADDR", format!("127.0.0.1:{}", agent.spec.http_port));
        shell.envs(agent.token.iter().map(|token| ("CONSUL_HTTP_TOKEN", token)));
        let output = shell.output().map_err(|e| e.to_string())?;
        // A diagnosis exits with 1 or 3 while the fault lasts.
        let has_report = matches!(output.status.code(), Some(1 | 3)) && !output.stdout.is_empty();
        if !(output.status.success() || (is_diagnostic(line) && has_report)) {
            return Err(format!("the remedy `{line}` failed: {output:?}"));
        }
        printed.push_str(&String::from_utf8_lossy(&output.stdout));
    }
    Ok(printed)
}
