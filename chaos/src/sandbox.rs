//! Runs this program again in new user, PID, mount and network namespaces.
//!
//! The copy is process 1 there, so the kernel kills every agent when it exits, and the unnamed
//! network namespaces vanish with their last process. A reaper kills the copy and removes the
//! run's directory when the original exits, even after SIGKILL.

use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use product_tests::random::Random;
use product_tests::reaper::Reaper;

const REQUIREMENTS: &str = "chaos needs Linux with user namespaces (or root) and veth, \
                            `unshare` and `nsenter` from util-linux, and `ip` from iproute2";

/// Environment variable that marks the copy.
const INSIDE_ENV: &str = "CHAOS_SANDBOX";

const UNSHARE_FLAGS: [&str; 7] =
    ["--user", "--map-root-user", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"];

/// Requires the process ID as well as the variable, so that an inherited variable cannot make the
/// run change the host's network.
pub(crate) fn is_inside() -> bool {
    std::env::var_os(INSIDE_ENV).is_some() && std::process::id() == 1
}

/// Runs the copy with `args`. The logs and data directories are kept if it fails.
pub(crate) fn run_inside(args: &[String]) -> Result<(), String> {
    check_requirements()?;
    let name = format!("consul-chaos-{}-{:06}", std::process::id(), Random::fresh_seed());
    let dir = std::env::temp_dir().join(name);
    let run = || {
        std::fs::create_dir(&dir)?;
        let mut reaper = Reaper::start(Some(&dir))?;
        let mut command = unshare();
        command.arg(std::env::current_exe()?).args(args).env(INSIDE_ENV, "1").env("TMPDIR", &dir);
        let mut child = command.process_group(0).spawn()?;
        reaper.add_group(child.id())?;
        let status = child.wait()?;
        reaper.remove_group(child.id())?;
        if !status.success() {
            reaper.keep_dir()?;
        }
        std::io::Result::Ok(status.success())
    };
    match run() {
        Ok(true) => Ok(()),
        Ok(false) => Err(format!("The logs and data directories are in {}", dir.display())),
        Err(error) => Err(format!("cannot run in {}: {error}", dir.display())),
    }
}

fn check_requirements() -> Result<(), String> {
    let probe = ["nsenter", "--target", "1", "--net", "ip", "link", "add", "type", "veth"];
    let output = unshare().args(probe).output().map_err(|e| format!("{REQUIREMENTS}: {e}"))?;
    let cause = String::from_utf8_lossy(&output.stderr);
    output.status.success().then_some(()).ok_or_else(|| format!("{REQUIREMENTS}: {}", cause.trim()))
}

fn unshare() -> Command {
    // Distributions install `ip` in directories that only root has in its PATH.
    let path = format!("{}:/usr/sbin:/sbin", std::env::var("PATH").unwrap_or_default());
    let mut command = Command::new("unshare");
    command.args(UNSHARE_FLAGS).env("PATH", path).stdin(Stdio::null());
    command
}
