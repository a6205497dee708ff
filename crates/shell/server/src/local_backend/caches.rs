//! The gauges and the periodic sweep of a server's caches.

use std::sync::Arc;

use metrics::CacheSize;
use raft::{rt, watch::WATCH_BYTES};

use super::LocalBackend;
use crate::{bounded_cache::SWEEP_INTERVAL, tasks::Tasks};

impl LocalBackend {
    /// Registers the gauges, and starts the task that frees unused entries without any request.
    pub(crate) fn maintain_caches(self: &Arc<Self>, tasks: &Tasks) {
        let register = |name: &'static str, size: fn(&Self) -> CacheSize| {
            self.replica.metrics().register_cache(name, self, size);
        };
        register("identities", |it| it.acl.identities.size());
        register("rules", |it| it.acl.identities.rules.size());
        register("results", |it| it.queries.cache.size());
        register("encodings", |it| it.queries.cache.encoding_budget.size());
        register("histories", |it| it.queries.histories.size());
        register("watches", |backend| {
            let entries = backend.queries.watched_keys();
            CacheSize { entries, bytes: entries * WATCH_BYTES }
        });
        register("provider_keys", |it| it.operations.logins.provider_keys.size());
        register("key_confirmations", |it| it.replica.options().links.key_confirmations.size());
        let backend = Arc::clone(self);
        let stop = tasks.clone();
        tasks.spawn(async move {
            while rt::timeout_at(rt::now() + SWEEP_INTERVAL, stop.stopping()).await.is_err() {
                backend.sweep_caches();
            }
        });
    }

    /// Sweeps each cache before those whose entries depend on it: results and identities hold
    /// rules, and a history is obsolete without its rules.
    fn sweep_caches(&self) {
        self.queries.cache.sweep();
        self.acl.identities.sweep();
        self.queries.histories.sweep();
        self.operations.logins.provider_keys.sweep(rt::now());
        self.replica.options().links.key_confirmations.sweep();
    }
}
