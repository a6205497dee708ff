//! Builds the last release, from which the upgrade tests start.

use std::path::{Path, PathBuf};
use std::process::Command;

use product_tests::binary::{self, LAST_RELEASE_ENV};
use product_tests::project;

use crate::step::{self, execute};

/// The commit of 0.6.0, the last release before the version in `Cargo.toml`.
const LAST_RELEASE: &str = "99d8ce762def0f18eb6cde8180e9450758a94563";

pub(crate) fn last_release() -> Result<PathBuf, String> {
    binary::path_from_env(LAST_RELEASE_ENV)
        .unwrap_or_else(|| build_commit(&project::root(), LAST_RELEASE))
}

/// Returns an unoptimized binary of `commit`, which is cached in `target/releases/`.
fn build_commit(repository: &Path, commit: &str) -> Result<PathBuf, String> {
    let cache = repository.join("target/releases").join(commit);
    let binary = cache.join("consul");
    if binary.is_file() {
        return Ok(binary);
    }
    let failed = |error| format!("{}: {error}", cache.display());
    let sources = cache.join("sources");
    std::fs::create_dir_all(&sources).map_err(failed)?;
    let archive = sources.join("sources.tar");
    let mut git = Command::new("git");
    git.args(["archive", "--output"]).arg(&archive).arg(commit).current_dir(repository);
    execute(&mut git).map_err(|error| {
        format!("{error}; run `git fetch --unshallow`, or set {LAST_RELEASE_ENV} to its binary")
    })?;
    execute(Command::new("tar").arg("-xf").arg(&archive).current_dir(&sources))?;
    let build = ["build", "--locked", "--package", "consul", "--target-dir", "target"];
    execute(step::cargo_command(&build).env("CARGO_INCREMENTAL", "0").current_dir(&sources))?;
    std::fs::rename(sources.join("target/debug/consul"), &binary).map_err(failed)?;
    std::fs::remove_dir_all(&sources).map_err(failed)?;
    Ok(binary)
}

#[cfg(test)]
mod tests {
    use product_tests::scratch::Scratch;

    use super::*;

    #[test]
    fn last_release_is_the_newest_earlier_one_and_has_a_data_sample() {
        let read = |path| std::fs::read_to_string(project::path(path)).unwrap();
        let changelog = read("CHANGELOG.md");
        let headings = changelog.lines().filter_map(|line| line.strip_prefix("## "));
        let mut releases = headings.filter_map(|heading| heading.split_once(" ("));
        let (version, details) =
            releases.find(|(version, _)| *version != env!("CARGO_PKG_VERSION")).unwrap();
        assert!(details.starts_with(&LAST_RELEASE[..8]), "{version} ({details}");
        assert!(read("tests/data/released/README.md").contains(&format!("` | {version} |")));
    }

    #[test]
    fn builds_the_committed_sources_once() {
        let scratch = Scratch::new("last-release").unwrap();
        let package = "name = \"consul\"\nversion = \"0.0.0\"\n";
        let targets = "[workspace]\n[[bin]]\nname = \"consul\"\npath = \"main.rs\"\n";
        scratch.write("Cargo.toml", &format!("[package]\n{package}{targets}")).unwrap();
        scratch.write("Cargo.lock", &format!("version = 4\n[[package]]\n{package}")).unwrap();
        scratch.write("main.rs", "fn main() { std::process::exit(3) }").unwrap();
        let mut git = Command::new("sh");
        git.args(["-c", "git init -q && git add Cargo.* main.rs && git write-tree"]);
        let tree = String::from_utf8(git.current_dir(scratch.dir()).output().unwrap().stdout);
        let tree = tree.unwrap();
        scratch.write("main.rs", "an edit that does not compile").unwrap();

        let binary = build_commit(scratch.dir(), tree.trim()).unwrap();
        assert_eq!(Command::new(&binary).status().unwrap().code(), Some(3));
        assert!(build_commit(scratch.dir(), "absent").unwrap_err().contains(LAST_RELEASE_ENV));
        std::fs::remove_dir_all(scratch.path(".git")).unwrap();
        assert_eq!(build_commit(scratch.dir(), tree.trim()), Ok(binary));
    }
}
