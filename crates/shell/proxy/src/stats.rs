//! Statistics of listeners and clusters, and the proxy's status.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use mesh::{plan::Direction, traffic::Report};
use model::{ServiceName, Str, tunnel::TunnelStatus};
use parking_lot::Mutex;
use tokio::{sync::watch, time::sleep};

use crate::{endpoints::EndpointsSlot, flows::Flows};

#[derive(Debug, Default)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    pub(crate) fn increment(&self) {
        self.add(1);
    }

    pub(crate) fn add(&self, amount: usize) {
        self.0.fetch_add(amount as u64, Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }

    /// Waits until the counter has not changed for `period`. The counter is sampled, so this may
    /// take a quarter of `period` longer.
    pub(crate) async fn wait_until_idle_for(&self, period: Duration) {
        const SAMPLES: u32 = 4;
        let mut last = self.get();
        let mut unchanged = 0;
        while unchanged < SAMPLES {
            sleep(period / SAMPLES).await;
            let current = self.get();
            unchanged = if current == last { unchanged + 1 } else { 0 };
            last = current;
        }
    }
}

/// A number of open connections.
#[derive(Clone, Debug, Default)]
pub(crate) struct Gauge(Arc<AtomicU64>);

/// Counts a connection as open until dropped.
#[derive(Debug)]
pub(crate) struct GaugeGuard(Gauge);

impl Gauge {
    /// Counts one more connection, unless `max` are open.
    pub(crate) fn acquire(&self, max: Option<u64>) -> Option<GaugeGuard> {
        let others = self.0.fetch_add(1, Relaxed);
        let guard = GaugeGuard(self.clone());
        max.is_none_or(|max| others < max).then_some(guard)
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

impl GaugeGuard {
    pub(crate) fn counts_in(&self, gauge: &Gauge) -> bool {
        Arc::ptr_eq(&self.0.0, &gauge.0)
    }
}

impl Drop for GaugeGuard {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Relaxed);
    }
}

/// Bytes that the proxy read and wrote. The overhead of its own TLS is not included.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    pub(crate) received: Counter,
    pub(crate) sent: Counter,
}

/// HTTP responses by the first digit of their status.
#[derive(Debug, Default)]
pub(crate) struct Responses(pub(crate) [Counter; 5]);

