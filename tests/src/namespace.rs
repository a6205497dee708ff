//! Runs a test in network and mount namespaces of its own, in which it may change routes, packet
//! filters and mounts without affecting the machine.

use std::process::Command;

use crate::{print_notice, programs};

/// Environment variable that holds the network namespace which the test process has left.
const OUTER_NAMESPACE_ENV: &str = "PRODUCT_TESTS_OUTER_NAMESPACE";

/// Programs that the tests run in a namespace, with their Debian packages.
const PROGRAMS: [(&str, &str); 3] =
    [("ip", "iproute2"), ("iptables", "iptables"), ("unshare", "util-linux")];

/// Installs the missing programs if this is root on Debian.
pub fn prepare() -> Result<(), String> {
    let missing = PROGRAMS.iter().filter(|(program, _)| !programs::is_installed(program));
    programs::install_as_root(&missing.map(|(_, package)| *package).collect::<Vec<_>>())
}

/// Runs the calling test again in a new process and new namespaces, where `body` is called with
/// only the loopback interface up. Prints a notice instead if the machine does not allow this.
pub fn isolate(body: impl FnOnce()) {
    let current = std::fs::read_link("/proc/self/ns/net").unwrap_or_default();
    if let Some(outer) = std::env::var_os(OUTER_NAMESPACE_ENV) {
        assert_ne!(current, outer, "the test is not in a new network namespace");
        shell("ip link set lo up");
        return body();
    }
    let unshare = || {
        let mut command = Command::new("unshare");
        command.args(["--net", "--mount", "--"]);
        command
    };
    let probe = unshare().args(["sh", "-c", "ip link set lo up && iptables -t nat -S"]).output();
    if !probe.is_ok_and(|output| output.status.success()) {
        return print_notice("skipped: network namespaces need root, unshare, ip and iptables");
    }
    // The test harness names each thread after its test.
    let test = std::thread::current().name().unwrap_or_default().to_owned();
    let output = std::env::current_exe().and_then(|program| {
        let arguments = ["--exact", &test, "--nocapture"];
        unshare().arg(program).args(arguments).env(OUTER_NAMESPACE_ENV, current).output()
    });
    let output = output.unwrap_or_else(|error| panic!("cannot start {test} again: {error}"));
    let [stdout, stderr] = [&output.stdout, &output.stderr].map(|out| String::from_utf8_lossy(out));
    assert!(output.status.success() && stdout.contains(" 1 passed"), "{stdout}\n{stderr}");
}

/// Runs a script that must succeed, and returns its output.
#[track_caller]
pub fn shell(script: &str) -> String {
    match Command::new("sh").args(["-ec", script]).output() {
        Ok(output) if output.status.success() => String::from_utf8_lossy(&output.stdout).into(),
        outcome => panic!("{script}: {outcome:?}"),
    }
}
