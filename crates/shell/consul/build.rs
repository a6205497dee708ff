//! Sets `BUILD_COMMIT` to the commit's hash and date, or to an empty string outside a git checkout.

use std::path::Path;
use std::process::Command;

fn main() {
    let git_log_args = ["log", "-1", "--abbrev=8", "--format=%h %cd", "--date=format-local:%FT%TZ"];
    // Check that this file is tracked, so that sources unpacked inside an unrelated repository do
    // not report that repository's commit.
    let commit =
        run_git(&["ls-files", "--error-unmatch", "build.rs"]).and_then(|_| run_git(&git_log_args));
    println!("cargo::rustc-env=BUILD_COMMIT={}", commit.unwrap_or_default());
    println!("cargo::rerun-if-changed=build.rs");
    for name in ["HEAD", "logs/HEAD"] {
        let path = run_git(&["rev-parse", "--git-path", name]);
        if let Some(path) = path.filter(|path| Path::new(path).exists()) {
            println!("cargo::rerun-if-changed={path}");
        }
    }
}

fn run_git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).env("TZ", "UTC").output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
