//! Keeps rows and streams in step: live dialers are dialed, and so are peers that have not heard
//! of a deletion; streams of deleted peerings are told so, and what was imported from a peering
//! that is over is removed.

use std::collections::BTreeMap;

use model::Str;
use state::{Accepted, Command, Store, TableId};
use tokio_util::sync::CancellationToken;

use super::dialer::Dial;
use crate::{Server, streams::Control};

/// What this duty looks at.
const PEERING_ROWS: [TableId; 3] = [TableId::Peerings, TableId::Secrets, TableId::Farewells];

/// A dial loop that runs, and what it dials with.
struct Dialing {
    dial: Dial,
    stop: CancellationToken,
}

impl Server {
    /// Runs for as long as this server leads.
    pub(super) async fn keep_peerings(&self, term: &CancellationToken) {
        let mut changes = self.consensus().subscribe_to(&PEERING_ROWS);
        let mut dialing: BTreeMap<Str, Dialing> = BTreeMap::new();
        loop {
            let store = self.store();
            if self.peering_enabled() {
                self.dial_peers(&store, &mut dialing, term);
            }
            let is_clean = self.clean_up(&store).await;
            self.streams().forget_unless(|id| self.store().peering_with_id(id).is_some());
            tokio::select! {
                goes_on = self.called_for(&mut changes, !is_clean, term) => {
                    if !goes_on {
                        return;
                    }
                }
                () = self.streams().changed() => {}
            }
        }
    }

    fn dial_peers(
        &self,
        store: &Store,
        dialing: &mut BTreeMap<Str, Dialing>,
        term: &CancellationToken,
    ) {
        let wanted = Dial::all(store);
        dialing.retain(|id, running| {
            if running.stop.is_cancelled() {
                return false;
            }
            // A running stream is not torn down because the row changed: a new stream would bring
            // the same data again. A loop that waits is stopped, and dials anew with the new row.
            let keep = match wanted.get(id) {
                Some(dial) => *dial == running.dial || self.streams().is_running(id),
                None => self.streams().is_running(id),
            };
            if !keep {
                running.stop.cancel();
            }
            keep
        });
        for (id, dial) in wanted {
            dialing.entry(id).or_insert_with(|| {
                let stop = term.child_token();
                let (server, token, next) = (self.clone(), stop.clone(), dial.clone());
                self.spawn(async move {
                    let _ended = Ended { server: server.clone(), token: token.clone() };
                    Box::pin(server.keep_dialing(next, &token)).await;
                });
                Dialing { dial, stop }
            });
        }
    }

    /// Ends the streams of peerings that are over, and removes what they left; whether that worked.
    async fn clean_up(&self, store: &Store) -> bool {
        for id in self.streams().running() {
            if store.peering_with_id(&id).is_none_or(|row| !row.peering.state.is_live()) {
                self.streams().tell(&id, Control::Delete);
            }
        }
        let mut is_clean = true;
        for row in store.all_peerings().iter().filter(|row| store.needs_cleanup(row)) {
            let id = &row.peering.id;
            if let Err(error) = self.remove_imported(id).await {
                tracing::warn!(%error, peering_id = %id, "removing what a peering left failed; it is tried again");
                is_clean = false;
            }
        }
        is_clean
    }

    /// Removes what a peering that is over has left.
    pub(crate) async fn remove_imported(&self, id: &Str) -> Result<(), crate::RpcError> {
        while self.command(Command::PeeringCleanup { id: id.clone() }).await?
            == Accepted::Bool(true)
        {}
        Ok(())
    }
}

/// A loop that ends, for whatever reason, says so, and is started again if its row still wants it.
struct Ended {
    server: Server,
    token: CancellationToken,
}

impl Drop for Ended {
    fn drop(&mut self) {
        self.token.cancel();
        self.server.streams().nudge();
    }
}
