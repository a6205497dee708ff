//! The outbound path: a local listener per upstream, relaying to a healthy instance.

mod dial;
mod tls_cache;

use std::{collections::BTreeMap, sync::Arc};

use mesh::{Bind, Upstream};
use rustls::ClientConfig;
use tokio::sync::watch;

use self::{dial::Dialer, tls_cache::Keyring};
use crate::{
    connection::{Connections, End},
    counters::count,
    listener::Listener,
    relay::{Broken, Tally},
    settings::Settings,
    socket::{Abort, Local},
};

/// The current targets of one upstream.
#[derive(Debug)]
struct Route {
    upstream: Upstream,
    /// TLS configurations, parallel to the upstream's callees.
    tls: Vec<Arc<ClientConfig>>,
}

/// The upstream listeners and their state.
#[derive(Debug)]
pub(crate) struct Upstreams {
    connections: Connections,
    dialer: Arc<Dialer>,
    keyring: Keyring,
    listeners: BTreeMap<Bind, (watch::Sender<Arc<Route>>, Listener)>,
}

impl Upstreams {
    pub(crate) fn new(connections: Connections) -> Self {
        let dialer = Arc::new(Dialer::new(connections.clone()));
        Self { connections, dialer, keyring: Keyring::default(), listeners: BTreeMap::new() }
    }

    /// Reconciles listeners and routes with `settings`. Established connections are unaffected.
    pub(crate) async fn apply(&mut self, settings: &Settings) {
        let mut wanted = BTreeMap::new();
        for upstream in &settings.plan.upstreams {
            let at = &upstream.wanted.listen;
            if wanted.insert(at.clone(), upstream).is_some() {
                tracing::warn!("multiple upstreams listen on {at}; using the last one");
            }
        }
        let gone: Vec<Bind> =
            self.listeners.keys().filter(|at| !wanted.contains_key(at)).cloned().collect();
        for at in gone {
            if let Some((_, listener)) = self.listeners.remove(&at) {
                listener.close().await;
            }
        }
        self.keyring.change(settings);
        for (at, upstream) in wanted {
            let route = self.route(upstream);
            match self.listeners.get(&at) {
                Some((sender, _)) => drop(sender.send_replace(route)),
                None => self.listen(at, route),
            }
        }
        self.keyring.forget_unused();
    }

    /// Stops accepting connections. Established ones stay open.
    pub(crate) async fn close(&mut self) {
        for (_, (_, listener)) in std::mem::take(&mut self.listeners) {
            listener.close().await;
        }
    }

    fn route(&mut self, upstream: &Upstream) -> Arc<Route> {
        let mut route = Route { upstream: upstream.clone(), tls: Vec::new() };
        route.upstream.callees.retain(|callee| {
            let tls = self.keyring.config(&upstream.wanted.peer, &callee.ids);
            route.tls.extend(tls.clone());
            tls.is_some()
        });
        Arc::new(route)
    }

    fn listen(&mut self, at: Bind, route: Arc<Route>) {
        let what = format!("calls from here to {}", route.upstream.wanted);
        let (sender, route) = watch::channel(route);
        let dialer = Arc::clone(&self.dialer);
        let tasks = self.connections.tasks.clone();
        let take = move |stream| {
            let (dialer, route) = (Arc::clone(&dialer), Arc::clone(&route.borrow()));
            tasks.spawn(async move { call(&dialer, stream, &route).await });
        };
        let listener = Listener::start_local(&self.connections, at.clone(), what, take);
        self.listeners.insert(at, (sender, listener));
    }
}

async fn call(dialer: &Dialer, caller: Local, route: &Route) {
    let connections = &dialer.connections;
    let counters = &connections.counters;
    let Some(tls) = dialer.dial(route).await else {
        count(&counters.failed_calls);
        // Reset, so that the application does not mistake this for an empty response.
        return caller.abort();
    };
    count(&counters.outbound_connections);
    let tally = Tally {
        encrypted: &counters.outbound_bytes_sent,
        decrypted: &counters.outbound_bytes_received,
    };
    let end = connections.carry(caller, tls, tally, std::future::pending()).await;
    if let End::Broken(Broken { error, was_answered: false }) = end {
        dialer.unanswered(route, &error);
    }
}
