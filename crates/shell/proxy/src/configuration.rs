//! Applies updates: keeps the endpoints, leaf certificates, clusters and listeners current.
//!
//! An update of endpoints writes only their slots. A new plan or leaf certificate is compared with
//! every filter chain and cluster, and replaces those that it changes. No update touches an open
//! connection, which follows its chain through a [`ChainHandle`](crate::chain::ChainHandle).

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    sync::Arc,
};

use mesh::{
    BindAddress, builtin,
    plan::{self, ChainMatch, Direction, Identity, Leaf, Plan, ProxyKind, Update},
};
use model::Str;
use pki::ServiceIdentity;
use tokio::sync::watch;

use crate::{
    chain::ChainTable,
    cluster::{self, Slots},
    listener::{Listener, Port},
    serve::{Incoming, Server},
    stats::{ListenerEntry, ListenerStats, Registry},
    tls::{Leaves, NO_LEAF, NOT_A_DNS_NAME, is_dns_name},
    tunnel_plan::TunnelPlan,
};

#[derive(Debug)]
pub(crate) struct Configuration {
    server: Arc<Server>,
    plan: Option<Arc<Plan>>,
    slots: Slots,
    leaves: Leaves,
    listeners: BTreeMap<BindAddress, ListenerState>,
    tunnels: TunnelPlan,
    open_ports: OpenPorts,
}

/// The listeners that accept connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OpenPorts {
    /// All listeners, and tunnels.
    All,
    Upstreams,
    None,
}

#[derive(Debug)]
struct ListenerState {
    name: Str,
    description: String,
    direction: Direction,
    table: watch::Sender<Arc<ChainTable>>,
    stats: Arc<ListenerStats>,
    /// `false` if the listener can carry no traffic. Its port then stays closed, so that the
    /// proxy's health check fails.
    is_usable: bool,
    accept_loop: Option<Listener>,
}

impl Configuration {
    pub(crate) fn new(server: Arc<Server>) -> Self {
        Self {
            tunnels: TunnelPlan::new(&server),
            server,
            plan: None,
            slots: Slots::new(),
            leaves: Leaves::new(),
            listeners: BTreeMap::new(),
            open_ports: OpenPorts::All,
        }
    }

    pub(crate) async fn apply(&mut self, update: Update) {
        let Update { plan, endpoints, leaves, removed_hosts } = update;
        if let Some(hosts) = removed_hosts {
            self.server.connections.removals.set(hosts);
            self.tunnels.peerings().for_each(|peering| peering.review());
        }
        // The first update after a reconnection repeats the plan.
        let plan = plan.filter(|plan| self.plan.as_ref() != Some(plan));
        let mut needs_rebuild = plan.is_some();
        if let Some(plan) = plan {
            // Keep the endpoints and certificates that the new plan still names, because the update
            // does not repeat them.
            let mut previous = std::mem::take(&mut self.slots);
            for query in plan.endpoints_queries() {
                self.slots.insert(query.clone(), previous.remove(query).unwrap_or_default());
            }
            let identities = plan.identities();
            self.leaves.retain(|identity, _| identities.contains(identity));
            self.server.connections.access_log.configure(&plan.access_logs);
            self.plan = Some(plan);
        }
        for (query, endpoints) in endpoints {
            if let Some(slot) = self.slots.get(&query) {
                slot.set(endpoints);
            }
        }
        for (identity, leaf) in leaves {
            needs_rebuild |= self.set_leaf(identity, leaf.as_deref());
        }
        if let Some(plan) = self.plan.clone().filter(|_| needs_rebuild) {
            self.rebuild(&plan).await;
        }
        self.server.connections.counters.count_update();
    }

    /// Returns `true` for a sidecar through which its application makes calls.
    pub(crate) fn has_upstreams(&self) -> bool {
        self.plan.as_ref().is_some_and(|plan| plan.kind == ProxyKind::Sidecar)
            && self.listeners.values().any(|state| state.direction == Direction::Outbound)
    }

    pub(crate) fn request_new_tunnels(&self) {
        self.tunnels.peerings().for_each(|peering| peering.request_new_tunnels());
    }

