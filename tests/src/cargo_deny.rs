//! Checks the dependencies against `deny.toml` with `cargo-deny`.

use std::path::PathBuf;
use std::process::Command;

use crate::programs::{self, run, run_quietly};
use crate::{print_notice, project};

const PROGRAM: &str = "cargo-deny";
const VERSION: &str = "0.19.0";

/// Installs `cargo-deny` under `target/` unless it is on `PATH`.
pub fn prepare() -> Result<(), String> {
    find().map(drop)
}

/// Checks licences, duplicate versions and sources. Also checks security advisories, or says that
/// their database cannot be reached.
pub fn check() -> Result<(), String> {
    let program = find()?;
    let command = |arguments: &[&str]| {
        let mut command = Command::new(&program);
        command.arg("--manifest-path").arg(project::path("Cargo.toml"));
        command.args(["--locked", "--workspace"]).args(arguments);
        command
    };
    run(&mut command(&["check", "licenses", "bans", "sources"]))?;
    match run_quietly(&mut command(&["fetch", "db"])) {
        Ok(()) => run(&mut command(&["check", "advisories"])),
        Err(cause) => {
            print_notice(&format!("Not checked: advisories; cannot fetch their database: {cause}"));
            Ok(())
        }
    }
}

fn find() -> Result<PathBuf, String> {
    let prefix = project::path(format!("target/lint/{PROGRAM}-{VERSION}"));
    let program =
        programs::find_in_path(PROGRAM).unwrap_or_else(|| prefix.join("bin").join(PROGRAM));
    if program.is_file() {
        return Ok(program);
    }
    // Compiling it takes minutes, so a package is preferred.
    if programs::install_from_conda(&prefix, &[&format!("{PROGRAM}={VERSION}")]).is_err() {
        let mut cargo = Command::new("cargo");
        cargo.args(["install", "--locked", "--debug", PROGRAM, "--version", VERSION, "--root"]);
        run(cargo.arg(&prefix)).map_err(|error| {
            format!("the check of dependencies needs {PROGRAM} on PATH: {error}")
        })?;
    }
    Ok(program)
}
