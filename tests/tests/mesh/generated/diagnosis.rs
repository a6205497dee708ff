//! The verdict and the findings of a diagnostic command.

use std::fmt;
use std::process::Output;

use product_tests::mesh::{self, MeshCluster};
use serde_json::Value;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    Ok,
    Warning,
    Unknown,
    Broken,
    /// The command could not run, as when its agent is down.
    Error,
}

#[derive(Clone)]
pub(super) struct Diagnosis {
    pub(super) verdict: Verdict,
    pub(super) findings: Vec<Value>,
    stderr: String,
}

impl Diagnosis {
    /// Reads the output of a command with `-format=json`.
    pub(super) fn parse(output: &Output) -> Self {
        let report: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let verdict = match (output.status.code(), report["Status"].as_str()) {
            (Some(0), Some("ok")) => Verdict::Ok,
            (Some(0), Some("warning")) => Verdict::Warning,
            (Some(1), Some("broken")) => Verdict::Broken,
            (Some(2), None) => Verdict::Error,
            (Some(3), Some("unknown")) => Verdict::Unknown,
            _ => panic!("the exit code does not match the report: {output:?}"),
        };
        Self {
            verdict,
            findings: report["Findings"].as_array().cloned().unwrap_or_default(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }

    /// Returns the diagnosis as it would be without the ignored findings.
    pub(super) fn without(&self, is_ignored: impl Fn(&Value) -> bool) -> Self {
        let mut rest = self.clone();
        rest.findings.retain(|finding| !is_ignored(finding));
        // A verdict that no finding explains must stay.
        if self.verdict == self.worst_finding() {
            rest.verdict = rest.worst_finding();
        }
        rest
    }

    fn worst_finding(&self) -> Verdict {
        let verdicts = self.findings.iter().map(|finding| match finding["Status"].as_str() {
            Some("ok") => Verdict::Ok,
            Some("warning") => Verdict::Warning,
            Some("broken") => Verdict::Broken,
            _ => Verdict::Unknown,
        });
        verdicts.max().unwrap_or(Verdict::Ok)
    }

    pub(super) fn first_broken(&self) -> Option<&str> {
        self.findings.iter().find(|finding| finding["Status"] == "broken")?["Code"].as_str()
    }

    /// Returns the codes of the findings that are not OK.
    pub(super) fn problems(&self) -> impl Iterator<Item = &str> {
        let problems = self.findings.iter().filter(|finding| finding["Status"] != "ok");
        problems.filter_map(|finding| finding["Code"].as_str())
    }
}

impl fmt::Display for Diagnosis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {}", self.verdict, self.stderr)?;
        self.findings.iter().try_for_each(|it| {
            write!(f, "\n  {} {} {} {}", it["Status"], it["Code"], it["Summary"], it["Details"])
        })
    }
}

/// Runs `consul doctor`, and ignores the warnings that a cluster already had without any service,
/// such as that of a single server. They would hide a false OK.
pub(super) struct Doctor {
    standing_warnings: Vec<String>,
}

impl Doctor {
    pub(super) fn for_empty(cluster: &MeshCluster) -> Self {
        mesh::wait("the empty cluster is healthy", || {
            let seen = Self { standing_warnings: Vec::new() }.run(cluster);
            if seen.verdict > Verdict::Warning {
                return Err(seen.to_string());
            }
            Ok(Self { standing_warnings: seen.problems().map(str::to_owned).collect() })
        })
    }

    pub(super) fn run(&self, cluster: &MeshCluster) -> Diagnosis {
        let mut seen = Diagnosis::parse(&cluster.agent().cli(&["doctor", "-format=json"]).unwrap());
        seen.findings.retain(|finding| {
            finding["Status"] != "warning"
                || !self.standing_warnings.iter().any(|code| finding["Code"] == **code)
        });
        if seen.verdict == Verdict::Warning && seen.findings.is_empty() {
            seen.verdict = Verdict::Ok;
        }
        seen
    }
}
