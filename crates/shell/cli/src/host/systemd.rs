//! The packaged systemd units.

use std::fmt;
use std::path::Path;
use std::time::{Duration, SystemTime};

use tokio::process::Command;

use crate::report::{Failure, ResultExt};

pub(super) const GATEWAY_UNIT: &str = "consul-gateway.service";

const UNIT_DIRECTORIES: [&str; 4] = [
    "/etc/systemd/system",
    "/usr/local/lib/systemd/system",
    "/usr/lib/systemd/system",
    "/lib/systemd/system",
];

/// Returns `true` if systemd runs, and `consul.service` is Proconsul's rather than Consul's.
pub(crate) fn has_packaged_units() -> bool {
    let read = |directory| std::fs::read_to_string(format!("{directory}/consul.service")).ok();
    Path::new("/run/systemd/system").is_dir()
        && UNIT_DIRECTORIES.iter().filter_map(read).any(|unit| unit.contains("Proconsul"))
}

pub(super) fn is_installed(unit: &str) -> bool {
    UNIT_DIRECTORIES.iter().any(|directory| Path::new(directory).join(unit).is_file())
}

/// Fails if an operator's unit or drop-in makes `consul.service` run another agent than the one
/// that the set-up configures.
pub(crate) fn check_agent_unit() -> Result<(), Failure> {
    let mut show = std::process::Command::new("systemctl");
    show.args(["show", "--property=ExecStart,User,FragmentPath,DropInPaths", "consul.service"]);
    let output = show.output().context("Error running systemctl")?;
    let text = String::from_utf8_lossy(&output.stdout);
    let property = |name: &str| {
        let mut values = text.lines().filter_map(|it| it.strip_prefix(name)?.strip_prefix('='));
        values.next().unwrap_or_default()
    };
    let fragment = property("FragmentPath");
    // A unit that was just copied into place may not be loaded yet. Enabling it loads it.
    if fragment.is_empty() {
        return Ok(());
    }
    let is_ours = std::fs::read_to_string(fragment).is_ok_and(|unit| unit.contains("Proconsul"));
    if is_ours && property("User") == "consul" && property("ExecStart").contains("/etc/consul.d") {
        return Ok(());
    }
    let files =
        if is_ours { format!("{fragment} {}", property("DropInPaths")) } else { fragment.into() };
    Err(Failure::new(format!(
        "consul.service is not the packaged unit, which runs as consul with /etc/consul.d, so \
         nothing was changed; move the file that overrides it away ({}), and run `sudo systemctl \
         daemon-reload`",
        files.trim_end()
    )))
}

/// A unit, or all instances of a template such as `consul-proxy@.service`.
pub(crate) struct Unit {
    name: String,
    /// Start of the journal entries to show, in seconds since the epoch. Older entries describe an
    /// earlier start.
    since: u64,
}

impl fmt::Display for Unit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

impl Unit {
    pub(super) fn new(name: &str) -> Self {
        let since = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        Self { name: name.to_owned(), since }
    }

    /// Returns the state that `systemctl` prints for `verb`.
    async fn state(&self, verb: &str) -> String {
        let output = Command::new("systemctl").args([verb, &self.name]).output().await;
        let text = output.map(|output| output.stdout).unwrap_or_default();
        String::from_utf8_lossy(&text).trim().to_owned()
    }

    pub(crate) async fn is_active(&self) -> bool {
        matches!(self.state("is-active").await.as_str(), "active" | "reloading")
    }

    pub(crate) async fn is_enabled(&self) -> bool {
        self.state("is-enabled").await == "enabled"
    }

    /// Returns `true` if the unit runs, is about to restart, or starts at boot.
    pub(crate) async fn is_in_use(&self) -> bool {
        self.is_enabled().await
            || !matches!(self.state("is-active").await.as_str(), "" | "inactive" | "failed")
    }

    pub(crate) async fn stop(&self) -> Result<(), Failure> {
        self.control("stop", &self.name.replace("@.", "@*.")).await
    }

    /// Keeps the unit from starting at boot, and stops it.
    pub(crate) async fn disable(&self) -> Result<(), Failure> {
        self.control("disable", &self.name).await?;
        self.stop().await
    }

    async fn control(&self, verb: &str, name: &str) -> Result<(), Failure> {
        let output = Command::new("systemctl").args([verb, name]).output().await;
        let output = output.context("Error running systemctl")?;
        if output.status.success() {
            return Ok(());
        }
        let reason = String::from_utf8_lossy(&output.stderr);
        let reason = reason.lines().next().unwrap_or_default().trim_end_matches('.');
        let event = if verb == "enable" { "start" } else { verb };
        Err(self.failure(&format!("did not {event}: {reason}")).await)
    }

    /// Starts the unit now and at every boot.
    pub(crate) async fn start(&self) -> Result<(), Failure> {
        // Run `enable` and `start` separately, because in some versions of systemd `enable --now`
        // succeeds although the unit fails to start.
        self.control("enable", &self.name).await?;
        self.control("start", &self.name).await
    }

    /// Waits until the unit stops, and returns the cause.
    pub(crate) async fn exited(&self) -> Failure {
        loop {
            tokio::time::sleep(Duration::from_millis(500)).await;
            if !self.is_active().await {
                return self.failure("stopped").await;
            }
        }
    }

    async fn failure(&self, event: &str) -> Failure {
        let Self { name, since } = self;
        let mut journal = Command::new("journalctl");
        journal.args(["--unit", name, "--lines=10", "--output=cat", &format!("--since=@{since}")]);
        let log = journal.output().await.map(|output| output.stdout).unwrap_or_default();
        Failure::new(format!(
            "{name} {event}. Fix the cause and repeat the command. From `sudo journalctl -u \
             {name}`:\n{}",
            String::from_utf8_lossy(&log).trim_end()
        ))
    }
}
