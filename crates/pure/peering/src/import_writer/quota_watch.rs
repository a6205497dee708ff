//! Detects changes in a peering's use of its import quota.

use model::{Scope, import_quota::ImportLimits};
use state::{Store, imports};

use super::ImportWriterOptions;
use crate::link::LocalQuota;

/// The last reading of a peering's quota and its use. Every stream polls its watch after every
/// commit, so a poll rereads only the values that may have changed.
#[derive(Debug, Default)]
pub(super) struct QuotaWatch {
    last: LocalQuota,
    store_index: Option<u64>,
    config_index: Option<u64>,
    /// `true` once the stream has exceeded the quota. Until then the free capacity is not read,
    /// because no rejected service is waiting for it.
    watches_capacity: bool,
}

impl QuotaWatch {
    pub(super) const fn limits(&self) -> ImportLimits {
        self.last.limits
    }

    pub(super) const fn watch_capacity(&mut self) {
        self.watches_capacity = true;
        self.store_index = None;
    }

    /// Returns the current reading if it differs from the last one.
    pub(super) fn poll(
        &mut self,
        store: &Store,
        options: &ImportWriterOptions,
        throttled: bool,
    ) -> Option<LocalQuota> {
        let mut quota = LocalQuota { throttled, ..self.last };
        if self.store_index.replace(store.index()) != Some(store.index()) {
            let config = store.import_quota();
            if self.config_index.replace(config.modify_index) != Some(config.modify_index) {
                quota.limits = config.limits_for(&options.partition, &options.peer_name);
            }
            let scope = Scope::peer(&options.partition, &options.peer_name);
            quota.usage = imports::usage(store, &scope);
            if self.watches_capacity {
                quota.available = imports::available(store, &scope);
            }
        }
        (std::mem::replace(&mut self.last, quota) != quota).then_some(quota)
    }
}
