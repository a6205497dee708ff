//! Applies the tunnels of a plan: keeps their peerings, dialers and filter chains current.

use std::{collections::BTreeMap, sync::Arc};

use mesh::{
    HostPort,
    plan::{Hub, Plan, Tunnels},
};
use model::Str;
use tokio::sync::watch;
use tokio_util::sync::DropGuard;

use crate::{
    chain::ChainTable,
    reverse::{Credentials, Peering, Role, Settings, SiteDialer},
    serve::Server,
    stats::{ListenerEntry, ListenerStats},
    tls::Leaves,
    tunnel_stream::UnreadBudget,
};

/// The peerings that have tunnels, by their local ID.
#[derive(Debug)]
pub(crate) struct TunnelPlan {
    server: Arc<Server>,
    gateway: u64,
    budget: Arc<UnreadBudget>,
    sites: BTreeMap<Str, Arc<Peering>>,
    hubs: BTreeMap<Str, HubState>,
}

#[derive(Debug)]
struct HubState {
    peering: Arc<Peering>,
    /// The exports to this hub. Its streams see no other filter chain.
    table: watch::Sender<Arc<ChainTable>>,
    stats: Arc<ListenerStats>,
    dialers: BTreeMap<HostPort, DropGuard>,
}

impl TunnelPlan {
    pub(crate) fn new(server: &Arc<Server>) -> Self {
        Self {
            server: Arc::clone(server),
            gateway: rand::random(),
            budget: UnreadBudget::new(server.connections.limits.max_unread_bytes),
            sites: BTreeMap::new(),
            hubs: BTreeMap::new(),
        }
    }

    pub(crate) fn peerings(&self) -> impl Iterator<Item = &Arc<Peering>> {
        self.sites.values().chain(self.hubs.values().map(|hub| &hub.peering))
    }

    /// Returns the statistics of each hub's exports. `listener` is that for calls to sites.
    pub(crate) fn apply(
        &mut self,
        plan: &Plan,
        leaves: &Leaves,
        listener: &Arc<ListenerStats>,
    ) -> Vec<ListenerEntry> {
        let none = Tunnels::default();
        let tunnels = plan.tunnels.as_ref().unwrap_or(&none);
        let sites: BTreeMap<_, _> = tunnels.sites.iter().map(|it| (&it.peering_id, it)).collect();
        let hubs: BTreeMap<_, _> =
            tunnels.hubs.iter().map(|it| (&it.peer.peering_id, it)).collect();

        // Remove first, because a peering that changes its role keeps the key of its status.
        for (_, site) in self.sites.extract_if(.., |id, _| !sites.contains_key(id)) {
            site.remove();
        }
        for (_, hub) in self.hubs.extract_if(.., |id, _| !hubs.contains_key(id)) {
            hub.table.send_replace(Arc::default());
            hub.peering.remove();
        }
        let connections = &self.server.connections;
        connections.counters.set_supports_tunnels(plan.tunnels.is_some());

        for (id, peer) in sites {
            let role = Role::Hub {
                gateway: self.gateway,
                gateway_count: tunnels.gateway_count,
                listener: Arc::clone(listener),
                exports: tunnels.site_exports.get(id).cloned(),
            };
            let settings =
                Settings { credentials: Credentials::new(plan, peer, leaves, false), role };
            if let Some(site) = self.sites.get(id) {
                site.configure(settings);
            } else {
                self.sites.insert(id.clone(), Peering::new(settings, connections, &self.budget));
            }
        }
        self.server.dialer.routes.sites.replace(self.sites.values());
        let entries = hubs.into_values().map(|hub| self.apply_hub(plan, leaves, hub)).collect();
        self.server.dialer.routes.hubs.replace(self.hubs.values().map(|hub| &hub.peering));
        entries
    }

    fn apply_hub(&mut self, plan: &Plan, leaves: &Leaves, hub: &Hub) -> ListenerEntry {
        let settings = || Settings {
            credentials: Credentials::new(plan, &hub.peer, leaves, true),
            role: Role::Site {
                addresses: hub.addresses.iter().map(|it| it.to_string().into()).collect(),
            },
        };
        let state = self.hubs.entry(hub.peer.peering_id.clone()).or_insert_with(|| HubState {
            peering: Peering::new(settings(), &self.server.connections, &self.budget),
            table: watch::Sender::default(),
            stats: Arc::default(),
            dialers: BTreeMap::new(),
        });
        let table = state.table.borrow().next(plan, &hub.exports, leaves, &state.stats);
        state.table.send_replace(Arc::new(table));
        state.peering.configure(settings());
        state.dialers.retain(|address, _| hub.addresses.contains(address));
        for address in &hub.addresses {
            if !state.dialers.contains_key(address) {
                let stop = state.start_dialer(address, &self.server);
                state.dialers.insert(address.clone(), stop);
            }
        }
        ListenerEntry {
            name: hub.exports.name.clone(),
            address: format!("tunnel:{}", hub.peer.name),
            direction: hub.exports.direction,
            is_usable: true,
            stats: Arc::clone(&state.stats),
        }
    }
}

impl HubState {
    fn start_dialer(&self, address: &HostPort, server: &Arc<Server>) -> DropGuard {
        let on_stream =
            server.stream_acceptor(self.table.subscribe(), Arc::clone(&self.stats), None);
        let dialer = SiteDialer {
            peering: Arc::clone(&self.peering),
            address: address.clone(),
            forward_proxy: server.dialer.routes.forward_proxy.clone(),
            on_stream,
        };
        let stop = server.connections.draining.child_token();
        let dialing = stop.clone().run_until_cancelled_owned(Box::pin(dialer.run()));
        server.connections.tasks.spawn(dialing);
        stop.drop_guard()
    }
}
