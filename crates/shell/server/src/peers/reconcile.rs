//! Keeps rows and streams in step: live dialers are dialed, and so are peers that have not heard
//! of a deletion; streams of deleted peerings are told so, and what was imported from a peering
//! that is over is removed.

use std::collections::BTreeMap;

use model::Str;
use state::{Store, TableId};
use tokio_util::sync::CancellationToken;

use super::{
    PeeringManager,
    dialer::{Dial, keep_dialing},
    streams::Control,
};
use crate::tasks::Term;

/// What this duty looks at.
const PEERING_ROWS: [TableId; 3] = [TableId::Peerings, TableId::Secrets, TableId::Farewells];

/// A dial loop that runs, and what it dials with.
struct Dialing {
    dial: Dial,
    stop: CancellationToken,
}

/// Runs for as long as this server leads.
pub(super) async fn keep_peerings(peerings: &PeeringManager, term: &Term) {
    let mut changes = peerings.replica.consensus().subscribe_to(&PEERING_ROWS);
    let mut dialing: BTreeMap<Str, Dialing> = BTreeMap::new();
    loop {
        let store = peerings.replica.store();
        if peerings.peering_enabled() {
            dial_peers(peerings, &store, &mut dialing, term);
        }
        let is_clean = clean_up(peerings, &store).await;
        peerings.streams.forget_unless(|id| peerings.replica.store().peering_with_id(id).is_some());
        tokio::select! {
            goes_on = term.next_change(&mut changes, !is_clean) => {
                if !goes_on {
                    return;
                }
            }
            () = peerings.streams.changed() => {}
        }
    }
}

fn dial_peers(
    peerings: &PeeringManager,
    store: &Store,
    dialing: &mut BTreeMap<Str, Dialing>,
    term: &Term,
) {
    let wanted = Dial::all(store);
    dialing.retain(|id, running| {
        if running.stop.is_cancelled() {
            return false;
        }
        // A running stream is not torn down because the row changed: a new stream would bring
        // the same data again. A loop that waits is stopped, and dials anew with the new row.
        let keep = match wanted.get(id) {
            Some(dial) => *dial == running.dial || peerings.streams.is_running(id),
            None => peerings.streams.is_running(id),
        };
        if !keep {
            running.stop.cancel();
        }
        keep
    });
    for (id, dial) in wanted {
        dialing.entry(id).or_insert_with(|| {
            let stop = term.child_token();
            let (owned, token, next) = (peerings.clone(), stop.clone(), dial.clone());
            peerings.tasks.spawn(async move {
                let _ended = Ended { peerings: owned.clone(), token: token.clone() };
                Box::pin(keep_dialing(&owned, next, &token)).await;
            });
            Dialing { dial, stop }
        });
    }
}

/// Ends the streams of peerings that are over, and removes what they left; whether that worked.
async fn clean_up(peerings: &PeeringManager, store: &Store) -> bool {
    for id in peerings.streams.running() {
        if store.peering_with_id(&id).is_none_or(|row| !row.peering.state.is_live()) {
            peerings.streams.tell(&id, Control::Delete);
        }
    }
    let mut is_clean = true;
    for row in store.all_peerings().iter().filter(|row| state::peering::needs_cleanup(store, row)) {
        let id = &row.peering.id;
        if let Err(error) = peerings.remove_imported(id).await {
            tracing::warn!(%error, peering_id = %id, "removing what a peering left failed; it is tried again");
            is_clean = false;
        }
    }
    is_clean
}

/// A loop that ends, for whatever reason, says so, and is started again if its row still wants it.
struct Ended {
    peerings: PeeringManager,
    token: CancellationToken,
}

impl Drop for Ended {
    fn drop(&mut self) {
        self.token.cancel();
        self.peerings.streams.nudge();
    }
}
