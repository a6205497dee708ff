//! How the servers of the cluster are, as the leader sees them.

use std::{collections::BTreeMap, time::Duration};

use model::{Str, Timestamp};
use serde::{Deserialize, Serialize};

use crate::{Server, ServerStatus};

/// One server of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerHealth {
    /// Who it is, and what it is to the others.
    pub server: ServerStatus,
    /// The official release that it is compatible with.
    pub version: Str,
    /// The metadata of its node.
    pub meta: BTreeMap<Str, Str>,
    /// Whether the leader has heard from it lately, and it is not far behind.
    pub is_healthy: bool,
    /// Since when that is so.
    pub stable_since: Timestamp,
    /// How long ago it and the leader have heard from each other.
    pub last_contact: Duration,
    /// The term of the last entry of its log.
    pub last_term: u64,
    /// The index of the last entry of its log.
    pub last_index: u64,
}

impl Server {
    /// The health of all servers. The only one is well as long as it answers and leads.
    pub(crate) fn health(&self) -> Vec<ServerHealth> {
        let status = self.status();
        let (meta, stable_since) = (self.own_node().meta, self.leads_since());
        let last_term = self.consensus().leadership().borrow().term;
        let health = |server: ServerStatus| ServerHealth {
            is_healthy: server.is_leader,
            server,
            version: self.options().version.into(),
            meta: BTreeMap::clone(&meta),
            stable_since,
            last_contact: Duration::ZERO,
            last_term,
            last_index: status.index,
        };
        status.servers.into_iter().map(health).collect()
    }
}
