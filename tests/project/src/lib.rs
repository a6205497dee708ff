//! Locates the project's files for tests, and records which of them a test uses.
//!
//! `cargo xtask test` skips a test that has passed with the same binary and the same inputs. It
//! learns the inputs from this crate, so a test must get every path in the repository here. A
//! directory stands for all files below it: ask for the narrowest path, and do not leave it with
//! `..`.
//!
//! A test that the machine cannot run ends with [`skip`].

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};

/// Environment variable with the file to which a test appends its inputs. Each line is a path
/// relative to the project root, or `$` and the name of a variable that names a file.
pub const INPUTS_ENV: &str = "PRODUCT_TESTS_INPUTS";

/// Text that precedes the reason in the panic message of [`skip`].
pub const SKIP_PREFIX: &str = "test skipped: ";

/// Ends the calling test because the machine lacks a program or a privilege. The behaviour of the
/// product must never lead here.
///
/// # Panics
/// Always panics, with one line. If that is the test's first panic, `cargo xtask test` counts the
/// test as skipped. In CI, with `--release` and under plain `cargo test`, the test fails.
#[track_caller]
pub fn skip(reason: &str) -> ! {
    panic!("{SKIP_PREFIX}{}", reason.trim().replace('\n', "; "))
}

/// Returns the absolute form of a path that is relative to the project root.
pub fn path(relative: impl AsRef<Path>) -> PathBuf {
    record_input(&relative.as_ref().to_string_lossy());
    find_root().join(relative)
}

/// Returns the project root. A test that calls this runs again after every change to any file.
pub fn root() -> PathBuf {
    record_input(".");
    find_root()
}

/// Returns the path in an environment variable, such as that of a program under test.
pub fn path_in_variable(name: &str) -> Option<PathBuf> {
    record_input(&format!("${name}"));
    std::env::var_os(name).map(PathBuf::from)
}

/// Panics if the record cannot be written, because the test would be skipped after a change.
fn record_input(input: &str) {
    let Some(list) = std::env::var_os(INPUTS_ENV) else { return };
    // One write for each line, because threads and child processes append to the same file.
    let file = File::options().create(true).append(true).open(&list);
    let written = file.and_then(|mut file| file.write_all(format!("{input}\n").as_bytes()));
    written.unwrap_or_else(|error| panic!("cannot write {}: {error}", list.display()));
}

/// Prefers the run-time `CARGO_MANIFEST_DIR`, since the checkout may have moved after compilation.
fn find_root() -> PathBuf {
    let compiled = Path::new(env!("CARGO_MANIFEST_DIR"));
    let running = std::env::var_os("CARGO_MANIFEST_DIR").map(PathBuf::from).unwrap_or_default();
    let mut candidates = running.ancestors().chain(compiled.ancestors());
    let root = candidates.find(|dir| dir.is_absolute() && dir.join("tests/project").is_dir());
    root.unwrap_or(compiled).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_start_at_the_workspace_root() {
        assert!(path("xtask/Cargo.toml").is_file());
    }
}
