//! Removes hosts, and keeps a record of each.
//!
//! A record denies the host's certificates until all of them have expired. It then remains for 30
//! days, so that admission and diagnosis still recognize the host. The record of a server also
//! remains until the agent CA whose key it has is no longer trusted.
//!
//! Both periods must also pass in log time, because a single server has no other clock to check
//! its own against.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use model::{
    NodeName, NodeService, Scope, Str, Timestamp,
    join::{
        GATEWAY_SERVICE, HostId, JoinRole, JoinedHost, MAX_REMOVALS, Removal, RemovalChange,
        RemovalKind, RemovalOrder, RemovedServer, TokenPurpose,
    },
    tenancy::DEFAULT,
};

use super::{
    agent_ca, awaited_nodes, catalog, former_peers, gossip_keyring, hosts, join, leaf_horizon,
    transaction::Transaction,
};
use crate::{
    Key, Reply, Store,
    apply_version::{CONFINED_REMOVALS_VERSION, RUNNING_TIME_VERSION},
    keys::{node_key, removal_key},
};

/// Time for which a record outlasts its denial: 30 days.
const RETENTION_NANOS: i64 = 30 * 24 * 3_600 * 1_000_000_000;
/// Maximum length of [`Removal::other_services`].
const MAX_OTHER_SERVICES: usize = 10;
/// Number of a partition's records beyond which a confined removal adds none.
pub const MAX_CONFINED_RECORDS: usize = 1_000;

pub(super) fn apply(tx: &mut Transaction<'_>, change: &RemovalChange) -> Reply {
    match change {
        RemovalChange::Remove(order) => remove(tx, order),
        RemovalChange::Expire => expire(tx),
        RemovalChange::CertifyAny(id) => hosts::certify_any(tx, *id),
    }
}

pub fn all(store: &Store) -> impl Iterator<Item = &Removal> {
    store.removals.rows.values().map(|row| &*row.value)
}

/// Returns the record of the host that was last removed under this name.
pub fn latest<'s>(store: &'s Store, partition: &str, node: &str) -> Option<&'s Removal> {
    named(store, partition, node).into_iter().max_by_key(|it| (it.removed_at, it.index))
}

fn named<'s>(store: &'s Store, partition: &str, node: &str) -> Vec<&'s Removal> {
    let prefix = node_key(&Scope::local(partition), node);
    store.removals.range(&prefix).map(|(_, row)| &*row.value).collect()
}

/// Returns the record of the agent with this name and node ID, unless it has returned.
pub fn of_member<'s>(store: &'s Store, name: &str, node_id: &str) -> Option<&'s Removal> {
    let records = all(store).filter(|removal| removal.is_agent(name, node_id));
    records.filter(|removal| !has_returned(store, removal)).max_by_key(|it| it.removed_at)
}

/// Returns `true` if the agent of `partition` with this name and node ID was removed. Outside the
/// default partition, a record without a node ID covers only its own partition.
pub fn is_excluded(store: &Store, partition: &str, name: &str, node_id: &str) -> bool {
    all(store).filter(|removal| removal.is_agent(name, node_id)).any(|removal| {
        let is_global = !removal.node_id.is_empty() || &*removal.partition == DEFAULT;
        (is_global || &*removal.partition == partition) && !has_returned(store, removal)
    })
}

/// Returns `true` if the apply version allows [`RemovalOrder::is_confined`].
pub const fn can_confine(store: &Store) -> bool {
    store.apply_version >= CONFINED_REMOVALS_VERSION
}

/// Returns `true` if `order` may remove what now has the name. A partition's administrator can
/// write nodes and the tokens of hosts at will, so only an operator's join token proves a host.
fn may_remove(store: &Store, order: &RemovalOrder) -> bool {
    let is_eligible = |host: &JoinedHost| match &host.claim {
        Some(claim) => claim.role == JoinRole::Client,
        None => order.kind == RemovalKind::Left,
    };
    !order.is_confined
        || (join::host(store, &order.partition, &order.node).is_some_and(is_eligible)
            && !join::is_server(store, &order.node))
}

