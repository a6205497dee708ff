//! The last result of each test. Each has its own file, so an interrupted run loses none.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Status {
    Passed,
    Failed,
    /// The machine cannot run the test.
    Skipped,
}

const STATUS_NAMES: [(Status, &str); 3] =
    [(Status::Passed, "passed"), (Status::Failed, "failed"), (Status::Skipped, "skipped")];

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Record {
    pub(super) status: Status,
    pub(super) seconds: f64,
    /// Includes the processes that the test has waited for.
    pub(super) cpu_seconds: f64,
    /// Digest of the test binary and the environment.
    pub(super) build: String,
    /// Digests of the inputs that the test reported.
    pub(super) inputs: BTreeMap<String, String>,
}

impl Record {
    /// Returns the record of a test that has not finished, which counts as failed.
    pub(super) const fn started(build: String) -> Self {
        Self {
            status: Status::Failed,
            seconds: 0.0,
            cpu_seconds: 0.0,
            build,
            inputs: BTreeMap::new(),
        }
    }

    /// Returns `None` for a missing or damaged file, so that the test runs.
    pub(super) fn read(file: &Path) -> Option<Self> {
        let mut value: Value = serde_json::from_slice(&std::fs::read(file).ok()?).ok()?;
        Some(Self {
            status: STATUS_NAMES.iter().find(|(_, name)| value["status"] == *name)?.0,
            seconds: value["seconds"].as_f64()?,
            cpu_seconds: value["cpu_seconds"].as_f64()?,
            build: value["build"].as_str()?.to_owned(),
            inputs: serde_json::from_value(value["inputs"].take()).ok()?,
        })
    }

    pub(super) fn write(&self, file: &Path) -> io::Result<()> {
        let Self { status, seconds, cpu_seconds, build, inputs } = self;
        let status = STATUS_NAMES.iter().find(|(known, _)| known == status).map(|(_, name)| name);
        let value = json!({"status": status, "seconds": seconds, "cpu_seconds": cpu_seconds,
            "build": build, "inputs": inputs});
        std::fs::write(file, value.to_string())
    }
}

/// Returns the path of a test's record (`json`) or output (`log`).
pub(super) fn file_path(results: &Path, id: &str, extension: &str) -> PathBuf {
    results.join(format!("{}.{extension}", id.replace("::", "/")))
}