impl Responses {
    fn count(&self, status: u16) {
        let class = usize::from(status / 100).checked_sub(1);
        if let Some(counter) = class.and_then(|class| self.0.get(class)) {
            counter.increment();
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct ListenerStats {
    pub(crate) accepted: Counter,
    /// Connections that reached an endpoint or the HTTP server.
    pub(crate) forwarded: Counter,
    /// Forwarded connections that are still open.
    pub(crate) open: Gauge,
    pub(crate) traffic: Arc<Traffic>,
    pub(crate) responses: Responses,
    pub(crate) denials: Counter,
    pub(crate) revoked: Counter,
    pub(crate) failed_handshakes: Counter,
    pub(crate) unmatched: Counter,
    pub(crate) overflows: Counter,
    pub(crate) failed_connects: Counter,
    /// Set while the listener's address cannot be bound.
    pub(crate) bind_error: Mutex<Option<String>>,
    pub(crate) is_listening: watch::Sender<bool>,
}

impl ListenerStats {
    pub(crate) fn count_response(&self, status: u16) {
        self.responses.count(status);
    }

    pub(crate) fn count_denial(&self) {
        self.denials.increment();
    }
}

#[derive(Debug, Default)]
pub(crate) struct ClusterStats {
    pub(crate) connections: Counter,
    /// Includes the connections that are being established.
    pub(crate) open: Gauge,
    /// HTTP requests in progress. Counted only if the cluster limits them.
    pub(crate) requests: Gauge,
    /// HTTP requests that wait for a connection.
    pub(crate) pending: Gauge,
    pub(crate) traffic: Arc<Traffic>,
    pub(crate) responses: Responses,
    pub(crate) failed_dials: Counter,
    pub(crate) ejections: Counter,
    pub(crate) overflows: Counter,
    pub(crate) unavailable: Counter,
}

impl ClusterStats {
    pub(crate) fn count_response(&self, status: u16) {
        self.responses.count(status);
    }
}

#[derive(Debug)]
pub(crate) struct ListenerEntry {
    pub(crate) name: Str,
    pub(crate) address: String,
    pub(crate) direction: Direction,
    pub(crate) is_usable: bool,
    pub(crate) stats: Arc<ListenerStats>,
}

#[derive(Debug)]
pub(crate) struct ClusterEntry {
    pub(crate) name: Str,
    pub(crate) description: Str,
    pub(crate) endpoints: Option<Arc<EndpointsSlot>>,
    pub(crate) tls_problem: Option<String>,
    pub(crate) stats: Arc<ClusterStats>,
}

/// The listeners and clusters of the current plan.
#[derive(Debug, Default)]
pub(crate) struct Registry {
    pub(crate) service: ServiceName,
    pub(crate) reports_calls: bool,
    pub(crate) listeners: Vec<ListenerEntry>,
    pub(crate) clusters: Vec<ClusterEntry>,
    pub(crate) warnings: Vec<String>,
}

/// Live statistics. A listener's or cluster's counts last for as long as the plan has it.
#[derive(Debug, Default)]
pub struct Counters {
    registry: Mutex<Arc<Registry>>,
    pub(crate) flows: Flows,
    pub(crate) is_suspended: AtomicBool,
    config_error: watch::Sender<Option<String>>,
    /// Number of updates that have been applied.
    applied: watch::Sender<u64>,
    /// Warnings that do not come from the plan.
    warnings: Mutex<Vec<String>>,
    /// Keyed by the local peering ID.
    tunnels: Mutex<BTreeMap<Str, TunnelStatus>>,
    connected_sites: watch::Sender<Option<BTreeSet<Str>>>,
}

/// Totals over all listeners and clusters. A gateway's listeners count as inbound.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CounterSnapshot {
    /// Inbound connections that were forwarded.
    pub inbound_connections: u64,
    /// Bytes received from downstream clients.
    pub inbound_bytes_received: u64,
    /// Bytes sent to downstream clients.
    pub inbound_bytes_sent: u64,
    /// Connections and requests that were denied authorization.
    pub denials: u64,
    /// Connections closed because their authorization or their filter chain was removed.
    pub revoked_connections: u64,
    /// Failed handshakes, and connections rejected by the per-client limit.
    pub failed_handshakes: u64,
    /// Connections that matched no filter chain, or a closed one.
    pub unmatched_connections: u64,
    /// Connections rejected by the limit of a filter chain or a cluster.
    pub overflows: u64,
    /// Inbound connections for which no endpoint was reachable.
    pub failed_local_connects: u64,
    /// Outbound connections that were forwarded.
    pub outbound_connections: u64,
    /// Bytes received from the application for upstreams.
    pub outbound_bytes_sent: u64,
    /// Bytes sent to the application from upstreams.
    pub outbound_bytes_received: u64,
    /// Failed attempts to connect to an endpoint.
    pub failed_dials: u64,
    pub ejections: u64,
    /// Outbound connections for which no endpoint was reachable.
    pub failed_upstream_connects: u64,
    /// Forwarded connections that are still open.
    pub open: u64,
}

/// The problems of a running proxy, one line each.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    pub is_suspended: bool,
    /// The reason that the proxy receives no updates.
    pub config_error: Option<String>,
    /// Names of the listeners whose port is closed. The warnings give the reasons.
    pub closed_listeners: Vec<Str>,
    /// Settings that have no effect, or that close a listener.
    pub warnings: Vec<String>,
    /// Clusters that cannot be called, and hubs that have no tunnel, with the reason.
    pub unavailable: Vec<String>,
}

impl Counters {
    pub(crate) fn registry(&self) -> Arc<Registry> {
        Arc::clone(&self.registry.lock())
    }

    pub(crate) fn replace(&self, registry: Registry) {
        *self.registry.lock() = Arc::new(registry);
    }

    /// Returns the current totals.
    pub fn read(&self) -> CounterSnapshot {
        let registry = self.registry();
        let mut total = CounterSnapshot::default();
        for ListenerEntry { direction, stats, .. } in &registry.listeners {
            let Traffic { received, sent } = &*stats.traffic;
            if *direction == Direction::Outbound {
                total.outbound_connections += stats.forwarded.get();
                total.outbound_bytes_sent += received.get();
                total.outbound_bytes_received += sent.get();
                total.failed_upstream_connects += stats.failed_connects.get();
            } else {
                total.inbound_connections += stats.forwarded.get();
                total.inbound_bytes_received += received.get();
                total.inbound_bytes_sent += sent.get();
                total.failed_local_connects += stats.failed_connects.get();
            }
            total.denials += stats.denials.get();
            total.revoked_connections += stats.revoked.get();
            total.failed_handshakes += stats.failed_handshakes.get();
            total.unmatched_connections += stats.unmatched.get();
            total.overflows += stats.overflows.get();
            total.open += stats.open.get();
        }
        for ClusterEntry { stats, .. } in &registry.clusters {
            total.ejections += stats.ejections.get();
            total.failed_dials += stats.failed_dials.get();
            total.overflows += stats.overflows.get();
        }
        total
    }