/// Returns `true` if `order` may repeat the removal that left the record.
pub fn may_repeat(order: &RemovalOrder, removal: &Removal) -> bool {
    !order.is_confined || (removal.server.is_none() && !removal.join_token.is_empty())
}

/// Returns `true` if the removed machine was admitted again with its old name and node ID.
///
/// Its node is then back in the catalog, which takes a valid ACL token, because the leader does not
/// register a removed member. A client that has joined again may not have registered yet.
pub(crate) fn has_returned(store: &Store, removal: &Removal) -> bool {
    if removal.node_id.is_empty() {
        return is_name_in_use(store, &removal.node);
    }
    let node = store.nodes.get(&node_key(&Scope::local(&removal.partition), &removal.node));
    if node.is_some_and(|node| node.id.eq_ignore_ascii_case(&removal.node_id)) {
        return true;
    }
    let has_successor = join::host(store, &removal.partition, &removal.node).is_some();
    has_successor && node.is_none() && removal.server.is_none()
}

/// Returns `true` if a node or a host of any partition has the name.
fn is_name_in_use(store: &Store, node: &str) -> bool {
    let partitions = store.partitions.rows.values().map(|row| &*row.value.name);
    partitions.chain([DEFAULT]).any(|partition| {
        let key = node_key(&Scope::local(partition), node);
        store.nodes.get(&key).is_some() || store.joined_hosts.get(&key).is_some()
    })
}

/// Returns `true` if `id` has the length of a UUID, and belongs to no other local node or host,
/// which a record with that ID would lock out.
///
/// The same name in another partition counts as another node, except for the operators of the
/// default partition: a server can have a second node there. A joined client has no such exception.
pub fn is_own_node_id(store: &Store, partition: &str, node: &NodeName, id: &str) -> bool {
    let is_joined_client = join::host(store, partition, node).is_some_and(|it| it.id.is_some())
        && !join::is_server(store, node);
    // The ID of a deregistered namesake is unknown, and the client may have taken it. The host ID
    // still refuses the client.
    if is_joined_client && is_reserved_elsewhere(store, partition, node) {
        return false;
    }
    let may_have_second_node = partition == DEFAULT && !is_joined_client;
    let nodes = store.nodes.rows.values().map(|row| &row.value);
    let nodes = nodes.filter(|it| it.peer_name.is_local());
    let nodes = nodes.map(|it| (&it.partition, &it.node, &it.id));
    let hosts = store.joined_hosts.rows.values().map(|row| &row.value);
    let hosts = hosts.map(|it| (&it.partition, &it.node, &it.node_id));
    let mut holders = nodes.chain(hosts).filter(|(_, _, other)| other.eq_ignore_ascii_case(id));
    id.len() == 36
        && holders.all(|(its_partition, name, _)| {
            node.matches(name) && (may_have_second_node || **its_partition == *partition)
        })
}

/// Returns `true` if a deregistered node of another partition had the name.
fn is_reserved_elsewhere(store: &Store, partition: &str, node: &str) -> bool {
    let partitions = store.partitions.rows.values().map(|row| &*row.value.name);
    let mut others = partitions.chain([DEFAULT]).filter(|other| *other != partition);
    others.any(|other| store.reserved_names.get(&join::host_key(other, node)).is_some())
}

