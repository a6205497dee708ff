//! Builds the `consul` binary under test and copies it to a dedicated directory that can be added
//! to `PATH`.

use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;

use crate::project;
use crate::toolchain::Toolchain;

/// The kind of binary that a test needs. One unoptimized build serves both, unless a variable names
/// another binary.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Build {
    /// Any build, including a packaged one.
    Plain,
    /// A build with failpoints, for tests that stall an operation.
    Failpoints,
}

/// Environment variable that overrides the path of the binary for [`Build::Plain`].
pub const BINARY_ENV: &str = "CONSUL_BINARY";

/// Environment variable that overrides the path of the failpoints binary.
pub const FAILPOINTS_BINARY_ENV: &str = "CONSUL_FAILPOINTS_BINARY";

/// Environment variable with the path of the last release's binary, for the upgrade test.
pub const LAST_RELEASE_ENV: &str = "CONSUL_LAST_RELEASE";

/// Environment variable with the path of a Consul binary.
pub const ORACLE_ENV: &str = "CONSUL_ORACLE";

/// Returns the path of the binary, which is built at most once per test process. If the variant's
/// environment variable is set, returns that path without building.
pub fn path(build: Build) -> Result<PathBuf, String> {
    static BUILT: OnceLock<Result<PathBuf, String>> = OnceLock::new();
    // With `--examples`, cargo resolves the features of the dev-dependencies, so that the tests
    // share every compiled crate with this build.
    let compile = || cargo_build(&["--bins", "--examples"], None, "plain");
    let variable = match build {
        Build::Plain => BINARY_ENV,
        Build::Failpoints => FAILPOINTS_BINARY_ENV,
    };
    path_from_env(variable).unwrap_or_else(|| BUILT.get_or_init(compile).clone())
}

/// Returns the Consul binary that `CONSUL_ORACLE` names.
///
/// # Panics
/// Panics if there is none. Mark the calling test `#[ignore = "release: consul"]`.
pub fn oracle() -> PathBuf {
    required_path(ORACLE_ENV)
}

/// Returns the binary of the last release.
///
/// # Panics
/// Panics if there is none. Mark the calling test `#[ignore = "release: upgrade"]`.
pub fn last_release() -> PathBuf {
    required_path(LAST_RELEASE_ENV)
}

/// Returns the path in a variable that `cargo xtask test --release` sets or requires.
///
/// # Panics
/// Panics if the variable is not set, or if the file does not exist.
pub fn required_path(variable: &str) -> PathBuf {
    let unset = || Err(format!("{variable} is not set; run cargo xtask test --release"));
    path_from_env(variable).unwrap_or_else(unset).unwrap_or_else(|error| panic!("{error}"))
}

/// Builds the binary for packages, benchmarks and long runs.
pub fn build_optimized() -> Result<PathBuf, String> {
    build_optimized_with(&Toolchain::prepare(std::env::consts::ARCH)?)
}

/// Like [`build_optimized`], for the architecture of `toolchain`.
pub fn build_optimized_with(toolchain: &Toolchain) -> Result<PathBuf, String> {
    cargo_build(&["--release", "--features", "jemalloc"], Some(toolchain), "optimized")
}

/// Builds an optimized binary that is quick to build again after an edit.
pub fn build_for_profiling() -> Result<PathBuf, String> {
    cargo_build(&["--profile", "profiling", "--features", "jemalloc"], None, "optimized")
}

/// Returns the absolute form of the path in `variable`, if that is set. The file becomes an input
/// of the running test.
pub fn path_from_env(variable: &str) -> Option<Result<PathBuf, String>> {
    let path = project::path_in_variable(variable)?;
    Some(path.canonicalize().map_err(|e| format!("{variable}={}: {e}", path.display())))
}

/// Runs `cargo build` with extra `arguments` and copies the binary to `products/<name>` in the
/// build directory. Cargo shows its progress.
fn cargo_build(
    arguments: &[&str],
    toolchain: Option<&Toolchain>,
    name: &str,
) -> Result<PathBuf, String> {
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.args(["build", "--package", "consul", "--message-format", "json-render-diagnostics"]);
    if let Some(toolchain) = toolchain {
        toolchain.configure(&mut cargo);
    }
    let output = cargo
        .args(arguments)
        .current_dir(project::root())
        .stderr(Stdio::inherit())
        .output()
        .map_err(|e| format!("cannot start cargo: {e}"))?;
    if !output.status.success() {
        return Err("failed to build the consul binary".to_owned());
    }
    let messages = String::from_utf8_lossy(&output.stdout);
    let built_binary = find_executable(&messages).ok_or("cargo's output lists no consul binary")?;
    stash_binary(&built_binary, name)
}

/// Copies the binary `built_binary` into the sibling directory `products/<name>`, so that the next
/// build does not overwrite the binary under test.
pub fn stash_binary(built_binary: &Path, name: &str) -> Result<PathBuf, String> {
    let dir = built_binary.with_file_name("products").join(name);
    let target = dir.join("consul");
    copy_if_stale(built_binary, &dir, &target).map_err(|e| format!("{}: {e}", target.display()))?;
    Ok(target)
}

/// Extracts the binary's path from cargo's JSON-lines output.
fn find_executable(messages: &str) -> Option<PathBuf> {
    let objects =
        messages.lines().filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok());
    let mut paths =
        objects.filter_map(|object| Some(PathBuf::from(object.get("executable")?.as_str()?)));
    paths.rfind(|path| path.file_stem().is_some_and(|stem| stem == "consul"))
}

/// Copies `built_binary` to `target` unless `target` is already up to date. The copy is needed
/// because Cargo writes all feature variants to the same path.
fn copy_if_stale(built_binary: &Path, dir: &Path, target: &Path) -> io::Result<()> {
    std::fs::create_dir_all(dir)?;
    let source = std::fs::metadata(built_binary)?;
    if let Ok(copy) = std::fs::metadata(target)
        && copy.len() == source.len()
        && copy.modified()? > source.modified()?
    {
        return Ok(());
    }
    // Write a temporary file and rename it into place, because the previous copy of the binary may
    // still be running.
    let temp_path = dir.join(format!(".consul-{}", std::process::id()));
    std::fs::copy(built_binary, &temp_path)?;
    std::fs::rename(&temp_path, target)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_binary_in_cargo_messages() {
        let messages = r#"{"reason":"compiler-artifact","executable":null}
{"reason":"compiler-artifact","executable":"/x/target/debug/consul"}
{"reason":"build-finished","success":true}"#;
        assert_eq!(find_executable(messages), Some(PathBuf::from("/x/target/debug/consul")));
        assert_eq!(find_executable("{}"), None);
    }
}