    /// Removes and returns the calls that were observed since this method last ran, which should be
    /// a second ago. Returns `None` if the plan asks for no reports.
    pub fn take_calls(&self) -> Option<Report> {
        Some(self.flows.take()).filter(|_| self.registry().reports_calls)
    }

    /// Sets or clears [`Status::config_error`].
    pub fn set_config_error(&self, error: Option<String>) {
        self.config_error.send_replace(error);
    }

    /// Waits until there is no [`Status::config_error`].
    pub async fn wait_until_configured(&self) {
        // The channel cannot close, because `self` holds its sender.
        let _ = self.config_error.subscribe().wait_for(Option::is_none).await;
    }

    pub(crate) fn count_update(&self) {
        self.applied.send_modify(|count| *count += 1);
    }

    /// Waits until the proxy has applied `count` updates.
    pub async fn wait_until_applied(&self, count: u64) {
        // The channel cannot close, because `self` holds its sender.
        let _ = self.applied.subscribe().wait_for(|applied| *applied >= count).await;
    }

    /// Returns the error of the first listener whose address cannot be bound.
    pub fn bind_error(&self) -> Option<String> {
        let registry = self.registry();
        registry.listeners.iter().find_map(|listener| listener.stats.bind_error.lock().clone())
    }

    /// Returns the status of each peering that should have tunnels, sorted by its ID.
    pub fn tunnels(&self) -> Vec<TunnelStatus> {
        self.tunnels.lock().values().cloned().collect()
    }

    /// Follows the IDs of the peerings that this gateway can call through a tunnel. The value is
    /// `None` unless the plan supports tunnels.
    pub fn connected_sites(&self) -> watch::Receiver<Option<BTreeSet<Str>>> {
        self.connected_sites.subscribe()
    }

    pub(crate) fn set_supports_tunnels(&self, is_supported: bool) {
        self.connected_sites.send_if_modified(|sites| {
            let has_changed = sites.is_some() != is_supported;
            if has_changed {
                *sites = is_supported.then(BTreeSet::new);
            }
            has_changed
        });
    }

    pub(crate) fn set_tunnels(&self, peering_id: &Str, status: Option<TunnelStatus>) {
        let is_connected = status.as_ref().is_some_and(|it| !it.is_site && it.tunnels > 0);
        match status {
            Some(status) => self.tunnels.lock().insert(peering_id.clone(), status),
            None => self.tunnels.lock().remove(peering_id),
        };
        self.connected_sites.send_if_modified(|sites| match sites {
            Some(sites) if is_connected => sites.insert(peering_id.clone()),
            Some(sites) => sites.remove(peering_id),
            None => false,
        });
    }

    /// Logs a warning, and lists it in the status from now on.
    pub fn add_warning(&self, warning: String) {
        tracing::warn!("{warning}");
        self.warnings.lock().push(warning);
    }

    pub fn status(&self) -> Status {
        let registry = self.registry();
        let unavailable = registry.clusters.iter().filter_map(|cluster| {
            let error = cluster.endpoints.as_ref().and_then(|slot| slot.get().error);
            let error = error.map(|error| error.to_string());
            let reason = error.or_else(|| cluster.tls_problem.clone())?;
            Some(format!("cannot reach {}: {reason}", cluster.description))
        });
        let mut status = Status {
            is_suspended: self.is_suspended.load(Relaxed),
            config_error: self.config_error.borrow().clone(),
            closed_listeners: Vec::new(),
            warnings: [&registry.warnings[..], &self.warnings.lock()].concat(),
            unavailable: unavailable.collect(),
        };
        for listener in &registry.listeners {
            let bind_error = listener.stats.bind_error.lock().clone();
            if !listener.is_usable || bind_error.is_some() {
                status.closed_listeners.push(listener.name.clone());
            }
            status.warnings.extend(bind_error);
        }
        for hub in self.tunnels.lock().values().filter(|it| it.is_site && it.tunnels == 0) {
            let reason = hub.last_error.as_ref().map_or("it is being opened", |it| &*it.detail);
            status.unavailable.push(format!("no tunnel to peer {}: {reason}", hub.peer));
        }
        status
    }
}