/// Lists services that have a proxy or a native instance on a host's node, and for which the host
/// has never had a token.
fn other_services(store: &Store, host: &JoinedHost) -> BTreeSet<Str> {
    let scope = Scope::local(&host.partition);
    let has_gateway = host.tokens.iter().any(|token| token.purpose == TokenPurpose::Gateway);
    let identity = |instance: &Arc<NodeService>| {
        let name: &str = if !instance.proxy.destination_service_name.is_empty() {
            &instance.proxy.destination_service_name
        } else if instance.kind.is_typical() && !instance.connect.native {
            return None;
        } else {
            &instance.service
        };
        let is_own = host.services.iter().any(|it| it == (&*instance.namespace, name))
            || has_gateway && name == GATEWAY_SERVICE;
        (!is_own).then(|| Str::from(name))
    };
    let instances = catalog::services_on_node(store, &scope, &host.node);
    instances.iter().filter_map(identity).take(MAX_OTHER_SERVICES).collect()
}

/// Returns the record that `order` would create, or `None` if the name has nothing to remove.
pub fn plan(store: &Store, order: &RemovalOrder, now: Timestamp) -> Option<Removal> {
    let RemovalOrder { partition, node, kind, node_id, raft_ids, is_confined } = order;
    let found = join::plan_removal(store, partition, node);
    let is_server = found.has_ca_key || !raft_ids.is_empty();
    let is_known = found.found || is_server;
    if !is_known || !may_remove(store, order) {
        return None;
    }
    let host = join::host(store, partition, node);
    let id = host.and_then(hosts::id_of);
    let row = store.nodes.get(&node_key(&Scope::local(partition), node));
    let node_ids = [row.map(|it| &it.id), host.map(|it| &it.node_id), Some(node_id)];
    let node_id =
        node_ids.into_iter().flatten().find(|id| is_own_node_id(store, partition, node, id));
    let ca_generation = agent_ca::stored(store).map_or(0, |ca| ca.generation);
    let address = row.map(|it| &it.address).or_else(|| host.map(|it| &it.address));
    let mut join_tokens = host.map(JoinedHost::join_tokens).unwrap_or_default().into_iter();
    Some(Removal {
        host: id.unwrap_or_else(|| HostId::derive(&format!("{partition}/{node}/{}", store.index))),
        node: host.map_or(node, |host| &host.node).clone(),
        partition: partition.clone(),
        node_id: node_id.map(|id| id.to_ascii_lowercase().into()).unwrap_or_default(),
        address: address.cloned().unwrap_or_default(),
        join_token: join_tokens.next().unwrap_or_default(),
        later_join_tokens: join_tokens.collect(),
        other_services: host.map(|host| other_services(store, host)).unwrap_or_default(),
        kind: *kind,
        services: host.map(|host| host.services.clone()).unwrap_or_default(),
        server: is_server.then(|| RemovedServer { raft_ids: raft_ids.clone(), ca_generation }),
        removed_at: now,
        denied_until: leaf_horizon::at(store, now),
        is_denied: id.is_some(),
        unmarked_until: host.and_then(|host| host.unmarked_until),
        index: store.index,
        log_time: store.now,
        is_confined: *is_confined,
    })
}

fn remove(tx: &mut Transaction<'_>, order: &RemovalOrder) -> Reply {
    let RemovalOrder { partition, node, .. } = order;
    if awaited_nodes::unverified(tx.store, partition, node).is_some_and(|it| may_repeat(order, it))
    {
        awaited_nodes::drop_unverified(tx, partition, node);
    }
    raise_kind(tx, order);
    let planned = plan(tx.store, order, tx.now());
    if let Some(removal) = &planned {
        join::remove_host(tx, partition, node, false);
        insert(tx, removal);
    }
    let is_repeat = planned.is_none();
    let earlier = || latest(tx.store, partition, node).filter(|it| may_repeat(order, it)).cloned();
    let Some(removal) = planned.or_else(earlier) else {
        return Reply::Bool(false);
    };
    // Without a node ID, the name would exclude the agent that has it in another partition.
    if removal.is_denied || !removal.node_id.is_empty() || !is_name_in_use(tx.store, node) {
        gossip_keyring::exclude(tx, &removal, order, is_repeat);
    }
    Reply::Bool(true)
}

