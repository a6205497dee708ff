//! Applies peering commands: state transitions, secrets and cleanup.

use model::{
    Indexed, PeeringState, Scope, Secret, Str, Timestamp,
    peering::{
        DialerCluster, PeerRoute, Peering, PeeringSecrets, RemoteInfo, StoredPeering, TrustBundle,
    },
};

use super::{
    catalog, former_peers, group_membership, import_budget, import_staging,
    peering_history::{self, Event},
    peering_tombstones,
    transaction::Transaction,
};
use crate::{
    ApplyError, Key, Reply, Store,
    apply_version::{
        IMPORT_PATCHES_VERSION, LOCALITY_VERSION, PEERING_TOMBSTONES_VERSION,
        TRUST_DOMAIN_CLAIM_VERSION,
    },
    keys::{peering_key, scope_prefix},
};

/// Maximum number of nodes removed by one cleanup command.
const CLEANUP_BATCH_SIZE: usize = 128;

pub(super) fn get_by_id(store: &Store, id: &Str) -> Result<StoredPeering, ApplyError> {
    store
        .peerings_by_id
        .get(&Key::of(&[id]))
        .and_then(|key| store.peerings.get(key))
        .map(|row| StoredPeering::clone(row))
        .ok_or_else(|| ApplyError::UnknownPeering(id.clone()))
}

/// Returns the peering if it is live and `epoch` is its current import epoch.
pub(super) fn require_epoch(
    store: &Store,
    id: &Str,
    epoch: u64,
) -> Result<StoredPeering, ApplyError> {
    let peering = get_by_id(store, id)?;
    let current = store.imports.get(&Key::of(&[id])).map(|import| import.epoch);
    // Reject a stream from before the last restore even if the archive has its epoch, because its
    // patches were planned against the rows that the restore replaced.
    let precedes_restore = store.apply_version >= IMPORT_PATCHES_VERSION && epoch < store.base;
    if current != Some(epoch) || precedes_restore || !peering.peering.state.is_live() {
        return Err(ApplyError::StaleEpoch);
    }
    Ok(peering)
}

fn secrets(store: &Store, id: &str) -> PeeringSecrets {
    let stored = store.secrets.get(&Key::of(&[id]));
    stored.map(|secrets| PeeringSecrets::clone(secrets)).unwrap_or_default()
}

/// Writes a peering. Its `ModifyIndex` is raised even if the row is unchanged, because the
/// peering's secrets, which are stored separately, may have changed.
pub(super) fn put_peering(tx: &mut Transaction<'_>, mut row: StoredPeering) {
    let key = peering_key(&row.peering.partition, &row.peering.name);
    let index = tx.index();
    let created = tx.store.peerings.get(&key).map_or(index, |stored| stored.indexes().0);
    row.set_indexes(created, index);
    let id = Key::of(&[&row.peering.id]);
    if tx.store.peerings_by_id.get(&id).is_none() {
        tx.put(|store| &mut store.peerings_by_id, id, key.clone());
    }
    tx.put(|store| &mut store.peerings, key, row);
}

pub(super) fn generate_token(
    tx: &mut Transaction<'_>,
    row: &StoredPeering,
    establishment: &Secret<String>,
    expires_at: Option<Timestamp>,
    group: Option<&Str>,
) -> Result<Reply, ApplyError> {
    tx.store.require_partition(&row.peering.partition)?;
    check_can_generate(tx.store, &row.peering.partition, &row.peering.name)?;
    let key = peering_key(&row.peering.partition, &row.peering.name);
    let id = match tx.store.peerings.get(&key).cloned() {
        Some(stored) if stored.peering.state.is_live() => stored.peering.id.clone(),
        ended => {
            remove_terminated(tx, ended.as_deref());
            put_peering(tx, row.clone());
            row.peering.id.clone()
        }
    };
    group_membership::join(tx, &row.peering, group);
    peering_history::end_token(tx, &id);
    let mut secrets = secrets(tx.store, &id);
    secrets.establishment = Some(establishment.clone());
    secrets.expires_at = expires_at;
    tx.put(|store| &mut store.secrets, Key::of(&[&id]), secrets);
    Ok(Reply::Done)
}

