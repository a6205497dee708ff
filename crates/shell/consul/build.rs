//! Sets `BUILD_COMMIT` to the commit's hash and date, or to an empty string outside a git checkout.
//! Also passes the linker the flags of the build profile, if it supports them.

use std::{env, fs, path::Path, process::Command};

/// Identical code folding, which lld supports and GNU ld does not.
const FOLD_CODE: &str = "-Wl,--icf=all";

/// The linker flag that gives an unoptimized binary a fixed address.
///
/// Relocating such a binary takes most of the time of a short command, and the tests run thousands
/// of commands. Optimized binaries stay position-independent, for ASLR.
const FIXED_ADDRESS: &str = "-no-pie";

fn main() {
    let is_optimized = env::var("PROFILE").is_ok_and(|profile| profile == "release");
    let flag = if is_optimized { FOLD_CODE } else { FIXED_ADDRESS };
    if links_with(flag) == Some(true) {
        println!("cargo::rustc-link-arg-bins={flag}");
    }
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

/// Links an empty program with this build's linker and flags, and `argument`.
fn links_with(argument: &str) -> Option<bool> {
    let directory = env::var_os("OUT_DIR")?;
    let source = Path::new(&directory).join("link_probe.rs");
    fs::write(&source, "fn main() {}").ok()?;
    let flags = env::var("CARGO_ENCODED_RUSTFLAGS").unwrap_or_default();
    let mut rustc = Command::new(env::var_os("RUSTC")?);
    rustc.arg(source).arg("--out-dir").arg(directory).arg("--target").arg(env::var_os("TARGET")?);
    rustc.args(env::var("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")));
    rustc.args(flags.split('\x1f').filter(|flag| !flag.is_empty()));
    Some(rustc.arg(format!("-Clink-arg={argument}")).output().ok()?.status.success())
}

fn run_git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).env("TZ", "UTC").output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