    /// Opens or closes ports and tunnels. Established connections stay open.
    pub(crate) async fn set_open_ports(&mut self, ports: OpenPorts) {
        self.open_ports = ports;
        self.tunnels.peerings().for_each(|peering| peering.set_accepting(ports == OpenPorts::All));
        let to_sites = self.plan.as_ref().and_then(|plan| plan.tunnels.as_ref()?.listener.as_ref());
        for (address, state) in &mut self.listeners {
            let is_open = match ports {
                OpenPorts::All => true,
                OpenPorts::Upstreams => state.direction == Direction::Outbound,
                OpenPorts::None => false,
            };
            if !(is_open && state.is_usable) {
                state.close().await;
            } else if state.accept_loop.is_none() {
                state.listen(address, &self.server, to_sites == Some(&state.name));
            }
        }
    }

    /// Returns `true` if the leaf certificate changed.
    fn set_leaf(&mut self, identity: Identity, leaf: Option<&Leaf>) -> bool {
        let Some(leaf) = leaf else { return self.leaves.remove(&identity).is_some() };
        match ServiceIdentity::new(&leaf.chain_pem, &leaf.key_pem) {
            Ok(leaf) if self.leaves.get(&identity) == Some(&leaf) => false,
            Ok(leaf) => {
                if self.leaves.insert(identity, leaf).is_some() {
                    tracing::info!("loaded a new leaf certificate");
                }
                true
            }
            Err(error) => {
                tracing::error!("invalid leaf certificate; keeping the previous one: {error}");
                false
            }
        }
    }

    async fn rebuild(&mut self, plan: &Plan) {
        let dialer = Arc::clone(&self.server.dialer);
        let previous = dialer.clusters();
        let clusters = Arc::new(cluster::build(plan, &self.leaves, &self.slots, &previous));
        // Until the listeners are updated, old and new chains must both find their clusters.
        let mut both = cluster::Clusters::clone(&previous);
        both.extend(clusters.iter().map(|(name, cluster)| (name.clone(), Arc::clone(cluster))));
        dialer.set_clusters(Arc::new(both));
        let mut warnings = plan.warnings.clone();
        warnings.extend(builtin::unsupported(plan).iter().map(ToString::to_string));
        warnings.extend(unreadable_server_names(plan));
        self.update_listeners(plan, &mut warnings).await;
        let name = plan.tunnels.as_ref().and_then(|tunnels| tunnels.listener.as_ref());
        let to_sites = self.listeners.values().find(|state| Some(&state.name) == name);
        let to_sites = to_sites.map(|state| Arc::clone(&state.stats)).unwrap_or_default();
        let exports = self.tunnels.apply(plan, &self.leaves, &to_sites);
        dialer.set_clusters(Arc::clone(&clusters));

        // Log only the warnings that the previous plan did not have.
        let counters = &self.server.connections.counters;
        let logged = counters.registry();
        let logged: HashSet<&String> = logged.warnings.iter().collect();
        for warning in warnings.iter().filter(|warning| !logged.contains(warning)) {
            tracing::warn!("{warning}");
        }
        let listeners = self.listeners.iter().map(|(address, state)| ListenerEntry {
            name: state.name.clone(),
            address: address.to_string(),
            direction: state.direction,
            is_usable: state.is_usable,
            stats: Arc::clone(&state.stats),
        });
        let clusters = plan.clusters.keys().filter_map(|name| Some(clusters.get(name)?.entry()));
        counters.replace(Registry {
            service: plan.service.clone(),
            reports_calls: plan.destinations.is_some(),
            listeners: listeners.chain(exports).collect(),
            clusters: clusters.collect(),
            warnings,
        });
        self.set_open_ports(self.open_ports).await;
    }