pub(super) fn exchange_secret(
    tx: &mut Transaction<'_>,
    id: &Str,
    establishment: &Secret<String>,
    pending: &Secret<String>,
) -> Result<Reply, ApplyError> {
    let mut secrets = secrets(tx.store, id);
    let is_valid =
        secrets.establishment.take().is_some_and(|stored| stored.constant_time_eq(establishment));
    if !is_valid || establishment.expose().is_empty() {
        return Err(ApplyError::InvalidEstablishmentSecret);
    }
    if let Some(at) = secrets.token_expired_at(tx.now()) {
        return Err(ApplyError::TokenExpired(at));
    }
    peering_history::end_token(tx, id);
    secrets.expires_at = None;
    secrets.pending = Some(pending.clone());
    tx.put(|store| &mut store.secrets, Key::of(&[id]), secrets);
    Ok(Reply::Done)
}

pub(super) fn promote_secret(
    tx: &mut Transaction<'_>,
    id: &Str,
    pending: &Secret<String>,
    remote: &RemoteInfo,
) -> Result<Reply, ApplyError> {
    let mut row = get_by_id(tx.store, id)?;
    if !row.peering.state.is_live() {
        return Err(ApplyError::MarkedForDeletion);
    }
    let mut secrets = secrets(tx.store, id);
    if !secrets.pending.take().is_some_and(|stored| stored.constant_time_eq(pending)) {
        return Err(ApplyError::InvalidStreamSecret);
    }
    secrets.active = Some(pending.clone());
    secrets.dialer = None;
    tx.put(|store| &mut store.secrets, Key::of(&[id]), secrets);
    row.peering.remote = storable_remote(tx.store, remote);
    put_peering(tx, row);
    Ok(Reply::Done)
}

/// Returns `remote` without its locality until the apply version supports that field, because a
/// server of an earlier release would not store it.
fn storable_remote(store: &Store, remote: &RemoteInfo) -> RemoteInfo {
    let locality = remote.locality.clone().filter(|_| store.apply_version >= LOCALITY_VERSION);
    RemoteInfo { locality, ..remote.clone() }
}

pub(super) fn put_dialer(
    tx: &mut Transaction<'_>,
    id: &str,
    dialer: Option<&DialerCluster>,
) -> Reply {
    let mut secrets = secrets(tx.store, id);
    if secrets.active.is_none() {
        return Reply::Bool(false);
    }
    secrets.dialer = dialer.cloned();
    tx.put(|store| &mut store.secrets, Key::of(&[id]), secrets);
    Reply::Bool(true)
}

/// Removes the peerings that dial, and their imports, from a store that is about to be restored.
/// No tombstone remains, because notifying the peer would end the original cluster's peering.
pub fn discard_dialers(store: &mut Store) {
    store.index = store.index.saturating_add(1);
    let history = store.peering_history.clone();
    let history_partitions = store.history_partitions.clone();
    let tx = &mut Transaction::new(store);
    for row in tx.store.all_peerings().iter().filter(|row| row.is_dialer()) {
        delete(tx, &row.peering.partition, &row.peering.name);
        while matches!(cleanup(tx, &row.peering.id), Reply::Bool(true)) {}
    }
    let tombstones = tx.store.farewells.rows.values().map(|row| &row.value.row);
    let ids: Vec<Str> =
        tombstones.filter(|row| row.is_dialer()).map(|row| row.peering.id.clone()).collect();
    for id in ids {
        peering_tombstones::remove(tx, &id);
    }
    // An omission must not be recorded as a deletion.
    tx.store.peering_history = history;
    tx.store.history_partitions = history_partitions;
}

pub(super) fn put_route(tx: &mut Transaction<'_>, id: &str, route: Option<&PeerRoute>) -> Reply {
    match route {
        Some(route) => tx.put(|store| &mut store.pending_routes, Key::of(&[id]), route.clone()),
        None => drop(tx.remove(|store| &mut store.pending_routes, &Key::of(&[id]))),
    }
    Reply::Done
}

/// Returns the IDs of the stored [`crate::Command::PeeringRoute`]s.
pub fn pending_route_ids(store: &Store) -> Vec<Str> {
    let keys = store.pending_routes.rows.keys().filter_map(Key::parts_exact::<1>);
    keys.map(|[id]| id.into()).collect()
}

