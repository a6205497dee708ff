//! `serf/managed.json`: the servers that manage this agent's gossip keys.
//!
//! While the file lists servers, the agent refuses changes to its keyring from gossip, also between
//! a restart and its first contact with a server. The file holds no secret.

use std::{
    fs::DirBuilder,
    net::SocketAddr,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

use config::AgentConfig;
use serde::{Deserialize, Serialize};

use crate::storage::small_file;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct KeyServers {
    /// The revision of the keys, so that a server without a leader cannot bring back older ones.
    pub(crate) revision: u64,
    /// RPC addresses.
    pub(crate) servers: Vec<SocketAddr>,
}

impl KeyServers {
    /// Returns `None` for an agent that does not fetch its keys.
    pub(crate) fn path(config: &AgentConfig) -> Option<PathBuf> {
        let directory = config.state_dir().filter(|_| config.agent_ca.is_some())?;
        Some(directory.join("serf/managed.json"))
    }

    /// Reads the file. A damaged one counts as missing, and the next response replaces it.
    pub(crate) fn load(config: &AgentConfig) -> Self {
        let text = Self::path(config).and_then(|path| small_file::read(&path).ok());
        text.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default()
    }

    pub(crate) fn save(&self, path: &Path) -> Result<(), String> {
        if let Some(directory) = path.parent() {
            let created = DirBuilder::new().recursive(true).mode(0o700).create(directory);
            created.map_err(|error| format!("{}: {error}", directory.display()))?;
        }
        let text = serde_json::to_string(self).map_err(|error| error.to_string())?;
        small_file::replace(path, &text).map_err(|error| error.to_string())
    }
}
