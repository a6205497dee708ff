//! Runs the browser scripts in `tests/browser/` against three clusters. Missing dependencies are
//! installed where possible and reported otherwise.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::agent::{Agent, AgentSpec};
use crate::print_notice;
use crate::programs::{
    find_in_path, install_as_root, install_node_modules, is_installed, lock, run,
};
use crate::project;
use crate::scratch::Scratch;

/// Environment variable that overrides the path of Chromium.
const CHROMIUM_ENV: &str = "CHROMIUM";
/// Secret of the management token of the cluster with ACLs enabled.
const MANAGEMENT_TOKEN: &str = "5b1c2d3e-4f50-4617-8293-a4b5c6d7e8f9";
/// Executable names of the browser, in search order.
const BROWSERS: [&str; 4] = ["chromium", "chromium-browser", "google-chrome", "chrome"];

/// Browser test runner, holding the paths of Chromium and the test script directory.
#[derive(Debug, Clone)]
pub struct Browser {
    chromium: PathBuf,
    dir: PathBuf,
}

/// Locates the browser, installing missing packages when running as root on Debian. The one-line
/// error explains how to install anything still missing.
pub fn prepare() -> Result<Browser, String> {
    let dir = project::path("tests/browser");
    let _lock = lock(&dir)?;
    install_as_root(&missing_packages())?;
    let chromium = find_chromium().ok_or(
        "the web UI tests need Chromium: on Debian, apt-get install chromium; elsewhere, set \
         CHROMIUM=PATH",
    )?;
    if !is_installed("node") || !is_installed("npm") {
        return Err(
            "the web UI tests need Node.js 18 or newer with npm: on Debian, apt-get install \
             nodejs npm"
                .to_owned(),
        );
    }
    install_node_modules(&dir)?;
    Ok(Browser { chromium, dir })
}

/// Type-checks the browser test scripts and the JavaScript that the web UI serves.
pub fn check_types() -> Result<(), String> {
    let dir = project::path("tests/browser");
    install_node_modules(&dir)?;
    run(Command::new("npm").args(["run", "--silent", "types"]).current_dir(dir))
}

impl Browser {
    /// Returns the shell line that runs `script`, for a test that has clusters of its own.
    pub fn shell_line(&self, script: &str) -> String {
        let script = self.dir.join(script);
        format!("{CHROMIUM_ENV}='{}' node '{}'", self.chromium.display(), script.display())
    }

    /// Runs the browser test `script` against three temporary clusters. The third cluster has ACLs
    /// enabled. The script runs in its own directory.
    pub fn run(&self, script: &str, arguments: &[String], consul: &Path) -> Result<(), String> {
        let scratch = Scratch::new("browser")
            .map_err(|e| format!("cannot create a temporary directory: {e}"))?;
        let start = |node: &str, datacenter: &str, extra_hcl: &str| {
            let mut spec = AgentSpec::new(consul, node, datacenter);
            spec.extra_hcl = format!("ui_config {{ enabled = true }}\n{extra_hcl}");
            Agent::start(&scratch, spec)
        };
        let acl_config = format!(
            "acl {{ enabled = true default_policy = \"deny\" tokens {{ initial_management = \"{MANAGEMENT_TOKEN}\" }} }}"
        );
        let clusters = [
            start("server-01", "dc1", "")?,
            start("server-02", "dc2", "")?,
            start("server-03", "dc3", &acl_config)?,
        ];
        let [first, second, third] =
            clusters.each_ref().map(|agent| format!("http://127.0.0.1:{}", agent.spec.http_port));
        let mut node = Command::new("node");
        node.arg("--test-reporter=spec")
            .arg(self.dir.join(script))
            .args(arguments)
            .current_dir(&self.dir);
        node.env("CLUSTER_01", first).env("CLUSTER_02", second).env("CHROMIUM", &self.chromium);
        node.env("CLUSTER_03", third).env("CLUSTER_03_TOKEN", MANAGEMENT_TOKEN);
        node.env("CONSUL_BINARY", consul);
        let outcome = run(&mut node);
        if outcome.is_err() {
            drop(scratch.keep_dir());
            print_notice(&format!("Server logs are in {}", scratch.dir().display()));
        }
        outcome
    }
}

/// Returns the required Debian packages that are not installed.
fn missing_packages() -> Vec<&'static str> {
    let packages = [
        ("chromium", find_chromium().is_some()),
        ("nodejs", is_installed("node")),
        ("npm", is_installed("npm")),
    ];
    packages.into_iter().filter(|(_, installed)| !installed).map(|(package, _)| package).collect()
}

fn find_chromium() -> Option<PathBuf> {
    let from_env = project::path_in_variable(CHROMIUM_ENV);
    from_env.or_else(|| BROWSERS.into_iter().find_map(find_in_path))
}
