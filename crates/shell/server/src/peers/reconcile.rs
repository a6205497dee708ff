//! Reconciles streams with peering rows: dials live peerings and tombstones, terminates the streams
//! of deleted peerings, and removes their imported data. It also applies the allow-list of a
//! peering that has no stream.
//!
//! After the first pass of a term, only the peerings whose rows or streams changed are visited.

use std::collections::{BTreeMap, BTreeSet};

use model::Str;
use peering::AllowList;
use raft::{Change, Subscription, rt};
use state::{ApplyError, Store, TableId, Touched, query};
use tokio_util::sync::CancellationToken;

use super::{
    PeeringManager,
    dialer::{DialConfig, dial_loop},
    streams::Control,
};
use crate::{
    RpcError,
    tasks::{RETRY_INTERVAL, Term},
};

/// Tables whose changes wake this task.
const WATCHED_TABLES: [TableId; 7] = [
    TableId::PeerGroups,
    TableId::PeeringTerms,
    TableId::Peerings,
    TableId::PeeringsById,
    TableId::Secrets,
    TableId::Farewells,
    TableId::PendingRoutes,
];

/// A running dial loop and its parameters.
struct DialLoop {
    dial: DialConfig,
    stop: CancellationToken,
}

/// Reconciles dial loops and streams with the stored peerings until this server loses leadership.
pub(super) async fn reconcile_peerings(peerings: &PeeringManager, term: &Term) {
    let mut changes = peerings.replica.consensus().subscribe_to(&WATCHED_TABLES);
    let mut dialing: BTreeMap<Str, DialLoop> = BTreeMap::new();
    // Status from an earlier term is obsolete: other leaders may have had streams since.
    peerings.streams.retain(|_| false);
    let mut pending: BTreeSet<Str> = BTreeSet::new();
    pending.extend(changed_ids(peerings, &dialing, Change::Rescan));
    loop {
        let mut ids = peerings.streams.take_unreconciled();
        ids.append(&mut pending);
        // Collect the IDs before reading the store, so that the store already contains every change
        // that added an ID to the set.
        while let Some(change) = changes.try_next() {
            ids.extend(changed_ids(peerings, &dialing, change));
        }
        let store = peerings.replica.store();
        for id in &ids {
            if peerings.peering_enabled() {
                update_dial_loop(peerings, &store, id, &mut dialing, term);
            }
            update_stream(peerings, &store, id);
        }
        let needs_cleanup = |id: &&Str| {
            store.peering_by_id(id).is_some_and(|row| state::peering::needs_cleanup(&store, &row))
        };
        let ended: BTreeSet<Str> = ids.iter().filter(needs_cleanup).cloned().collect();
        let has_removals = ids.iter().any(|id| store.peering_by_id(id).is_none());
        // Release the store before waiting, or it would keep alive all rows that later commits
        // remove or replace.
        drop(store);
        let cleanup = Box::pin(async {
            let failed = remove_imports(peerings, &ids, &ended).await;
            let are_routes_clean = peerings.pending_routes.remove_unused(&peerings.replica).await;
            (are_routes_clean && failed.is_empty(), failed)
        });
        let mut has_changed = false;
        let (is_clean, failed) = drain_during(&mut changes, cleanup, |change| {
            has_changed = true;
            pending.extend(changed_ids(peerings, &dialing, change));
        })
        .await;
        pending.extend(failed);
        if has_removals {
            remove_obsolete_status(peerings);
        }
        tokio::select! {
            biased;
            () = term.ended() => return,
            () = std::future::ready(()), if has_changed => {}
            next = changes.next() => match next {
                Some(change) => pending.extend(changed_ids(peerings, &dialing, change)),
                None => return,
            },
            () = peerings.streams.changed() => {}
            () = rt::sleep(RETRY_INTERVAL), if !is_clean => {}
        }
    }
}

