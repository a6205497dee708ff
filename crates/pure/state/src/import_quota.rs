//! Reads the import quotas and their usage. These functions record no dependencies for blocking
//! queries.

use std::sync::Arc;

use model::{
    Scope,
    import_quota::{ImportQuotaConfig, ImportUsage},
};

use crate::{Key, Store, apply_version::IMPORT_PATCHES_VERSION, import_usage::Arithmetic};

/// The size limits that apply to one peering.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    peering: ImportUsage,
    total: ImportUsage,
}

impl Limits {
    pub(crate) fn of(store: &Store, scope: &Scope) -> Self {
        let limit = |instances: Option<u64>, bytes: Option<u64>| ImportUsage {
            instances: instances.unwrap_or(u64::MAX),
            bytes: bytes.unwrap_or(u64::MAX),
        };
        if store.apply_version < IMPORT_PATCHES_VERSION {
            return Self { peering: limit(None, None), total: limit(None, None) };
        }
        let config = store.import_quota();
        let own = config.limits_for(&scope.partition, &scope.peer);
        Self {
            peering: limit(own.max_instances, own.max_bytes),
            total: limit(config.total.max_instances, config.total.max_bytes),
        }
    }

    /// Raises each limit that is already exceeded to the current usage.
    pub(crate) fn at_least_usage(self, store: &Store, scope: &Scope) -> Self {
        Self {
            peering: self.peering.combine(usage(store, scope), u64::max),
            total: self.total.combine(total_usage(store), u64::max),
        }
    }

    pub(crate) fn available(self, store: &Store, scope: &Scope) -> ImportUsage {
        let own = self.peering.minus(usage(store, scope));
        own.combine(self.total.minus(total_usage(store)), u64::min)
    }
}

impl Store {
    /// Returns the configured import quotas, or the defaults.
    pub fn import_quota(&self) -> Arc<ImportQuotaConfig> {
        self.import_quota.get(&Key::of(&[])).cloned().unwrap_or_default()
    }
}

/// Returns the amount of data imported from one peer.
pub fn usage(store: &Store, scope: &Scope) -> ImportUsage {
    store.import_usage.of_peer(scope)
}

/// Returns the amount of data imported from all peers, including those that await cleanup.
pub const fn total_usage(store: &Store) -> ImportUsage {
    store.import_usage.total
}

/// Returns the amount that a peer may still add under its own quota and the total.
pub fn available(store: &Store, scope: &Scope) -> ImportUsage {
    Limits::of(store, scope).available(store, scope)
}