pub(super) fn establish(
    tx: &mut Transaction<'_>,
    row: &StoredPeering,
    active: &Secret<String>,
    group: Option<&Str>,
) -> Result<Reply, ApplyError> {
    tx.store.require_partition(&row.peering.partition)?;
    check_can_establish(tx.store, &row.peering.partition, &row.peering.name)?;
    let mut next = row.clone();
    next.peering.state = PeeringState::Establishing;
    next.peering.remote = storable_remote(tx.store, &row.peering.remote);
    let key = peering_key(&row.peering.partition, &row.peering.name);
    let stored = tx.store.peerings.get(&key).cloned();
    if stored.as_ref().is_some_and(|stored| !stored.is_dialer()) {
        remove_terminated(tx, stored.as_deref());
    } else if let Some(stored) = stored {
        next.peering.id = stored.peering.id.clone();
        if stored.peering.peer_id != next.peering.peer_id {
            // The token is for a different peer than before. Invalidate the import epoch, so that a
            // stream to the previous peer can no longer import.
            let import = Key::of(&[&next.peering.id]);
            tx.remove(|store| &mut store.imports, &import);
            import_staging::discard(tx.store, &next.peering.id);
        }
        if next.peering.meta.is_empty() {
            next.peering.meta = stored.peering.meta.clone();
        }
    }
    let id = next.peering.id.clone();
    put_peering(tx, next);
    group_membership::join(tx, &row.peering, group);
    let secrets = PeeringSecrets { active: Some(active.clone()), ..PeeringSecrets::default() };
    tx.put(|store| &mut store.secrets, Key::of(&[&id]), secrets);
    peering_tombstones::remove_for_peer(tx, &row.peering.peer_id);
    Ok(Reply::Done)
}

/// Removes a terminated peering so that its name can be reused.
fn remove_terminated(tx: &mut Transaction<'_>, row: Option<&StoredPeering>) {
    let Some(row) = row else { return };
    peering_tombstones::create(tx, row);
    revoke_stream(tx, &row.peering.id);
    import_budget::release_peering(tx, &row.peering.id);
    let key = peering_key(&row.peering.partition, &row.peering.name);
    former_peers::record(tx, &key);
    tx.remove(|store| &mut store.trust_bundles, &key);
    tx.remove(|store| &mut store.peer_removals, &key);
    tx.remove(|store| &mut store.peerings, &key);
    tx.remove(|store| &mut store.peerings_by_id, &Key::of(&[&row.peering.id]));
}

/// Marks the peering as `DELETING`. Its name, addresses and `Remote` stay visible until cleanup
/// finishes.
pub(super) fn delete(tx: &mut Transaction<'_>, partition: &str, name: &str) -> Reply {
    let key = peering_key(partition, name);
    let Some(stored) = tx.store.peerings.get(&key).cloned() else {
        return Reply::Bool(false);
    };
    if stored.peering.state == PeeringState::Deleting {
        return Reply::Bool(true);
    }
    peering_tombstones::create(tx, &stored);
    group_membership::end(tx, &stored.peering);
    let row = StoredPeering {
        peering: Peering {
            state: PeeringState::Deleting,
            deleted_at: Some(tx.now()),
            meta: Default::default(),
            peer_ca_pems: Vec::new(),
            peer_server_name: "".into(),
            peer_id: "".into(),
            ..stored.peering.clone()
        },
        manual_addresses: stored.manual_addresses.clone(),
        tunnel: None,
        live: None,
    };
    revoke_stream(tx, &row.peering.id);
    put_peering(tx, row);
    Reply::Bool(true)
}

/// Handles a notice that the peer has deleted the peering.
///
/// If the peering was already deleted locally, its tombstone is removed. A peering in state
/// `DELETING` keeps that state, because an operator would have to delete a `TERMINATED` peering
/// again.
pub(super) fn terminate(tx: &mut Transaction<'_>, id: &Str, epoch: Option<u64>) -> Reply {
    if epoch.is_none() && peering_tombstones::remove(tx, id) {
        return Reply::Bool(true);
    }
    let Ok(mut row) = get_by_id(tx.store, id) else { return Reply::Bool(false) };
    let current = tx.store.imports.get(&Key::of(&[id])).map(|import| import.epoch);
    if !row.peering.state.is_live() || (epoch.is_some() && epoch != current) {
        return Reply::Bool(false);
    }
    revoke_stream(tx, id);
    group_membership::end(tx, &row.peering);
    row.peering.state = PeeringState::Terminated;
    put_peering(tx, row);
    Reply::Bool(true)
}

