//! The packaged systemd units.

use std::path::Path;
use std::time::{Duration, SystemTime};

use tokio::process::Command;

use crate::report::{Failure, ResultExt};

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

pub(super) struct Unit {
    name: String,
    /// Start of the journal entries to show, in seconds since the epoch. Older entries describe an
    /// earlier start.
    since: u64,
}

impl Unit {
    pub(super) fn new(name: &str) -> Self {
        let since = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        Self { name: name.to_owned(), since }
    }

    pub(super) async fn is_active(&self) -> bool {
        let output = Command::new("systemctl").args(["is-active", &self.name]).output().await;
        output.is_ok_and(|output| output.status.success())
    }

    /// Starts the unit now and at every boot.
    pub(super) async fn start(&self) -> Result<(), Failure> {
        // Run `enable` and `start` separately, because in some versions of systemd `enable --now`
        // succeeds although the unit fails to start.
        for verb in ["enable", "start"] {
            let output = Command::new("systemctl").args([verb, &self.name]).output().await;
            let output = output.context("Error running systemctl")?;
            if !output.status.success() {
                let reason = String::from_utf8_lossy(&output.stderr);
                let reason = reason.lines().next().unwrap_or_default().trim_end_matches('.');
                return Err(self.failure(&format!("did not start: {reason}")).await);
            }
        }
        Ok(())
    }

    /// Waits until the unit stops, and returns the cause.
    pub(super) async fn exited(&self) -> Failure {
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
            "{name} {event}. Fix the cause and repeat the command. From `journalctl -u {name}`:\n{}",
            String::from_utf8_lossy(&log).trim_end()
        ))
    }
}
