//! Tells the task that reports to the leader when to read a status again.
//!
//! An agent has few local proxies, and reads all of them after any change. A server may hold the
//! streams of thousands of other nodes' proxies, so their changes are tracked for each proxy.

use std::collections::BTreeSet;

use model::mesh::proxy_status::ProxyStatus;
use tokio::time::Instant;

use super::{Record, StatusBoard};
use crate::configs::proxy_key::{CatalogProxy, ProxyKey};

impl Record {
    /// Returns the next time at which the record may change without an event.
    fn deadline(&self, now: Instant) -> Option<Instant> {
        let streams = self.streams.values().filter_map(|progress| progress.deadline(now));
        let own = self.denial.map(|(_, until)| until).into_iter().chain(self.expires_at);
        streams.chain(own.filter(|at| *at > now)).min()
    }
}

impl StatusBoard {
    /// Notes that the status of `proxy` may have changed.
    pub(super) fn notify(&self, proxy: &ProxyKey) {
        if let ProxyKey::Catalog(proxy) = proxy {
            self.outdated_at.lock().insert(proxy.clone(), Instant::now());
        }
        self.changed.notify_one();
    }

    /// Notes that the state of a flow of `proxy` may have changed.
    pub(super) fn notify_traffic(&self, proxy: &ProxyKey) {
        match proxy {
            ProxyKey::Local(_) => self.traffic_changed.notify_one(),
            ProxyKey::Catalog(_) => self.notify(proxy),
        }
    }

    pub(crate) fn deadline(&self, now: Instant) -> Option<Instant> {
        let records = self.records.lock();
        let running = records.still_running.values().map(|it| it.until).filter(|at| *at > now);
        records.by_proxy.values().filter_map(|record| record.deadline(now)).chain(running).min()
    }

    pub(crate) fn catalog_deadline(&self) -> Option<Instant> {
        self.outdated_at.lock().values().copied().min()
    }

    pub(crate) fn take_changed(&self, now: Instant) -> BTreeSet<CatalogProxy> {
        let mut changed = BTreeSet::new();
        self.outdated_at.lock().retain(|proxy, at| {
            changed.extend((*at <= now).then(|| proxy.clone()));
            *at > now
        });
        changed
    }

    pub(crate) fn catalog_proxies(&self) -> Vec<CatalogProxy> {
        let records = self.records.lock();
        let proxies = records.by_proxy.keys().filter_map(|key| match key {
            ProxyKey::Catalog(proxy) => Some(proxy.clone()),
            ProxyKey::Local(_) => None,
        });
        proxies.collect()
    }

    pub(crate) fn catalog_status(
        &self,
        proxy: &CatalogProxy,
        is_registered: &dyn Fn() -> bool,
    ) -> Option<ProxyStatus> {
        let key = ProxyKey::Catalog(proxy.clone());
        let mut records = self.records.lock();
        let record = records.by_proxy.get(&key)?;
        if record.streams.is_empty() && !is_registered() {
            records.by_proxy.remove(&key);
            return None;
        }
        // Take the deadline before the status, so that none passes unnoticed in between.
        if let Some(deadline) = record.deadline(Instant::now()) {
            let mut outdated_at = self.outdated_at.lock();
            let at = outdated_at.entry(proxy.clone()).or_insert(deadline);
            *at = deadline.min(*at);
        }
        Some(record.describe().truncated())
    }
}
