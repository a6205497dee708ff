//! Reconciles streams with peering rows: dials live peerings and tombstones, terminates the streams
//! of deleted peerings, and removes their imported data.

use std::collections::BTreeMap;

use model::Str;
use state::{Store, TableId};
use tokio_util::sync::CancellationToken;

use super::{
    PeeringManager,
    dialer::{DialConfig, dial_loop},
    streams::Control,
};
use crate::tasks::Term;

/// Tables whose changes wake this task.
const WATCHED_TABLES: [TableId; 4] =
    [TableId::Peerings, TableId::Secrets, TableId::Farewells, TableId::PendingRoutes];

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
    loop {
        let store = peerings.replica.store();
        start_observing(peerings, &store);
        if peerings.peering_enabled() {
            dial_peers(peerings, &store, &mut dialing, term);
        }
        let is_clean = clean_up_ended_peerings(peerings, &store).await
            & peerings.pending_routes.remove_unused(&peerings.replica, &store).await;
        peerings.streams.retain(|id| peerings.replica.store().peering_by_id(id).is_some());
        tokio::select! {
            is_leader = term.next_change(&mut changes, !is_clean) => {
                if !is_leader {
                    return;
                }
            }
            () = peerings.streams.changed() => {}
        }
    }
}

/// Starts measuring the absence of the peers that were connected to an earlier leader.
fn start_observing(peerings: &PeeringManager, store: &Store) {
    let now = peerings.replica.clock().millis();
    for row in store.all_peerings() {
        if state::peering::has_ever_connected(store, &row.peering) {
            peerings.streams.observe(&row.peering.id, peerings.term(), now);
        }
    }
}

fn dial_peers(
    peerings: &PeeringManager,
    store: &Store,
    dialing: &mut BTreeMap<Str, DialLoop>,
    term: &Term,
) {
    let desired = DialConfig::load_all(store);
    dialing.retain(|id, running| {
        if running.stop.is_cancelled() {
            return false;
        }
        // The acceptor retires the previous secret only when a stream presents the new one.
        if desired.get(id).is_some_and(|dial| dial.has_new_secret(&running.dial)) {
            peerings.streams.send_control(id, Control::Replaced);
        }
        // Keep a dial loop whose stream is running even if the peering row changed, because a new
        // stream would resend the same data. Restart a loop without a stream so that it uses the
        // new row.
        let keep = match desired.get(id) {
            Some(dial) => *dial == running.dial || peerings.streams.is_running(id),
            None => peerings.streams.is_running(id),
        };
        if !keep {
            running.stop.cancel();
        }
        keep
    });
    for (id, dial) in desired {
        dialing.entry(id).or_insert_with(|| {
            let stop = term.child_token();
            let (manager, token, next) = (peerings.clone(), stop.clone(), dial.clone());
            peerings.tasks.spawn(async move {
                let _guard = DialLoopGuard { peerings: manager.clone(), token: token.clone() };
                Box::pin(dial_loop(&manager, next, &token)).await;
            });
            DialLoop { dial, stop }
        });
    }
}

/// Closes the streams of ended peerings and removes their imports. Returns `true` on success.
async fn clean_up_ended_peerings(peerings: &PeeringManager, store: &Store) -> bool {
    for id in peerings.streams.running_ids() {
        if store.peering_by_id(&id).is_none_or(|row| !row.peering.state.is_live()) {
            peerings.streams.send_control(&id, Control::Delete);
        }
    }
    let mut is_clean = true;
    for row in store.all_peerings().iter().filter(|row| state::peering::needs_cleanup(store, row)) {
        let id = &row.peering.id;
        if let Err(error) = peerings.remove_imported(id).await {
            tracing::warn!(%error, peering_id = %id, "failed to remove the data of an ended peering; retrying");
            is_clean = false;
        }
    }
    is_clean
}

/// Wakes the reconciler when a dial loop exits for any reason, so that it is restarted if still
/// needed.
struct DialLoopGuard {
    peerings: PeeringManager,
    token: CancellationToken,
}

impl Drop for DialLoopGuard {
    fn drop(&mut self) {
        self.token.cancel();
        self.peerings.streams.wake_reconciler();
    }
}