    async fn update_listeners(&mut self, plan: &Plan, warnings: &mut Vec<String>) {
        let mut desired = BTreeMap::new();
        for listener in &plan.listeners {
            let address = &listener.address;
            if desired.insert(address, listener).is_some() {
                warnings.push(format!("multiple listeners use {address}; using the last one"));
            }
        }

        // Close the removed listeners first, because a new one may need the same port.
        let removed = self.listeners.extract_if(.., |address, _| !desired.contains_key(address));
        let mut removed: Vec<ListenerState> = removed.map(|(_, state)| state).collect();
        for state in &mut removed {
            state.close().await;
        }
        for (address, listener) in desired {
            let state = self.listeners.entry(address.clone()).or_insert_with(|| {
                match removed.iter().position(|state| state.has_moved_to(listener)) {
                    Some(index) => removed.swap_remove(index),
                    None => ListenerState::new(listener),
                }
            });
            state.name = listener.name.clone();
            state.direction = listener.direction;
            state.description = describe(plan, listener);

            // A listener stays open as long as one of its chains has the certificate that it needs.
            let has_leaf = |chain: &plan::FilterChain| match &chain.tls {
                Some(plan::DownstreamTls::Mutual { identity, .. }) => {
                    self.leaves.contains_key(identity)
                }
                _ => true,
            };
            let chains = &listener.filter_chains;
            let lacks_leaves = !chains.is_empty() && !chains.iter().any(has_leaf);
            if !chains.iter().all(has_leaf) {
                warnings.push(format!("listener {} refuses calls: {NO_LEAF}", state.name));
            }
            state.is_usable = builtin::is_usable(plan, listener) && !lacks_leaves;
            let table = state.table.borrow().next(plan, listener, &self.leaves, &state.stats);
            state.table.send_replace(Arc::new(table));
        }

        // An empty table tells the open connections of a removed listener that their chain is gone.
        for state in removed {
            state.table.send_replace(Arc::default());
        }
    }
}

impl ListenerState {
    fn new(listener: &plan::Listener) -> Self {
        Self {
            name: listener.name.clone(),
            description: String::new(),
            direction: listener.direction,
            table: watch::Sender::default(),
            stats: Arc::default(),
            is_usable: false,
            accept_loop: None,
        }
    }

    /// Returns `true` if `listener` is this inbound listener at another address. The open
    /// connections then follow its intentions.
    fn has_moved_to(&self, listener: &plan::Listener) -> bool {
        (self.direction, listener.direction) == (Direction::Inbound, Direction::Inbound)
            && role(&self.name) == role(&listener.name)
    }

    fn listen(&mut self, address: &BindAddress, server: &Arc<Server>, leads_to_sites: bool) {
        let shared = Arc::clone(server);
        let table = self.table.subscribe();
        let stats = Arc::clone(&self.stats);
        let on_accept = move |socket, from| {
            shared.accept(Incoming {
                socket,
                from,
                table: table.clone(),
                stats: Arc::clone(&stats),
                site: None,
            });
        };
        let shared = Arc::clone(server);
        let table = self.table.subscribe();
        let on_file_limit =
            move |error: &std::io::Error| shared.count_file_limit(&table.borrow(), error);
        let description = self.description.clone();
        let port = Port {
            address: address.clone(),
            description,
            stats: Arc::clone(&self.stats),
            handover: Arc::clone(&server.connections.handover),
            leads_to_sites,
        };
        self.accept_loop =
            Some(Listener::start(&server.connections, port, on_accept, on_file_limit));
    }

    async fn close(&mut self) {
        if let Some(accept_loop) = self.accept_loop.take() {
            accept_loop.close().await;
            *self.stats.bind_error.lock() = None;
            self.stats.is_listening.send_replace(false);
        }
    }
}

/// Returns a warning for each server name that no ClientHello can match.
fn unreadable_server_names(plan: &Plan) -> BTreeSet<String> {
    let chains = plan.all_listeners().flat_map(|listener| &listener.filter_chains);
    let chains = chains.filter(|chain| builtin::closed_reason(plan, chain).is_none());
    let names = chains.flat_map(|chain| match &chain.matching {
        ChainMatch::ServerNames(names) => &names[..],
        _ => &[],
    });
    let warning = |name| format!("server name {name:?} is not forwarded: {NOT_A_DNS_NAME}");
    names.filter(|name| !is_dns_name(name)).map(warning).collect()
}

/// Names the traffic that a listener is for.
fn describe(plan: &Plan, listener: &plan::Listener) -> String {
    // The name of a prepared query's listener has a colon of its own.
    let name = listener.name.strip_suffix(&format!(":{}", listener.address));
    match (listener.direction, name.unwrap_or_else(|| role(&listener.name))) {
        (Direction::Inbound, "public_listener") => {
            format!("inbound connections to {}", plan.service)
        }
        (Direction::Outbound, upstream) => format!("connections to upstream {upstream}"),
        (_, name) => format!("connections to {} (listener {name})", plan.service),
    }
}

/// Returns a listener's name without its address.
fn role(name: &str) -> &str {
    name.split_once(':').map_or(name, |(role, _)| role)
}