/// Removes the hosts of a partition that is being deleted, whose certificates would stay valid.
pub(super) fn remove_hosts_of(tx: &mut Transaction<'_>, partition: &str) {
    let hosts = tx.store.joined_hosts.clone();
    let prefix = Key::of(&[partition]);
    for (_, row) in hosts.range(&prefix).filter(|(_, row)| row.value.id.is_some()) {
        remove(tx, &order_for(&row.value));
    }
}

fn order_for(host: &JoinedHost) -> RemovalOrder {
    RemovalOrder {
        partition: host.partition.clone(),
        node: host.node.clone(),
        kind: RemovalKind::Removed,
        node_id: Str::default(),
        raft_ids: BTreeSet::new(),
        is_confined: false,
    }
}

/// Returns `true` if `order` withdraws more than the removal that left the record.
pub fn raises(order: &RemovalOrder, removal: &Removal) -> bool {
    let widens = removal.is_confined && !order.is_confined && order.kind == RemovalKind::Removed;
    may_repeat(order, removal) && (removal.kind < order.kind || widens)
}

/// Raises the kind of the name's earlier records.
fn raise_kind(tx: &mut Transaction<'_>, order: &RemovalOrder) {
    let RemovalOrder { partition, node, kind, is_confined, .. } = order;
    let earlier: Vec<Removal> = named(tx.store, partition, node).into_iter().cloned().collect();
    for removal in earlier.iter().filter(|removal| raises(order, removal)) {
        let raised = removal.raised_to(*kind, tx.now());
        let raised = Removal { index: tx.index(), is_confined: *is_confined, ..raised };
        tx.put(|store| &mut store.removals, removal_key(removal), raised);
    }
}

fn is_expendable(store: &Store, removal: &Removal) -> bool {
    (!removal.is_denied || removal.kind == RemovalKind::Left) && !has_trusted_key(store, removal)
}

fn is_share_full(store: &Store, partition: &str) -> bool {
    let used = all(store).filter(|it| &*it.partition == partition).count();
    used >= MAX_CONFINED_RECORDS
        || (store.removals.rows.len() >= MAX_REMOVALS && !has_larger_share(store, used + 1))
}

/// Returns `true` if a partition with more than `size` records has one that [`trim`] would evict.
fn has_larger_share(store: &Store, size: usize) -> bool {
    let mut sizes: BTreeMap<&str, usize> = BTreeMap::new();
    for removal in all(store) {
        *sizes.entry(&removal.partition).or_default() += 1;
    }
    let is_larger = |removal: &Removal| sizes.get(&*removal.partition).is_some_and(|it| *it > size);
    super::shares::are_enabled(store)
        && all(store).any(|it| is_larger(it) && is_expendable(store, it))
}

/// Returns the key of the partition's record that matters least, if any may be evicted.
fn expendable_key(store: &Store, partition: &str) -> Option<Key> {
    let own = all(store).filter(|it| &*it.partition == partition && is_expendable(store, it));
    own.min_by_key(|it| (it.is_denied, it.denied_until)).map(removal_key)
}

/// Returns `true` if a confined removal in `partition` would leave a record.
pub fn has_confined_capacity(store: &Store, partition: &str) -> bool {
    !is_share_full(store, partition) || expendable_key(store, partition).is_some()
}

/// Stores a record, unless the table is full of records that matter more.
fn insert(tx: &mut Transaction<'_>, removal: &Removal) {
    if removal.is_confined && is_share_full(tx.store, &removal.partition) {
        let Some(key) = expendable_key(tx.store, &removal.partition) else { return };
        tx.remove(|store| &mut store.removals, &key);
    }
    // The record of a server displaces even the denial of a client, because admission needs it.
    if tx.store.removals.rows.len() < MAX_REMOVALS
        || removal.server.is_some()
        || all(tx.store).any(|it| is_expendable(tx.store, it))
    {
        tx.put(|store| &mut store.removals, removal_key(removal), removal.clone());
        trim(tx);
    }
}

