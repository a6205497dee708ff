//! The status of the proxies of other nodes, whose streams a server holds.

use std::collections::BTreeSet;

use model::mesh::proxy_status::ProxyStatus;
use tokio::time::Instant;

use super::{ProxyConfigs, proxy_key::CatalogProxy};

impl ProxyConfigs {
    /// Returns the proxies of other nodes that have had a stream here.
    pub fn catalog_proxies(&self) -> Vec<CatalogProxy> {
        self.shared.catalog_statuses.catalog_proxies()
    }

    /// Returns the proxies whose status, or the state of whose flows, may have changed since the
    /// previous call. The caller must read the [`Self::catalog_status`] of each.
    pub fn take_changed_catalog_proxies(&self) -> BTreeSet<CatalogProxy> {
        self.shared.catalog_statuses.take_changed(Instant::now())
    }

    /// Returns a proxy's status, or forgets the proxy if it has neither a stream nor a
    /// registration.
    pub fn catalog_status(
        &self,
        proxy: &CatalogProxy,
        is_registered: &dyn Fn() -> bool,
    ) -> Option<ProxyStatus> {
        self.shared.catalog_statuses.catalog_status(proxy, is_registered)
    }

    /// Returns the time at which [`Self::take_changed_catalog_proxies`] has a proxy without a
    /// further event.
    pub fn catalog_status_deadline(&self) -> Option<Instant> {
        self.shared.catalog_statuses.catalog_deadline()
    }

    /// Waits until [`Self::take_changed_catalog_proxies`] may have a proxy. Only one task may wait.
    pub async fn catalog_status_changed(&self) {
        self.shared.catalog_statuses.changed.notified().await;
    }
}