/// Reads `changes` until `work` ends, because each unread batch holds a version of the store.
async fn drain_during<T>(
    changes: &mut Subscription,
    mut work: impl Future<Output = T> + Unpin,
    mut on_change: impl FnMut(Change),
) -> T {
    loop {
        tokio::select! {
            biased;
            output = &mut work => return output,
            Some(change) = changes.next() => on_change(change),
        }
    }
}

/// Removes all imports of the `ended` peerings, and the excluded imports of all in `ids`. Returns
/// the IDs for which that failed.
async fn remove_imports(
    peerings: &PeeringManager,
    ids: &BTreeSet<Str>,
    ended: &BTreeSet<Str>,
) -> BTreeSet<Str> {
    let mut failed = BTreeSet::new();
    for id in ids {
        if ended.contains(id)
            && let Err(error) = peerings.remove_imported(id).await
        {
            tracing::warn!(%error, peering_id = %id, "failed to remove the data of an ended peering; retrying");
            failed.insert(id.clone());
        }
        if let Err(error) = Box::pin(remove_excluded(peerings, id)).await {
            tracing::warn!(%error, peering_id = %id, "failed to remove the imports that the peering's terms exclude; retrying");
            failed.insert(id.clone());
        }
    }
    failed
}

/// Returns the IDs of the peerings to visit after `change`. A rescan also drops obsolete status.
fn changed_ids(
    peerings: &PeeringManager,
    dialing: &BTreeMap<Str, DialLoop>,
    change: Change,
) -> Vec<Str> {
    match change {
        Change::Batch(batch) => {
            batch.touched.iter().flat_map(|row| touched_ids(&batch.store, row)).collect()
        }
        Change::Rescan => {
            let mut ids = stored_ids(&peerings.replica.store());
            ids.extend(dialing.keys().cloned().chain(peerings.streams.running_ids()));
            remove_obsolete_status(peerings);
            ids
        }
    }
}

/// Returns the IDs of the peerings that a changed row applies to. The `Peerings` row of a removed
/// peering yields none, but the same commit also touches its row in `PeeringsById`.
fn touched_ids(store: &Store, row: &Touched) -> Vec<Str> {
    match (row.table, row.key.parts().as_slice()) {
        (TableId::PeeringsById | TableId::Secrets | TableId::Farewells, [.., id]) => {
            vec![id.as_str().into()]
        }
        (TableId::Peerings | TableId::PeeringTerms | TableId::PeerGroups, [partition, name]) => {
            let reader = state::Reader::new(store);
            let names = state::peer_groups::expand(&reader, partition, &name.as_str().into());
            let get = |name| query::PeeringGet { partition: partition.as_str().into(), name };
            let rows = names.into_iter().filter_map(|name| store.query(&get(name)));
            rows.map(|row| row.peering.id.clone()).collect()
        }
        _ => Vec::new(),
    }
}

/// Removes the imports that the allow-list excludes, unless a stream runs and does so itself.
async fn remove_excluded(peerings: &PeeringManager, id: &Str) -> Result<(), RpcError> {
    let removals = |epoch: u64| {
        let store = peerings.replica.store();
        let row = store.peering_by_id(id).filter(|row| row.peering.state.is_live());
        let Some(peering) = row.as_ref().map(|row| &row.peering) else { return Vec::new() };
        AllowList::read(&store, &peering.partition, &peering.name).removals(&store, peering, epoch)
    };
    if peerings.streams.is_running(id) || removals(0).is_empty() {
        return Ok(());
    }
    // A new epoch rejects the late writes of the last stream. The next stream's epoch rejects these
    // removals in turn.
    for command in removals(peerings.begin_import(id, None).await?) {
        match peerings.replica.command(command).await {
            Err(RpcError::Rejected(ApplyError::StaleEpoch)) => break,
            result => drop(result?),
        }
    }
    Ok(())
}

fn stored_ids(store: &Store) -> Vec<Str> {
    let live = store.all_peerings().into_iter().map(|row| row.peering.id.clone());
    let deleted = state::peering_tombstones::all(store);
    live.chain(deleted.map(|tombstone| tombstone.row.peering.id.clone())).collect()
}