/// Removes a peering's secrets and import epoch, so that no new stream can be opened and existing
/// streams can no longer import data.
fn revoke_stream(tx: &mut Transaction<'_>, id: &Str) {
    peering_history::end_token(tx, id);
    peering_history::record(tx, id, Event::Deleted);
    tx.remove(|store| &mut store.secrets, &Key::of(&[id]));
    tx.remove(|store| &mut store.imports, &Key::of(&[id]));
    import_staging::discard(tx.store, id);
}

pub(super) fn cleanup(tx: &mut Transaction<'_>, id: &Str) -> Reply {
    let Ok(row) = get_by_id(tx.store, id) else { return Reply::Bool(false) };
    let peering = &row.peering;
    if peering.state.is_live() {
        return Reply::Bool(false);
    }
    // Release the peer's import size budget first. A dialer may reconnect before cleanup finishes,
    // and only the data of its new stream must count against the limit.
    import_budget::release_peering(tx, id);
    let scope = Scope::peer(&peering.partition, &peering.name);
    let prefix = scope_prefix(&scope);
    let nodes: Vec<String> = tx
        .store
        .nodes
        .range(&prefix)
        .take(CLEANUP_BATCH_SIZE)
        .map(|(_, row)| row.value.node.to_string())
        .collect();
    for node in &nodes {
        catalog::remove_node(tx, &scope, node);
    }
    if nodes.len() == CLEANUP_BATCH_SIZE {
        return Reply::Bool(true);
    }
    let key = peering_key(&peering.partition, &peering.name);
    former_peers::record(tx, &key);
    tx.remove(|store| &mut store.trust_bundles, &key);
    tx.remove(|store| &mut store.peer_removals, &key);
    if peering.state == PeeringState::Deleting {
        tx.remove(|store| &mut store.peerings, &key);
        tx.remove(|store| &mut store.peerings_by_id, &Key::of(&[id]));
    } else if has_leftover_roots(tx.store, &row) {
        let mut row = row;
        row.peering.peer_ca_pems.clear();
        put_peering(tx, row);
    }
    Reply::Bool(false)
}

pub(super) fn put_trust_bundle(
    tx: &mut Transaction<'_>,
    id: &Str,
    epoch: u64,
    bundle: &TrustBundle,
) -> Result<Reply, ApplyError> {
    let mut row = require_epoch(tx.store, id, epoch)?;
    let key = peering_key(&row.peering.partition, &row.peering.name);
    let mut next = bundle.clone();
    next.peer_name = row.peering.name.clone();
    next.partition = row.peering.partition.clone();
    if tx.store.trust_bundles.get(&key).is_some_and(|it| it.trust_domain != next.trust_domain) {
        former_peers::record(tx, &key);
        // Mesh gateways rank the claims to a trust domain by `CreateIndex`, so it must start anew.
        if tx.store.apply_version >= TRUST_DOMAIN_CLAIM_VERSION {
            tx.remove(|store| &mut store.trust_bundles, &key);
        }
    }
    tx.put_row(|store| &mut store.trust_bundles, key, next);
    // Both dialer and acceptor store the peer's CA roots in the peering row. A dialer verifies the
    // acceptor's certificate against these roots, so they must be updated when the peer rotates its
    // CA.
    let pems: Vec<String> =
        bundle.root_pems.iter().map(|pem| format!("{}\n", pem.trim_end())).collect();
    if row.peering.peer_ca_pems != pems {
        row.peering.peer_ca_pems = pems;
        put_peering(tx, row);
    }
    Ok(Reply::Done)
}

/// Returns the trust bundles received from the peers of a partition that satisfy `filter`.
pub fn trust_bundles_where(
    store: &Store,
    partition: &str,
    filter: impl Fn(&TrustBundle) -> bool,
) -> Vec<TrustBundle> {
    let prefix = Key::of(&[partition]);
    let bundles = store.trust_bundles.range(&prefix).map(|(_, row)| &*row.value);
    bundles.filter(|bundle| filter(bundle)).cloned().collect()
}