/// Evicts the records beyond [`MAX_REMOVALS`]: ended denials first, then voluntary leaves, and
/// among equals those that end soonest. The partition with the most records gives those up first.
pub(super) fn trim(tx: &mut Transaction<'_>) {
    let excess = tx.store.removals.rows.len().saturating_sub(MAX_REMOVALS);
    if excess > 0 && super::shares::are_enabled(tx.store) {
        let store: &Store = tx.store;
        let records = store.removals.rows.iter().map(|(key, row)| {
            let removal = &*row.value;
            let rank = (removal.is_denied, removal.index == store.index, removal.denied_until);
            (&removal.partition, is_expendable(store, removal).then_some(rank), key)
        });
        for key in &super::shares::select_evicted(records, excess) {
            tx.remove(|store| &mut store.removals, key);
        }
    }
    trim_across_partitions(tx);
}

fn trim_across_partitions(tx: &mut Transaction<'_>) {
    let excess = tx.store.removals.rows.len().saturating_sub(MAX_REMOVALS);
    if excess == 0 {
        return;
    }
    let mut records: Vec<&Removal> = all(tx.store).collect();
    records.sort_by_key(|it| {
        let is_forced = it.kind > RemovalKind::Left;
        let is_new = it.index == tx.store.index;
        (
            has_trusted_key(tx.store, it),
            it.is_denied && is_forced,
            it.is_denied,
            is_new,
            it.denied_until,
        )
    });
    let keys: Vec<Key> = records.into_iter().take(excess).map(removal_key).collect();
    for key in &keys {
        tx.remove(|store| &mut store.removals, key);
    }
}

/// Returns `true` for a server that has the key of an agent CA that is still trusted.
pub fn has_trusted_key(store: &Store, removal: &Removal) -> bool {
    removal.server.as_ref().zip(agent_ca::stored(store)).is_some_and(|(server, ca)| {
        server.ca_generation >= ca.generation.saturating_sub(ca.previous.is_some().into())
    })
}

/// Limits `now` to the date of the removal plus the log time that has passed since.
fn confirmed_time(store: &Store, removal: &Removal, now: Timestamp, log_time: u64) -> Timestamp {
    if store.apply_version < RUNNING_TIME_VERSION {
        return now;
    }
    let elapsed = Timestamp::from_millis(log_time.saturating_sub(removal.log_time));
    now.min(Timestamp(removal.removed_at.0.saturating_add(elapsed.0)))
}

fn is_obsolete(store: &Store, removal: &Removal, now: Timestamp) -> bool {
    removal.denied_until.0.saturating_add(RETENTION_NANOS) <= now.0
        && !has_trusted_key(store, removal)
}

fn is_due(store: &Store, removal: &Removal, now: Timestamp, log_time: u64) -> bool {
    let now = confirmed_time(store, removal, now, log_time);
    (removal.is_denied && removal.denied_until <= now) || is_obsolete(store, removal, now)
}

/// Returns `true` if [`RemovalChange::Expire`] would change anything.
pub fn has_expired(store: &Store, now: Timestamp, log_time: u64) -> bool {
    all(store).any(|removal| is_due(store, removal, now, log_time))
        || !former_peers::obsolete(store).is_empty()
}

fn expire(tx: &mut Transaction<'_>) -> Reply {
    let now = tx.now();
    let log_time = tx.store.now;
    let due: Vec<Removal> =
        all(tx.store).filter(|it| is_due(tx.store, it, now, log_time)).cloned().collect();
    for removal in due {
        let key = removal_key(&removal);
        if is_obsolete(tx.store, &removal, confirmed_time(tx.store, &removal, now, log_time)) {
            tx.remove(|store| &mut store.removals, &key);
        } else {
            tx.put(|store| &mut store.removals, key, Removal { is_denied: false, ..removal });
        }
    }
    for key in &former_peers::obsolete(tx.store) {
        tx.remove(|store| &mut store.former_peers, key);
    }
    Reply::Done
}
