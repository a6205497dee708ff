//! Collects the calls that proxies report. Callers authorize the reports.

use std::collections::BTreeMap;

use mesh::traffic::{Batch, Report};
use metrics::Metrics;
use model::{PeerName, agent::ScopedId, intention::Service, mesh::traffic::Traffic};
use tokio::time::Instant;
use troubleshoot::report::Finding;

use super::{
    ProxyConfigs,
    proxy_key::{CatalogProxy, ProxyKey, ProxySource},
    status::{StatusBoard, usage::PeerUsage},
};

impl ProxyConfigs {
    /// Adds an Envoy's calls. Even without any, the proxy counts as reporting until its stream
    /// ends. Returns `false` if it has no stream.
    pub fn record_traffic(&self, source: &ProxySource, batches: Vec<Batch>) -> bool {
        let report = Report { batches, ..Report::default() };
        self.board_of(source).is_some_and(|(board, key)| board.record_traffic(&key, None, report))
    }

    /// Like [`Self::record_traffic`], for the stream that a built-in proxy names.
    pub fn record_report(&self, id: &ScopedId, report: Report) -> bool {
        let key = ProxyKey::Local(id.clone());
        self.shared.statuses.record_traffic(&key, Some(report.stream), report)
    }

    /// Returns the recent calls of a local proxy; `None` if it does not report them.
    pub fn traffic(&self, id: &ScopedId) -> Option<Traffic> {
        self.shared.statuses.traffic(&ProxyKey::Local(id.clone()))
    }

    /// Reports the listeners and routes that a local proxy lost while they had calls. The findings
    /// call the proxy `subject`.
    pub fn lost_listeners(&self, id: &ScopedId, subject: &str) -> Vec<Finding> {
        self.shared.statuses.lost_listeners(id, subject)
    }

    /// Returns the deregistered sidecars whose upstreams had calls in their last minute, each with
    /// its service.
    pub fn deregistered_callers(&self) -> Vec<(ScopedId, Service)> {
        self.shared.statuses.deregistered_callers()
    }

    /// Waits until calls have changed the state or the main reason of a local proxy's flow, or a
    /// proxy has begun to report. Only one task may wait.
    pub async fn traffic_changed(&self) {
        self.shared.statuses.traffic_changed.notified().await;
    }

    /// Like [`Self::traffic`], for a proxy of another node.
    pub fn catalog_traffic(&self, proxy: &CatalogProxy) -> Option<Traffic> {
        self.shared.catalog_statuses.traffic(&ProxyKey::Catalog(proxy.clone()))
    }

    /// Drops the status and the calls of the local proxies that were deregistered long ago.
    /// [`Self::status_deadline`] includes the time at which the next is due.
    pub fn prune_statuses(&self) {
        self.shared.statuses.prune(Instant::now());
    }

    pub fn register_status_caches(&self, metrics: &Metrics) {
        for board in [&self.shared.statuses, &self.shared.catalog_statuses] {
            metrics.register_cache("proxy_records", board, StatusBoard::size);
        }
    }

    /// Returns each peer's use of the services whose proxies have their streams here.
    pub fn peer_usage(&self) -> BTreeMap<(PeerName, Service), PeerUsage> {
        let mut totals = BTreeMap::new();
        self.shared.statuses.add_usage_to(&mut totals);
        self.shared.catalog_statuses.add_usage_to(&mut totals);
        totals
    }

    fn board_of(&self, source: &ProxySource) -> Option<(&StatusBoard, ProxyKey)> {
        match source {
            ProxySource::Local(id) => Some((&self.shared.statuses, ProxyKey::Local(id.clone()))),
            ProxySource::Catalog(proxy) => {
                Some((&self.shared.catalog_statuses, ProxyKey::Catalog(proxy.clone())))
            }
            ProxySource::Other(_) => None,
        }
    }
}
