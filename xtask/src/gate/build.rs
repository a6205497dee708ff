//! Builds every test binary, and the `consul` binary that the tests start, in a single cargo
//! invocation.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::Value;

use crate::step;

/// The development tools, each in a directory of its name. All their tests count as slow, because
/// the default run would spend more time compiling them than running them.
const TOOLS: [&str; 5] = ["bench", "chaos", "fuzz", SIMULATION, "xtask"];
pub(super) const SIMULATION: &str = "sim";

/// The packages of a build.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    /// All except the development tools.
    Product,
    ProductAndSimulation,
    Workspace,
}

impl Scope {
    /// Returns `true` if the build includes the file or directory at `path` in the repository.
    pub(super) fn includes(self, path: &str) -> bool {
        let dir = path.split('/').next().unwrap_or(path);
        match self {
            Self::Product => !TOOLS.contains(&dir),
            Self::ProductAndSimulation => dir == SIMULATION || !TOOLS.contains(&dir),
            Self::Workspace => true,
        }
    }
}

/// A compiled test binary.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Suite {
    /// The package directory relative to the workspace root, such as `crates/pure/model`.
    pub(super) package: String,
    /// `lib`, or the name of the binary or integration test.
    pub(super) target: String,
    /// The last part of `package` with `target`, such as `model/lib`.
    pub(super) name: String,
    pub(super) executable: PathBuf,
    /// The package's own programs, whose paths cargo compiles into an integration test.
    pub(super) programs: Vec<PathBuf>,
}

impl Suite {
    pub(super) fn new(package: &str, target: &str, executable: PathBuf) -> Self {
        let name = format!("{}/{target}", package.rsplit('/').next().unwrap_or(package));
        let (package, target) = (package.to_owned(), target.to_owned());
        Self { package, target, name, executable, programs: Vec::new() }
    }

    pub(super) fn is_tool(&self) -> bool {
        !Scope::Product.includes(&self.package)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Artifacts {
    /// The `consul` binary. It has failpoints, which the `test-features` crate enables.
    pub(super) consul: PathBuf,
    pub(super) suites: Vec<Suite>,
}

impl Artifacts {
    /// Returns a command that runs one of the test binaries in `tests/tests/`.
    pub(super) fn end_to_end_command(&self, target: &str) -> Result<Command, String> {
        let mut suites = self.suites.iter();
        let suite = suites.find(|suite| suite.package == "tests" && suite.target == target);
        Ok(Command::new(&suite.ok_or("the end-to-end tests were not built")?.executable))
    }
}

/// Builds all targets in `scope` with one set of features.
pub(super) fn run(root: &Path, scope: Scope) -> Result<Artifacts, String> {
    let mut cargo = step::cargo_command(&["build", "--workspace", "--all-targets", "--locked"]);
    let excluded = TOOLS.iter().filter(|tool| !scope.includes(tool));
    cargo.args(excluded.map(|tool| format!("--exclude={tool}")));
    cargo.arg("--message-format=json-render-diagnostics").stderr(Stdio::inherit());
    let output = cargo.output().map_err(|e| format!("build: cannot start cargo: {e}"))?;
    if !output.status.success() {
        return Err(format!("\nbuild: failed ({})", output.status));
    }
    parse_artifacts(&String::from_utf8_lossy(&output.stdout), root)
}

/// Extracts the built executables from cargo's JSON messages (one object per line).
fn parse_artifacts(messages: &str, root: &Path) -> Result<Artifacts, String> {
    let (mut consul, mut suites, mut programs) = (None, Vec::new(), Vec::new());
    for message in messages.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok()) {
        let Some(executable) = message["executable"].as_str().map(PathBuf::from) else { continue };
        let name = message["target"]["name"].as_str().unwrap_or_default();
        let kind = &message["target"]["kind"][0];
        let manifest = Path::new(message["manifest_path"].as_str().unwrap_or_default());
        let package = manifest.parent().and_then(|folder| folder.strip_prefix(root).ok());
        let package = package.ok_or_else(|| format!("{name} is not in {}", root.display()))?;
        let package = package.display().to_string();
        if message["profile"]["test"] == true {
            let target = if kind == "lib" { "lib" } else { name };
            suites.push((Suite::new(&package, target, executable), kind == "test"));
        } else if kind == "bin" {
            consul = consul.or_else(|| (name == "consul").then(|| executable.clone()));
            programs.push((package, executable));
        }
    }
    // Cargo reports the targets in the order in which they finish.
    programs.sort();
    suites.sort_by_key(|(suite, _)| suite.name.clone());
    let add_programs = |(mut suite, is_integration): (Suite, bool)| {
        let own =
            programs.iter().filter(|(package, _)| is_integration && *package == suite.package);
        suite.programs = own.map(|(_, program)| program.clone()).collect();
        suite
    };
    let suites = suites.into_iter().map(add_programs).collect();
    Ok(Artifacts { consul: consul.ok_or("cargo did not build the consul binary")?, suites })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn distinguishes_test_binaries_from_product() {
        let message = |name: &str, kind: &str, test: bool, executable: Option<&str>| {
            let target = json!({"name": name, "kind": [kind]});
            json!({"manifest_path": "/p/c/Cargo.toml", "target": target, "profile": {"test": test},
                "executable": executable})
            .to_string()
        };
        let messages = [
            message("model", "lib", false, None),
            message("model", "lib", true, Some("/t/model-1")),
            message("consul", "bin", false, Some("/t/consul")),
            message("consul", "bin", true, Some("/t/consul-2")),
            message("docs", "test", true, Some("/t/docs-3")),
        ];
        let suite = |target, executable: &str| Suite::new("c", target, executable.into());
        let docs = Suite { programs: vec!["/t/consul".into()], ..suite("docs", "/t/docs-3") };
        let suites = vec![suite("consul", "/t/consul-2"), docs, suite("lib", "/t/model-1")];
        let found = parse_artifacts(&messages.join("\n"), Path::new("/p"));
        assert_eq!(found, Ok(Artifacts { consul: "/t/consul".into(), suites }));
        assert!(parse_artifacts(&messages[1], Path::new("/p")).is_err());
    }
}
