//! Reaps the tombstones of deleted rows once they are older than the maximum duration of a blocking
//! query, or exceed their budget.

use std::time::Duration;

use state::{
    Command,
    tombstones::{self, CHECK_INTERVAL, Schedule},
};

use crate::{replica::Replica, tasks::Term};

const RETRY_DELAY: Duration = Duration::from_secs(30);

/// Periodically reaps tombstones until this server loses leadership.
pub(super) async fn reap_tombstones(replica: &Replica, term: &Term) {
    let mut schedule = Schedule::new(&replica.store());
    while term.next_tick(CHECK_INTERVAL).await {
        let mut due = schedule.tick(&replica.store());
        while let Some(index) = due {
            if let Err(error) = replica.command(Command::ReapTombstones { index }).await {
                tracing::warn!(%error, "failed to reap tombstones; will retry");
                if !term.sleep(RETRY_DELAY).await {
                    return;
                }
                break;
            }
            due = tombstones::excess(&replica.store());
        }
    }
}
