//! Checks the packaged Prometheus alert rules with `promtool`.

use crate::programs::{self, Program, run};
use crate::project;

/// Debian 13 has a separate package for `promtool`; Debian 12 ships it with the server.
const PACKAGES: [&str; 2] = ["promtool", "prometheus"];

/// Unpacks Debian's `promtool` unless it is on `PATH`. The error explains how to install it.
pub fn prepare() -> Result<(), String> {
    find().map(drop)
}

/// Checks the syntax of the rules, and runs their unit tests.
pub fn check_alert_rules() -> Result<(), String> {
    let (promtool, dir) = (find()?, project::path("packaging/prometheus"));
    run(promtool.command().args(["check", "rules", "alerts.yml"]).current_dir(&dir))?;
    run(promtool.command().args(["test", "rules", "alerts_test.yml"]).current_dir(&dir))
}

fn find() -> Result<Program, String> {
    let dir = project::path("target/lint/debian");
    programs::find_or_unpack_alone("promtool", &PACKAGES, &dir).map_err(|error| {
        format!(
            "the alert rules need promtool on PATH: install the package promtool or prometheus \
             ({error})"
        )
    })
}
