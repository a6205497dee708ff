//! Runs this program again in new user, PID, mount and network namespaces.
//!
//! The copy is process 1 there, so the kernel kills every agent when it exits, and the unnamed
//! network namespaces vanish with their last process. A reaper kills the copy when the original
//! exits, even after SIGKILL.

use std::os::unix::process::CommandExt;
use std::process::Stdio;

use product_tests::namespace;
use product_tests::random::Random;
use product_tests::reaper::Reaper;

/// Environment variable that marks the copy.
const INSIDE_ENV: &str = "CHAOS_SANDBOX";

const PID_NAMESPACE: [&str; 5] = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc"];

/// Requires the process ID as well as the variable, so that an inherited variable cannot make the
/// run change the host's network.
pub(crate) fn is_inside() -> bool {
    std::env::var_os(INSIDE_ENV).is_some() && std::process::id() == 1
}

/// Runs the copy with `args`. The logs and data directories are kept unless it passes.
pub(crate) fn run_inside(args: &[String]) -> Result<(), String> {
    check_firewall()?;
    let mut command = namespace::unprivileged_launcher()?;
    let name = format!("consul-chaos-{}-{:06}", std::process::id(), Random::fresh_seed());
    let dir = std::env::temp_dir().join(name);
    let mut run = || {
        std::fs::create_dir(&dir)?;
        let mut reaper = Reaper::start(None)?;
        command.args(PID_NAMESPACE).arg(std::env::current_exe()?).args(args);
        command.env(INSIDE_ENV, "1").env("TMPDIR", &dir).stdin(Stdio::null());
        let mut child = command.process_group(0).spawn()?;
        reaper.add_group(child.id())?;
        let status = child.wait()?;
        reaper.remove_group(child.id())?;
        if status.success() {
            std::fs::remove_dir_all(&dir)?;
        }
        std::io::Result::Ok(status.success())
    };
    match run() {
        Ok(true) => Ok(()),
        Ok(false) => Err(format!("The logs and data directories are in {}", dir.display())),
        Err(error) => Err(format!("cannot run in {}: {error}", dir.display())),
    }
}

fn check_firewall() -> Result<(), String> {
    let failed = |cause: &str| format!("the run needs iptables in a network namespace: {cause}");
    let mut probe = namespace::unprivileged_launcher()?;
    probe.args(["iptables", "-S"]).env("XTABLES_LOCKFILE", "/dev/null");
    let output = probe.output().map_err(|error| failed(&error.to_string()))?;
    let cause = String::from_utf8_lossy(&output.stderr);
    output.status.success().then_some(()).ok_or_else(|| failed(cause.trim()))
}