pub(super) fn put_addresses(
    tx: &mut Transaction<'_>,
    id: &Str,
    epoch: u64,
    addresses: &[Str],
) -> Result<Reply, ApplyError> {
    let mut row = require_epoch(tx.store, id, epoch)?;
    if !row.is_dialer() {
        return Err(ApplyError::IsAcceptor(row.peering.name.into()));
    }
    if addresses.is_empty() || row.peering.peer_server_addresses == addresses {
        return Ok(Reply::Done);
    }
    row.peering.peer_server_addresses = addresses.to_vec();
    put_peering(tx, row);
    Ok(Reply::Done)
}

/// Checks that a token can be generated for this peering name.
pub fn check_can_generate(store: &Store, partition: &str, name: &str) -> Result<(), ApplyError> {
    let Some(stored) = store.peerings.get(&peering_key(partition, name)) else { return Ok(()) };
    match stored.peering.state {
        PeeringState::Deleting => Err(ApplyError::MarkedForDeletion),
        PeeringState::Terminated if store.apply_version >= PEERING_TOMBSTONES_VERSION => Ok(()),
        PeeringState::Terminated => Err(ApplyError::Terminated(stored.peering.name.clone().into())),
        _ if stored.is_dialer() => Err(ApplyError::IsDialer(stored.peering.name.clone().into())),
        _ => Ok(()),
    }
}

/// Checks that a peering of this name can be established from another cluster's token.
///
/// # Errors
/// Fails if the name belongs to an acceptor or to a peering that is being deleted.
pub fn check_can_establish(store: &Store, partition: &str, name: &str) -> Result<(), ApplyError> {
    let Some(stored) = store.peerings.get(&peering_key(partition, name)) else { return Ok(()) };
    match stored.peering.state {
        PeeringState::Deleting => Err(ApplyError::MarkedForDeletion),
        PeeringState::Terminated if store.apply_version >= PEERING_TOMBSTONES_VERSION => Ok(()),
        _ if stored.is_dialer() => Ok(()),
        _ => Err(ApplyError::IsAcceptor(stored.peering.name.clone().into())),
    }
}

/// Returns `true` if a terminated peering still holds CA certificates that cleanup should remove.
fn has_leftover_roots(store: &Store, row: &StoredPeering) -> bool {
    store.apply_version >= PEERING_TOMBSTONES_VERSION && !row.peering.peer_ca_pems.is_empty()
}

/// Returns `true` if an open stream of this peering must tell the peer of a deletion. A peering
/// that a restore has taken away is not deleted, because another restore can bring it back.
pub fn is_deleted(store: &Store, id: &str) -> bool {
    let Some(row) = store.peering_by_id(id) else {
        return store.restored_at() == 0 || peering_tombstones::get(store, id).is_some();
    };
    match row.peering.state {
        // A dialer keeps its ID when it peers again, so a restored termination can be older than
        // the stream's peering.
        PeeringState::Terminated => row.peering.modify_index >= store.restored_at(),
        state => !state.is_live(),
    }
}

/// Returns `true` if the peer has ever connected. For such a peering, a missing stream counts as a
/// failure, even on a server that has just started.
pub fn has_ever_connected(store: &Store, peering: &Peering) -> bool {
    let key = peering_key(&peering.partition, &peering.name);
    // A dialer also needs an import record, because its trust bundle may come from a cluster that
    // it dialed earlier. For an acceptor the trust bundle is sufficient, because an imported Consul
    // archive holds no other evidence of a past stream.
    let is_acceptor = peering.state == PeeringState::Pending;
    (is_acceptor || store.imports.get(&Key::of(&[&peering.id])).is_some())
        && store.trust_bundles.get(&key).is_some()
}

/// Returns `true` if a [`crate::Command::PeeringCleanup`] has work to do for this peering.
pub fn needs_cleanup(store: &Store, row: &StoredPeering) -> bool {
    let peering = &row.peering;
    let nodes = scope_prefix(&Scope::peer(&peering.partition, &peering.name));
    match peering.state {
        PeeringState::Deleting => true,
        PeeringState::Terminated => {
            has_leftover_roots(store, row)
                || store.nodes.range(&nodes).next().is_some()
                || store
                    .trust_bundles
                    .get(&peering_key(&peering.partition, &peering.name))
                    .is_some()
        }
        _ => false,
    }
}