fn remove_obsolete_status(peerings: &PeeringManager) {
    peerings.streams.retain(|id| peerings.replica.store().peering_by_id(id).is_some());
}

/// Closes the stream of an ended peering, and starts measuring the absence of a peer that was
/// connected to an earlier leader.
fn update_stream(peerings: &PeeringManager, store: &Store, id: &Str) {
    let row = store.peering_by_id(id);
    if row.as_ref().is_some_and(|row| state::peering::has_ever_connected(store, &row.peering)) {
        peerings.streams.observe(id, peerings.term(), peerings.replica.clock().millis());
    }
    if row.is_none_or(|row| !row.peering.state.is_live()) {
        let is_deleted = state::peering::is_deleted(store, id);
        let control = if is_deleted { Control::Delete } else { Control::Replaced };
        peerings.streams.send_control(id, control);
    }
}

fn update_dial_loop(
    peerings: &PeeringManager,
    store: &Store,
    id: &Str,
    dialing: &mut BTreeMap<Str, DialLoop>,
    term: &Term,
) {
    let desired = DialConfig::load(store, id);
    if let Some(running) = dialing.get(id).filter(|running| !running.stop.is_cancelled()) {
        // Replace the stream if the secret has changed, because the acceptor retires the previous
        // secret only when a stream presents the new one.
        if desired.as_ref().is_some_and(|dial| dial.has_new_secret(&running.dial)) {
            peerings.streams.send_control(id, Control::Replaced);
        }
        // Keep a dial loop whose stream is running even if the peering row changed, because a new
        // stream would resend the same data. Restart a loop without a stream so that it uses the
        // new row.
        if desired.as_ref() == Some(&running.dial) || peerings.streams.is_running(id) {
            return;
        }
        running.stop.cancel();
    }
    dialing.remove(id);
    let Some(dial) = desired else { return };
    let stop = term.child_token();
    let guard = DialLoopGuard { peerings: peerings.clone(), id: id.clone(), token: stop.clone() };
    dialing.insert(id.clone(), DialLoop { dial: dial.clone(), stop });
    peerings.tasks.spawn(async move {
        Box::pin(dial_loop(&guard.peerings, dial, &guard.token)).await;
        drop(guard);
    });
}

/// Wakes the reconciler when a dial loop exits for any reason, so that it is restarted if still
/// needed.
struct DialLoopGuard {
    peerings: PeeringManager,
    id: Str,
    token: CancellationToken,
}

impl Drop for DialLoopGuard {
    fn drop(&mut self) {
        self.token.cancel();
        self.peerings.streams.request_reconcile(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use std::{sync::Arc, time::Duration};

    use model::Scope;
    use serde_json::json;

    use super::*;
    use crate::test_cluster::TestCluster;

    #[tokio::test(start_paused = true)]
    async fn no_task_holds_a_replaced_store_during_a_cleanup() {
        let cluster = TestCluster::start(1).await;
        // The clock is paused, so this returns once the leader's first writes are done.
        rt::sleep(Duration::from_secs(30)).await;
        let replica = cluster.replica(0);
        let mut changes = replica.consensus().subscribe();
        let work = Box::pin(async {
            for node in ["a", "b", "c"] {
                let replaced = Arc::downgrade(&replica.store());
                let command = json!({"Register": {
                    "scope": Scope::default(),
                    "node": {"Node": node, "Address": "10.0.0.1"},
                    "service": {"ID": "web", "Service": "web", "Port": 80},
                }});
                replica.command(serde_json::from_value(command).unwrap()).await.unwrap();
                rt::sleep(Duration::from_secs(1)).await;
                assert_eq!(replaced.strong_count(), 0, "the store before {node}");
            }
        });
        let mut batches = 0;
        drain_during(&mut changes, work, |_| batches += 1).await;
        assert!(batches >= 3, "{batches}");
        cluster.shutdown().await;
    }
}
