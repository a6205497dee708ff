//! The outbound path: a local listener per upstream, relaying to a healthy instance.

mod dial;
mod tls_cache;

use std::{collections::BTreeMap, sync::Arc};

use mesh::{BindAddress, Upstream};
use rustls::ClientConfig;
use tokio::sync::watch;

use self::{dial::Dialer, tls_cache::TlsConfigCache};
use crate::{
    connection::{CloseReason, ConnectionContext},
    counters::increment,
    listener::Listener,
    relay::{ByteCounters, RelayError},
    settings::Settings,
    socket::{LocalStream, ResetOnDrop},
};

/// The current endpoints of one upstream, and the TLS configurations for connecting to them.
#[derive(Debug)]
struct Route {
    upstream: Upstream,
    /// One TLS configuration for each of the upstream's endpoint groups, in the same order.
    tls: Vec<Arc<ClientConfig>>,
}

/// The upstream listeners and their state.
#[derive(Debug)]
pub(crate) struct Upstreams {
    connections: ConnectionContext,
    dialer: Arc<Dialer>,
    tls_configs: TlsConfigCache,
    listeners: BTreeMap<BindAddress, (watch::Sender<Arc<Route>>, Listener)>,
}

impl Upstreams {
    pub(crate) fn new(connections: ConnectionContext) -> Self {
        let dialer = Arc::new(Dialer::new(connections.clone()));
        Self {
            connections,
            dialer,
            tls_configs: TlsConfigCache::default(),
            listeners: BTreeMap::new(),
        }
    }

    /// Reconciles listeners and routes with `settings`. Established connections are unaffected.
    pub(crate) async fn apply(&mut self, settings: &Settings) {
        let mut desired = BTreeMap::new();
        for upstream in &settings.plan.upstreams {
            let addr = &upstream.spec.listen;
            if desired.insert(addr.clone(), upstream).is_some() {
                tracing::warn!("multiple upstreams listen on {addr}; using the last one");
            }
        }
        let removed: Vec<BindAddress> =
            self.listeners.keys().filter(|addr| !desired.contains_key(addr)).cloned().collect();
        for addr in removed {
            if let Some((_, listener)) = self.listeners.remove(&addr) {
                listener.close().await;
            }
        }
        self.tls_configs.update(settings);
        for (addr, upstream) in desired {
            let route = self.build_route(upstream);
            match self.listeners.get(&addr) {
                Some((sender, _)) => drop(sender.send_replace(route)),
                None => self.start_listener(addr, route),
            }
        }
        self.tls_configs.evict_unused();
    }

    /// Stops accepting connections. Established ones stay open.
    pub(crate) async fn close(&mut self) {
        for (_, (_, listener)) in std::mem::take(&mut self.listeners) {
            listener.close().await;
        }
    }

    fn build_route(&mut self, upstream: &Upstream) -> Arc<Route> {
        let mut route = Route { upstream: upstream.clone(), tls: Vec::new() };
        route.upstream.endpoint_groups.retain(|group| {
            let tls = self.tls_configs.get_or_build(&upstream.spec.peer, &group.spiffe_ids);
            route.tls.extend(tls.clone());
            tls.is_some()
        });
        Arc::new(route)
    }

    fn start_listener(&mut self, addr: BindAddress, route: Arc<Route>) {
        let description = format!("connections to upstream {}", route.upstream.spec);
        let (sender, route) = watch::channel(route);
        let dialer = Arc::clone(&self.dialer);
        let tasks = self.connections.tasks.clone();
        let on_accept = move |stream| {
            let (dialer, route) = (Arc::clone(&dialer), Arc::clone(&route.borrow()));
            tasks.spawn(async move { serve_outbound(&dialer, stream, &route).await });
        };
        let listener =
            Listener::start_local(&self.connections, addr.clone(), description, on_accept);
        self.listeners.insert(addr, (sender, listener));
    }
}

async fn serve_outbound(dialer: &Dialer, local: LocalStream, route: &Route) {
    let connections = &dialer.connections;
    let counters = &connections.counters;
    let Some(tls) = dialer.dial(route).await else {
        increment(&counters.failed_upstream_connects);
        // Reset the connection, so that the application does not mistake the close for an empty
        // response.
        return local.enable_reset_on_drop();
    };
    increment(&counters.outbound_connections);
    let byte_counters = ByteCounters {
        encrypted: &counters.outbound_bytes_sent,
        decrypted: &counters.outbound_bytes_received,
    };
    let close_reason =
        connections.proxy_connection(local, tls, byte_counters, std::future::pending()).await;
    if let CloseReason::Failed(RelayError { error, received_data: false }) = close_reason {
        dialer.log_early_close(route, &error);
    }
}
