//! Stops a host's processes, and deletes the files that tie it to a cluster.

use std::fs::TryLockError;
use std::path::PathBuf;
use std::time::Duration;

use model::join::SIDECARS_DIRECTORY;
use tokio::time::{Instant, sleep};

use super::directory::Directory;
use super::layout::Host;
use super::record::{LOCK_FILE, RECORD_FILE};
use super::saved_tokens::is_only_listener;
use super::sidecar::MANUAL_DIRECTORY;
use super::systemd::{self, Unit};
use crate::report::Failure;

const AGENT_LOCK: &str = "agent.lock";
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const CONFIG_FILES: [&str; 3] = ["cluster-secrets.hcl", "cluster-https.hcl", "cluster.hcl"];
/// The entries that the agent and the set-up write to the data directory, except backups and the
/// files of a migration. Any other entry may be the operator's.
const DATA_FILES: &[&str] = &[
    "acl-tokens.json",
    AGENT_LOCK,
    model::agent_ca::DIRECTORY,
    "auto-config.json",
    model::agent_ca::DAMAGE_FILE,
    "checks",
    "cluster.json",
    "datacenter",
    "former-tokens.json",
    "gateway",
    "https",
    "mesh-state.json",
    "namespaces",
    "node-id",
    "node-partitions",
    "raft",
    "raft-voters.json",
    "registered-tags.json",
    "registered-tenancies.json",
    model::agent_ca::REMOVED_FILE,
    durable_file::mirror::REPLACED_DIRECTORY,
    "serf",
    "server_metadata.json",
    "services",
    SIDECARS_DIRECTORY,
    "xds-key",
    "xds-readers.json",
];

impl Host {
    /// Returns `true` if an agent holds the lock on the data directory.
    pub(crate) fn agent_is_running(&self) -> bool {
        let lock = self.data.open_file(AGENT_LOCK);
        lock.is_ok_and(|lock| matches!(lock.try_lock_shared(), Err(TryLockError::WouldBlock)))
    }

    /// Returns `true` if the agent's user and no other listens on `port`.
    ///
    /// While the agent is stopped, any local user could open its port and receive a token.
    pub(crate) fn agent_listens_on(&self, port: u16) -> bool {
        let tables = ["/proc/net/tcp", "/proc/net/tcp6"].map(std::fs::read_to_string);
        let sockets: String = tables.into_iter().flatten().collect();
        is_only_listener(&sockets, port, self.agent_uid)
    }

    /// Waits until the agent has exited, and returns `false` if it still runs after `timeout`.
    pub(crate) async fn wait_for_agent_exit(&self, timeout: Duration) -> bool {
        let deadline = Instant::now() + timeout;
        while self.agent_is_running() {
            if Instant::now() >= deadline {
                return false;
            }
            sleep(POLL_INTERVAL).await;
        }
        true
    }

    /// Stops the agent's unit. Fails if the agent runs in the foreground.
    pub(crate) async fn stop_agent(&self) -> Result<(), Failure> {
        if self.uses_systemd() {
            Unit::new("consul.service").stop().await?;
        }
        if self.agent_is_running() {
            return Err(Failure::new(
                "The agent runs in the foreground; press Ctrl-C there, and repeat this command",
            ));
        }
        Ok(())
    }

    /// Stops the sidecars, the gateway and the agent, and keeps them from starting at boot.
    pub(crate) async fn disable_units() -> Result<(), Failure> {
        let names = ["consul-proxy@", "consul-sidecar@", "consul-gateway", "consul"];
        for name in names.map(|name| format!("{name}.service")) {
            if systemd::is_installed(&name) {
                Unit::new(&name).disable().await?;
            }
        }
        Ok(())
    }

    /// Deletes the configuration, the keys and the data of a stopped agent. The record goes last,
    /// so that an interrupted command can continue.
    pub(crate) fn delete_files(&self) -> Result<(), Failure> {
        CONFIG_FILES.iter().try_for_each(|name| self.config.remove(name))?;
        if self.uses_systemd() {
            let manual = Directory::new(MANUAL_DIRECTORY.into(), None);
            let names = manual.names();
            let mut tokens = names.iter().filter(|name| name.ends_with(".token"));
            tokens.try_for_each(|name| manual.remove(name))?;
        }
        DATA_FILES.iter().try_for_each(|name| self.data.remove(name))?;
        self.data.remove(RECORD_FILE)
    }

    /// Lists what [`Self::delete_files`] would keep: other entries of the data directory, and the
    /// targets of symbolic links.
    pub(crate) fn kept_files(&self) -> Vec<PathBuf> {
        let kept = |name: &String| {
            let path = self.data.path().join(name);
            if DATA_FILES.contains(&name.as_str()) || name == LOCK_FILE || name == RECORD_FILE {
                path.read_link().ok()
            } else {
                Some(path)
            }
        };
        self.data.names().iter().filter_map(kept).collect()
    }
}
