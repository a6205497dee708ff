//! `cargo install` from a git URL, as `docs/start/install.md` describes it.

use std::process::Command;

use product_tests::scratch::Scratch;
use product_tests::{namespace, project};

const SOURCES: [&str; 3] = ["Cargo.toml", "Cargo.lock", "crates"];

#[test]
#[ignore = "release: install"]
fn cargo_installs_the_commit_from_a_git_url() {
    let page = std::fs::read_to_string(project::path("docs/start/install.md")).unwrap();
    assert!(page.contains("`cargo install --locked --git URL consul`"));
    let [manifest, ..] = SOURCES.map(project::path);
    let repository = manifest.parent().unwrap().display();
    let git = |arguments: &str| namespace::shell(&format!("git -C '{repository}' {arguments}"));
    // The pass is remembered by the files of the working tree, but cargo installs the commit.
    let changes = git(&format!("status --porcelain {}", SOURCES.join(" ")));
    assert!(changes.is_empty(), "commit these changes first:\n{changes}");
    let commit = git("rev-parse HEAD");

    let scratch = Scratch::new("install").unwrap();
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.args(["install", "--locked", "--debug", "--git", &format!("file://{repository}")]);
    cargo.args(["--rev", commit.trim(), "consul", "--root"]).arg(scratch.dir());
    cargo.arg("--target-dir").arg(project::path("target/install"));
    // Outside the repository, so that its cargo configuration does not apply.
    cargo.current_dir(scratch.dir()).env("CARGO_INCREMENTAL", "0");
    assert!(cargo.status().unwrap().success());

    let version = namespace::shell(&format!("'{}' version", scratch.path("bin/consul").display()));
    assert!(version.contains(&format!("Revision {}", &commit[..8])), "{version}");
    assert!(version.contains(env!("CARGO_PKG_VERSION")), "{version}");
}
