//! Keeps the RPC layer's [`Exclusions`] equal to the records of removed hosts in the local store.
//!
//! A server that lags applies them late. It serves no read before it has caught up, unless it finds
//! no leader, and it relays nothing for another server.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    time::Duration,
};

use model::{NodeName, Str, agent_ca::AgentCa, join::Removal};
use raft::{ServerInfo, rt};
use rpc::{Exclusions, KnownServers};
use state::{Store, TableId, removals};

use crate::{replica::Replica, tasks::Tasks};

const CATCH_UP_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Applies the stored records before it returns, and later ones from a background task.
pub(crate) fn start(replica: &Replica, tasks: &Tasks) {
    const TABLES: &[TableId] = &[TableId::Removals, TableId::AgentCa, TableId::JoinedHosts];
    let mut changes = replica.consensus().watch_tables(TABLES);
    let mut leadership = replica.consensus().leadership();
    // The log that replaces a damaged one exists before this start, but has no entries either.
    let is_new =
        replica.consensus().has_new_log() || replica.consensus().configuration().is_empty();
    let mut is_deferred = update(replica, is_new);
    let replica = replica.clone();
    let stop = tasks.clone();
    tasks.spawn(async move {
        loop {
            tokio::select! {
                biased;
                () = stop.stopping() => return,
                change = changes.next() => if change.is_none() { return },
                changed = leadership.changed() => if changed.is_err() { return },
                () = rt::sleep(CATCH_UP_POLL_INTERVAL), if is_deferred => {}
            }
            is_deferred = update(&replica, is_new);
        }
    });
}

/// Returns `true` if the restriction of servers must wait until this server has caught up.
fn update(replica: &Replica, is_new: bool) -> bool {
    let store = replica.store();
    let links = &replica.options().links;
    let consensus = replica.consensus();
    let exposed = exposed_ca(&store).filter(|_| !links.admits_any_server);
    // A new server replays rotations that are long past, and would refuse today's leader.
    let is_deferred = exposed.is_some() && is_new && !consensus.is_caught_up();
    links.rpc.trust().exclude(Exclusions {
        hosts: removals::all(&store).map(|removal| removal.host).collect(),
        nodes: removed_nodes(&store, |removal| {
            // A server that joins again has a host ID in its first certificate, so its node ID can
            // stay refused until it is back in the catalog.
            removal.server.is_some()
                && removals::of_member(&store, &removal.node, &removal.node_id).is_some()
        }),
        servers: exposed.filter(|_| !is_deferred).map(|ca| known_servers(replica, ca)),
    });
    is_deferred
}

/// Returns the agent CA if a removed server has its key or that of its predecessor.
///
/// The restriction outlasts the rotation, when it refuses only what TLS refuses too, because the
/// agent replaces the trusted CAs a moment after the store does.
fn exposed_ca(store: &Store) -> Option<&AgentCa> {
    let ca = state::query::agent_ca(store)?;
    let mut servers = removals::all(store).filter_map(|removal| removal.server.as_ref());
    let exposed = ca.generation.saturating_sub(1).max(1)..=ca.generation;
    servers.any(|server| exposed.contains(&server.ca_generation)).then_some(ca)
}

fn known_servers(replica: &Replica, ca: &AgentCa) -> KnownServers {
    let recorded = ca.servers.iter().map(|name| (name.into(), ca.addresses.get(name).copied()));
    let members = replica.consensus().configuration().into_iter().filter_map(|(server, _)| {
        let address: SocketAddr = server.address.parse().ok()?;
        Some(((&server.name).into(), Some(address.ip())))
    });
    KnownServers {
        ca: ca.certificate.clone(),
        is_ca_exposed: ca.needs_rotation,
        is_leader: replica.is_leader(),
        addresses: recorded.chain(members).collect(),
    }
}

/// Lists the refused names by node ID. There are none without an agent CA, where an operator
/// admits a former host again with a new ACL token alone.
///
/// A machine that joins again may have kept its node ID, so an ID is omitted once a host has joined
/// under the name, unless `outlasts_join` selects it.
fn removed_nodes(
    store: &Store,
    outlasts_join: impl Fn(&Removal) -> bool,
) -> BTreeMap<Str, Vec<NodeName>> {
    let mut nodes: BTreeMap<Str, Vec<NodeName>> = BTreeMap::new();
    if state::query::agent_ca(store).is_none() {
        return nodes;
    }
    let is_refused = |removal: &&Removal| {
        state::join::host(store, &removal.partition, &removal.node).is_none()
            || outlasts_join(removal)
    };
    for removal in removals::all(store).filter(is_refused).filter(|it| !it.node_id.is_empty()) {
        nodes.entry(removal.node_id.clone()).or_default().push(removal.node.clone());
    }
    nodes
}

/// Lists the Raft IDs of the removed servers.
pub(crate) fn removed_raft_ids(store: &Store) -> BTreeSet<u64> {
    let servers = removals::all(store).filter_map(|removal| removal.server.as_ref());
    servers.flat_map(|server| server.raft_ids.iter().copied()).collect()
}

/// Finds a removed server that is still in the Raft configuration.
pub(crate) fn removed_member(replica: &Replica) -> Option<ServerInfo> {
    let store = replica.store();
    let raft_ids = removed_raft_ids(&store);
    let nodes = removed_nodes(&store, |_| false);
    let mut servers = replica.consensus().configuration().into_iter().map(|(server, _)| server);
    servers.find(|server| {
        let names = nodes.get(server.node_id.to_ascii_lowercase().as_str());
        raft_ids.contains(&server.raft_id)
            || names.is_some_and(|names| names.iter().any(|name| name.matches(&server.name)))
    })
}
