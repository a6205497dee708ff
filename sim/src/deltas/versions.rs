//! The record of every version of one cluster's store that a reader could have seen.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use raft::Change;
use server::Server;
use state::Store;

/// Versions by store index, which rises even through a restore. Clones share them.
#[derive(Clone, Default)]
pub(super) struct Versions(Arc<Mutex<BTreeMap<u64, Arc<Store>>>>);

impl Versions {
    /// Records the versions that `server` publishes, until its process ends.
    pub(super) async fn record(self, server: Server) {
        let mut commits = server.commits();
        let mut store = server.store();
        loop {
            self.0.lock().entry(store.index()).or_insert(store);
            store = match commits.next().await {
                Some(Change::Batch(batch)) => batch.store.clone(),
                Some(Change::Rescan) => server.store(),
                None => return,
            };
        }
    }

    /// Returns the versions that include `index`, oldest first.
    pub(super) fn since(&self, index: u64) -> Vec<Arc<Store>> {
        self.0.lock().range(index..).map(|(_, store)| store.clone()).collect()
    }

    /// Returns the oldest version that includes `index`.
    pub(super) fn at(&self, index: u64) -> Option<Arc<Store>> {
        self.0.lock().range(index..).next().map(|(_, store)| store.clone())
    }

    pub(super) fn latest(&self) -> Arc<Store> {
        self.0.lock().values().next_back().cloned().unwrap_or_default()
    }
}
