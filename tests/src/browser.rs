//! A real browser, driven by the scripts in `tests/browser/` over three clusters. What they need is
//! installed where that is ours to do, and named where it is not.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::agent::{Agent, Plan};
use crate::programs::{found, install_as_root, install_node_modules, is_there, run};
use crate::project;
use crate::scratch::Scratch;
use crate::tell;

/// The environment variable that names another Chromium.
const OVERRIDE: &str = "CHROMIUM";
/// The secret of a token with all rights, in the cluster that checks tokens.
const TOKEN: &str = "5b1c2d3e-4f50-4617-8293-a4b5c6d7e8f9";
/// What the browser is called, on Debian and elsewhere.
const BROWSERS: [&str; 4] = ["chromium", "chromium-browser", "google-chrome", "chrome"];

/// A browser and the programs that drive it.
#[derive(Debug, Clone)]
pub struct Browser {
    chromium: PathBuf,
    folder: PathBuf,
}

/// Finds the browser, and installs what is missing if this is Debian and we are root. The error
/// says in one line what is missing and how to get it.
pub fn prepare() -> Result<Browser, String> {
    install_as_root(&missing_packages())?;
    let chromium = chromium().ok_or(
        "the tests of the web UI need Chromium: on Debian, apt-get install chromium; elsewhere, \
         name one with CHROMIUM=PATH",
    )?;
    if !is_there("node") || !is_there("npm") {
        return Err("the tests of the web UI need Node.js 18 or newer with npm: on Debian, \
                    apt-get install nodejs npm"
            .to_owned());
    }
    let folder = project::root().join("tests/browser");
    install_node_modules(&folder)?;
    Ok(Browser { chromium, folder })
}

impl Browser {
    /// Checks the types of all scripts, those that browsers get included.
    pub fn check_types(&self) -> Result<(), String> {
        run(Command::new("npm").args(["run", "--silent", "types"]).current_dir(&self.folder))
    }

    /// Runs one of the scripts over three clusters, which end with it. The third one checks tokens.
    pub fn run(&self, script: &str, arguments: &[String], consul: &Path) -> Result<(), String> {
        let scratch = Scratch::new("browser").map_err(|e| format!("cannot make a folder: {e}"))?;
        let start = |node: &str, datacenter: &str, more: &str| {
            let mut plan = Plan::new(consul, node, datacenter);
            plan.more = format!("ui_config {{ enabled = true }}\n{more}");
            Agent::start(&scratch, plan)
        };
        let guarded = format!(
            "acl {{ enabled = true default_policy = \"deny\" tokens {{ initial_management = \"{TOKEN}\" }} }}"
        );
        let clusters = [
            start("server-01", "dc1", "")?,
            start("server-02", "dc2", "")?,
            start("server-03", "dc3", &guarded)?,
        ];
        let [first, second, third] =
            clusters.each_ref().map(|agent| format!("http://127.0.0.1:{}", agent.plan.http));
        let mut node = Command::new("node");
        node.arg("--test-reporter=spec")
            .arg(self.folder.join(script))
            .args(arguments)
            .current_dir(project::root());
        node.env("CLUSTER_01", first).env("CLUSTER_02", second).env("CHROMIUM", &self.chromium);
        node.env("CLUSTER_03", third).env("CLUSTER_03_TOKEN", TOKEN);
        let outcome = run(&mut node);
        if outcome.is_err() {
            drop(scratch.leave_folder());
            tell(&format!("The logs of both servers are in {}", scratch.folder().display()));
        }
        outcome
    }
}

/// The packages of Debian that have what is not here yet.
fn missing_packages() -> Vec<&'static str> {
    let wanted = [
        ("chromium", chromium().is_some()),
        ("nodejs", is_there("node")),
        ("npm", is_there("npm")),
    ];
    wanted.into_iter().filter(|(_, is_there)| !is_there).map(|(package, _)| package).collect()
}

fn chromium() -> Option<PathBuf> {
    let named = std::env::var_os(OVERRIDE).map(PathBuf::from);
    named.or_else(|| BROWSERS.into_iter().find_map(found))
}
