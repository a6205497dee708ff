//! Identities of servers and clusters.

use std::{
    fmt,
    sync::atomic::{AtomicBool, Ordering},
};

use model::Str;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::rt;

/// A server in the Raft configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerInfo {
    /// Random ID of the server's log. A server whose disk was wiped gets a new one, so it cannot
    /// vote twice in a term.
    pub raft_id: u64,
    /// Empty in a configuration that an earlier release wrote.
    pub node_id: Str,
    /// Empty in a configuration that an earlier release wrote.
    pub name: Str,
    /// Last known `host:port` of the server's RPC listener.
    pub address: String,
}

impl fmt::Display for ServerInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "server \"{}\" at {}", self.name, self.address)
    }
}

/// Identifier of one Raft history. Logs of different clusters have equal terms and indexes with
/// different content, which Raft cannot detect, so every message carries this ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ClusterId(u64);

impl ClusterId {
    pub fn random() -> Self {
        Self(rt::random())
    }

    /// Derives the ID of the cluster that `servers` bootstrap together, in any order.
    pub fn of(servers: &[ServerInfo]) -> Self {
        Self(0).mixed_with(servers.iter().map(|server| server.raft_id))
    }

    /// Derives the ID of the cluster that one server bootstrapped alone. Such a log stores no
    /// cluster ID, and neither do the logs of earlier releases.
    pub(crate) fn of_single(raft_id: u64) -> Self {
        Self(0).mixed_with([raft_id])
    }

    /// Hashes a set of Raft IDs into this ID with SplitMix64. The result identifies existing
    /// clusters, so the function must never change.
    pub(crate) fn mixed_with(self, raft_ids: impl IntoIterator<Item = u64>) -> Self {
        let mut raft_ids: Vec<u64> = raft_ids.into_iter().collect();
        raft_ids.sort_unstable();
        Self(raft_ids.into_iter().fold(self.0, |hash, raft_id| {
            let z = (hash ^ raft_id).wrapping_add(0x9e37_79b9_7f4a_7c15);
            let z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
            let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
            z ^ (z >> 31)
        }))
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// The ID of the cluster that this server belongs to. Only a recovery changes it once it is set.
#[derive(Debug)]
pub(crate) struct CurrentCluster {
    id: Mutex<Option<ClusterId>>,
    is_changing: AtomicBool,
}

/// A move to another cluster, during which no Raft message is sent or accepted.
pub(crate) struct ClusterChange<'a>(&'a CurrentCluster);

impl CurrentCluster {
    pub(crate) const fn new(id: Option<ClusterId>) -> Self {
        Self { id: Mutex::new(id), is_changing: AtomicBool::new(false) }
    }

    pub(crate) fn get(&self) -> Option<ClusterId> {
        *self.id.lock()
    }

    /// Like [`Self::get`], but fails during a [`ClusterChange`].
    pub(crate) fn for_message(&self) -> Result<Option<ClusterId>, &'static str> {
        let id = self.get();
        if self.is_changing.load(Ordering::SeqCst) {
            return Err("the server is entering a recovered cluster");
        }
        Ok(id)
    }

    pub(crate) fn set(&self, id: ClusterId) {
        *self.id.lock() = Some(id);
    }

    /// Returns `None` if another change is in progress, or has already replaced `former`.
    pub(crate) fn begin_change(&self, former: ClusterId) -> Option<ClusterChange<'_>> {
        if self.is_changing.swap(true, Ordering::SeqCst) {
            return None;
        }
        let change = ClusterChange(self);
        (self.get() == Some(former)).then_some(change)
    }
}

impl Drop for ClusterChange<'_> {
    fn drop(&mut self) {
        self.0.is_changing.store(false, Ordering::SeqCst);
    }
}

/// The facts that other servers need in order to bootstrap with this server or to add it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaftIdentity {
    pub server: ServerInfo,
    /// `None` until the server bootstraps or a cluster contacts it.
    pub cluster_id: Option<ClusterId>,
    /// `true` if the log holds an entry or a vote.
    pub has_log: bool,
    /// Highest apply version that the server supports.
    pub max_apply_version: u32,
    /// Voters in the server's latest configuration.
    pub voters: Vec<ServerInfo>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn derived_cluster_id_is_stable_and_ignores_order() {
        let server = |raft_id| ServerInfo { raft_id, ..ServerInfo::default() };
        assert_eq!(ClusterId::of_single(0).to_string(), "e220a8397b1dcdaf");
        assert_eq!(ClusterId::of(&[server(7)]), ClusterId::of_single(7));
        assert_eq!(ClusterId::of(&[server(1), server(2)]), ClusterId::of(&[server(2), server(1)]));
        assert_ne!(ClusterId::of(&[server(1), server(2)]), ClusterId::of(&[server(1), server(3)]));
    }
}
