//! The sessions whose expiry may be in the Raft log without being committed.
//!
//! A proposal outlives its caller. If it times out, or the leader loses its lease and regains it in
//! the same Raft term, the entry can still commit, so a renewal would be a false promise. In a
//! later Raft term the entry has been applied or discarded before the leader serves any request.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use state::{Key, Store};

/// The Raft term in which each expiry was proposed.
#[derive(Debug, Default)]
pub(super) struct ProposedExpiries(Mutex<BTreeMap<Key, u64>>);

impl ProposedExpiries {
    /// Records a proposal, and returns the sessions that had none in this Raft term.
    pub(super) fn add(&self, sessions: &[Key], raft_term: u64) -> Vec<Key> {
        let mut proposed = self.0.lock();
        let is_first = |key: &&Key| proposed.insert((*key).clone(), raft_term) != Some(raft_term);
        sessions.iter().filter(is_first).cloned().collect()
    }

    /// Forgets a proposal that certainly did not reach the log.
    pub(super) fn withdraw(&self, sessions: &[Key]) {
        let mut proposed = self.0.lock();
        sessions.iter().for_each(|key| _ = proposed.remove(key));
    }

    /// Forgets the sessions that no longer exist.
    pub(super) fn prune(&self, store: &Store) {
        self.0.lock().retain(|key, _| store.session_at(key).is_some());
    }

    /// Returns the Raft term of the last proposal to expire the session.
    pub(super) fn raft_term_of(&self, session: &Key) -> Option<u64> {
        self.0.lock().get(session).copied()
    }
}
