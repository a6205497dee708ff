//! Runs a test in network and mount namespaces of its own, in which it may change routes, packet
//! filters and mounts without affecting the machine.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::{notice, prerequisite, programs};

/// Environment variable that holds the network namespace which the test process has left.
const OUTER_NAMESPACE_ENV: &str = "PRODUCT_TESTS_OUTER_NAMESPACE";

/// Programs that the tests run in a namespace, with their Debian packages.
const PROGRAMS: [(&str, &str); 5] = [
    ("ip", "iproute2"),
    ("iptables", "iptables"),
    ("nc", "netcat-openbsd"),
    ("nft", "nftables"),
    ("unshare", "util-linux"),
];

/// Flags of `unshare` for a test that may change packet filters and mounts.
const ROOT_FLAGS: [&str; 2] = ["--net", "--mount"];

/// Directories that only root has in its `PATH`.
const ROOT_DIRS: [&str; 2] = ["/usr/sbin", "/sbin"];

/// Installs the missing programs if this is root on Debian, and checks that [`isolate`] works.
pub fn prepare() -> Result<(), String> {
    programs::install_as_root(&missing_packages())?;
    check_isolation()
}

fn missing_packages() -> Vec<&'static str> {
    let is_installed = |program: &str| {
        programs::is_installed(program)
            || ROOT_DIRS.iter().any(|dir| Path::new(dir).join(program).is_file())
    };
    let missing = PROGRAMS.iter().filter(|(program, _)| !is_installed(program));
    missing.map(|(_, package)| *package).collect()
}

fn check_isolation() -> Result<(), String> {
    let missing = missing_packages().join(" ");
    if !missing.is_empty() {
        return Err(format!("tests that filter packets need these packages: {missing}"));
    }
    probe(&ROOT_FLAGS, "ip link set lo up && iptables -t nat -S").map_err(|cause| {
        format!("tests that filter packets need root, to use iptables in a namespace: {cause}")
    })
}

/// Runs the calling test again in a new process and new namespaces, where `body` is called with
/// only the loopback interface up. Skips the test if the machine does not allow this.
pub fn isolate(body: impl FnOnce()) {
    if is_isolated() {
        return body();
    }
    match check_isolation() {
        Ok(()) => run_again(unshare(&ROOT_FLAGS)),
        Err(cause) => project::skip(&cause),
    }
}

/// Like [`isolate`], but needs no privileges where user namespaces are allowed.
pub fn isolate_unprivileged(body: impl FnOnce()) {
    if is_isolated() {
        return body();
    }
    run_again(unprivileged_launcher().unwrap_or_else(|cause| project::skip(&cause)));
}

/// Returns a command that runs its arguments in the namespaces of [`isolate_unprivileged`].
pub fn unprivileged_launcher() -> Result<Command, String> {
    const USER_FLAGS: [&str; 4] = ["--user", "--map-root-user", "--net", "--mount"];
    const SCRIPT: &str = "nsenter --net --target $$ ip link add type veth \
                          && ip link add type bridge && mount -t tmpfs probe /tmp";
    match probe(&USER_FLAGS, SCRIPT) {
        Ok(()) => Ok(unshare(&USER_FLAGS)),
        Err(_) if probe(&ROOT_FLAGS, SCRIPT).is_ok() => Ok(unshare(&ROOT_FLAGS)),
        Err(cause) => Err(format!(
            "this test needs user namespaces (or root), veth, util-linux, mount and ip: {cause}"
        )),
    }
}

fn current_namespace() -> PathBuf {
    std::fs::read_link("/proc/self/ns/net").unwrap_or_default()
}

/// Returns `true`, and brings up the loopback interface, in a process that [`unshare`] started.
pub(crate) fn is_isolated() -> bool {
    let Some(outer) = std::env::var_os(OUTER_NAMESPACE_ENV) else { return false };
    assert_ne!(current_namespace(), outer, "the test is not in a new network namespace");
    shell("ip link set lo up");
    true
}

fn unshare(flags: &[&str]) -> Command {
    let path = format!("{}:{}", std::env::var("PATH").unwrap_or_default(), ROOT_DIRS.join(":"));
    let mut command = Command::new("unshare");
    command.args(flags).arg("--").env("PATH", path).env(OUTER_NAMESPACE_ENV, current_namespace());
    command
}

fn probe(flags: &[&str], script: &str) -> Result<(), String> {
    let output = unshare(flags).args(["sh", "-c", script]).output().map_err(|e| e.to_string())?;
    let error = String::from_utf8_lossy(&output.stderr).trim().replace('\n', "; ");
    if output.status.success() { Ok(()) } else { Err(error) }
}

fn run_again(mut launcher: Command) {
    // The test harness names each thread after its test.
    let test = std::thread::current().name().unwrap_or_default().to_owned();
    let output = std::env::current_exe().and_then(|program| {
        let arguments = ["--exact", &test, "--include-ignored", "--nocapture"];
        launcher.arg(program).args(arguments).output()
    });
    let output = output.unwrap_or_else(|error| panic!("cannot start {test} again: {error}"));
    let [stdout, stderr] = [&output.stdout, &output.stderr].map(|out| String::from_utf8_lossy(out));
    if let Some(reason) = find_skip_reason(&stderr) {
        project::skip(reason);
    }
    assert!(output.status.success() && stdout.contains(" 1 passed"), "{stdout}\n{stderr}");
    notice::find_measurements(&stdout).for_each(notice::print_measurement);
}

/// Returns the reason of a skip if that is the first panic in a test's output.
fn find_skip_reason(stderr: &str) -> Option<&str> {
    let (_, panic) = stderr.split_once(" panicked at ")?;
    panic.lines().nth(1)?.strip_prefix(project::SKIP_PREFIX)
}

/// Runs a script that must succeed, and returns its output.
#[track_caller]
pub fn shell(script: &str) -> String {
    prerequisite::programs_in(script);
    match Command::new("sh").args(["-ec", script]).output() {
        Ok(output) if output.status.success() => String::from_utf8_lossy(&output.stdout).into(),
        outcome => panic!("{script}: {outcome:?}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skip_does_not_hide_an_earlier_failure() {
        let skip = format!("thread 'a' panicked at a.rs:1:1:\n{}no jq\n", project::SKIP_PREFIX);
        let failure = "thread 'b' panicked at b.rs:1:1:\nassertion failed\n";
        assert_eq!(find_skip_reason(&format!("{skip}{failure}")), Some("no jq"));
        assert_eq!(find_skip_reason(&format!("{failure}{skip}")), None);
    }
}
