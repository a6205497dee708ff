//! Applies a redirection with iptables, or with nftables where iptables is not installed.

use std::io::{ErrorKind, Write};
use std::net::{Ipv6Addr, UdpSocket};
use std::process::{Command, Stdio};

use rustix::io::Errno;

use super::nftables;
use super::rules::{Family, Redirection, removal_script};
use crate::input::describe_io_error;

// `--wait` waits for the lock that other programs take to change the rules.
const LIST: &[&str] = &["--wait", "-t", "nat", "-S"];
const RESTORE: &[&str] = &["--wait", "--noflush"];
const TEST: &[&str] = &["--wait", "--noflush", "--test"];

/// The packet filter of a network namespace.
pub(super) struct PacketFilter<'a> {
    /// Path of the namespace; empty for that of this process.
    pub(super) netns: &'a str,
    /// Value of `PATH`.
    pub(super) path: Option<&'a str>,
}

impl PacketFilter<'_> {
    pub(super) fn apply(&self, redirection: &Redirection) -> Result<(), String> {
        if self.is_installed("iptables") {
            self.apply_with_iptables(redirection)
        } else if self.is_installed("nft") {
            self.run("nft", &["-f", "-"], &nftables::script(redirection, has_ipv6())).map(drop)
        } else {
            Err("neither iptables nor nft is in the PATH; install one of them".to_owned())
        }
    }

    /// Applies the rules for IPv4 and IPv6. They are separate transactions, so the IPv6 rules are
    /// tested before the IPv4 rules are applied.
    fn apply_with_iptables(&self, redirection: &Redirection) -> Result<(), String> {
        let with_remedy =
            |error| format!("{error}; to let IPv6 bypass the proxy instead, add -exclude-ipv6");
        let ipv4 = redirection.script(Family::Ipv4, &self.run("iptables", LIST, "")?);
        let existing = self.run("ip6tables", LIST, "");
        let ipv6 = if has_ipv6() && !redirection.exclusions.ipv6 {
            Some(redirection.script(Family::Ipv6, &existing.map_err(with_remedy)?))
        } else {
            existing.ok().and_then(|existing| removal_script(&existing))
        };
        if let Some(script) = &ipv6 {
            // Test IPv4 first, so that an invalid flag, which fails for both families, is not
            // blamed on IPv6.
            self.run("iptables-restore", TEST, &ipv4)?;
            self.run("ip6tables-restore", TEST, script).map_err(with_remedy)?;
        }
        self.run("iptables-restore", RESTORE, &ipv4)?;
        if let Some(script) = &ipv6 {
            self.run("ip6tables-restore", RESTORE, script).map_err(with_remedy)?;
        }
        Ok(())
    }

    fn is_installed(&self, program: &str) -> bool {
        let output = self.command(program).arg("--version").output();
        !output.is_err_and(|error| error.kind() == ErrorKind::NotFound)
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command.envs(self.path.map(|path| ("PATH", path)));
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    /// Runs a program in the namespace and returns its output.
    fn run(&self, program: &str, args: &[&str], input: &str) -> Result<String, String> {
        let netns = format!("--net={}", self.netns);
        let (first, prefix): (_, &[&str]) = if self.netns.is_empty() {
            (program, &[])
        } else {
            ("nsenter", &[&netns, "--", program])
        };
        let mut child = self.command(first).args(prefix).args(args).spawn().map_err(|error| {
            format!("cannot run {first}: {}; install it", describe_io_error(&error))
        })?;
        let written = child.stdin.take().map(|mut stdin| stdin.write_all(input.as_bytes()));
        let output = child.wait_with_output().map_err(|error| describe_io_error(&error))?;
        if !output.status.success() {
            let errors = String::from_utf8_lossy(&output.stderr);
            let errors: Vec<&str> = errors.split_whitespace().collect();
            return Err(format!("{program} failed: {}", errors.join(" ")));
        }
        written.transpose().map_err(|error| describe_io_error(&error))?;
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

/// Returns `true` if the kernel supports IPv6. The current addresses do not matter, because an
/// interface may get one at any time.
fn has_ipv6() -> bool {
    let socket = UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0));
    !socket.is_err_and(|error| error.raw_os_error() == Some(Errno::AFNOSUPPORT.raw_os_error()))
}
