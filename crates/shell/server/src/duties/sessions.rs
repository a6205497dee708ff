//! Ends sessions that nobody has renewed in time.

use model::{Str, Tenancy};
use raft::Change;
use state::{Command, TableId};
use tokio_util::sync::CancellationToken;

use super::RETRY;
use crate::{Server, rt};

/// Number of sessions that one command ends, so that other writes find their way between them even
/// if thousands end together.
const BATCH: usize = 64;

impl Server {
    /// Runs for as long as this server leads.
    pub(super) async fn expire_sessions(&self, term: &CancellationToken) {
        let mut changes = self.consensus().subscribe_to(&[TableId::Sessions]);
        self.session_timers().restart(&self.store(), rt::now());
        loop {
            let next = self.session_timers().next();
            tokio::select! {
                change = changes.next() => match change {
                    Some(Change::Batch(batch)) => {
                        self.session_timers().follow(&batch.store, &batch.touched, rt::now());
                    }
                    Some(Change::Rescan) => {
                        self.session_timers().rescan(&self.store(), rt::now());
                    }
                    None => return,
                },
                () = rt::sleep_until(next.unwrap_or_else(rt::now)), if next.is_some() => {
                    self.end_overdue_sessions().await;
                }
                () = term.cancelled() => return,
                () = self.stopping() => return,
            }
        }
    }

    async fn end_overdue_sessions(&self) {
        let over = self.session_timers().take_over(BATCH, rt::now());
        let store = self.store();
        let sessions: Vec<(Tenancy, Str)> = over
            .iter()
            .filter_map(|key| store.session_at(key))
            .map(|session| (session.tenancy(), session.id.clone()))
            .collect();
        let (count, first) = (sessions.len(), sessions.first().map(|(_, id)| id.clone()));
        let ended = match first {
            Some(_) => self.command(Command::SessionsExpire { sessions }).await.map(drop),
            None => Ok(()),
        };
        let again = match ended {
            Ok(()) => {
                if let Some(first) = first {
                    tracing::info!(count, %first, "sessions have ended: nobody renewed them");
                }
                None
            }
            Err(error) => {
                tracing::warn!(%error, "ending sessions that nobody renewed failed; it is tried again");
                Some(rt::now() + RETRY)
            }
        };
        self.session_timers().ended(&over, again);
    }
}
