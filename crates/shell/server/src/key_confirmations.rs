//! The revisions of the gossip keyring that agents have confirmed to this server.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use metrics::CacheSize;
use model::Str;
use parking_lot::Mutex;
use raft::rt::{self, Instant};
use serde::{Deserialize, Serialize};

/// The RPC method that lists a server's confirmations.
pub(crate) const CONFIRMATIONS: &str = "keyring.confirmations";

/// Time after which a confirmation is dropped. A connected agent repeats it sooner.
const LIFETIME: Duration = Duration::from_secs(90);
const MAX_AGENTS: usize = 20_000;
/// Approximate memory of one confirmation with its names, in bytes.
const ENTRY_BYTES: usize = 200;

/// An agent's partition and node name.
pub(crate) type AgentName = (Str, Str);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Confirmation {
    pub(crate) revision: u64,
    /// `true` if the agent fetches its keys. `false` if the leader has sent them by gossip, or if
    /// the agent has disconnected, after which another program may run in its place.
    pub(crate) is_fetched: bool,
}

/// Clones share the confirmations.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyConfirmations(Arc<Mutex<BTreeMap<AgentName, (Confirmation, Instant)>>>);

/// An agent's wait for the next revision. Dropping it records that the agent has disconnected.
pub(crate) struct OpenFetch<'a> {
    confirmations: &'a KeyConfirmations,
    /// `None` once the wait has ended normally.
    agent: Option<AgentName>,
}

impl OpenFetch<'_> {
    pub(crate) fn finish(mut self) {
        self.agent = None;
    }
}

impl Drop for OpenFetch<'_> {
    fn drop(&mut self) {
        let Some(agent) = &self.agent else { return };
        if let Some((confirmation, _)) = self.confirmations.0.lock().get_mut(agent) {
            confirmation.is_fetched = false;
        }
    }
}

impl KeyConfirmations {
    /// Records that an agent has `revision`, and waits for the next.
    pub(crate) fn open_fetch(&self, agent: AgentName, revision: u64) -> OpenFetch<'_> {
        self.record(agent.clone(), Confirmation { revision, is_fetched: true });
        OpenFetch { confirmations: self, agent: Some(agent) }
    }

    /// Records a confirmation. At the size limit, a new agent stays unconfirmed.
    pub(crate) fn record(&self, agent: AgentName, confirmation: Confirmation) {
        let now = rt::now();
        let mut agents = self.0.lock();
        if !agents.contains_key(&agent) {
            agents.retain(|_, (_, at)| now < *at + LIFETIME);
            if agents.len() >= MAX_AGENTS {
                return;
            }
        }
        agents.insert(agent, (confirmation, now));
    }

    pub(crate) fn list(&self) -> Vec<(AgentName, Confirmation)> {
        self.sweep();
        let agents = self.0.lock();
        agents.iter().map(|(agent, (confirmation, _))| (agent.clone(), *confirmation)).collect()
    }

    /// Drops the confirmations that were not repeated in time.
    pub(crate) fn sweep(&self) {
        let now = rt::now();
        self.0.lock().retain(|_, (_, at)| now < *at + LIFETIME);
    }

    pub(crate) fn size(&self) -> CacheSize {
        let entries = self.0.lock().len();
        CacheSize { entries, bytes: entries * ENTRY_BYTES }
    }
}
