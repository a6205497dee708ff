//! Ends the denials of removed hosts, and deletes the records that are no longer needed.

use std::time::Duration;

use model::join::RemovalChange;
use state::Command;

use crate::{replica::Replica, tasks::Term};

/// Interval between checks. A late end of a denial harms nothing, because IDs are never reused.
const INTERVAL: Duration = Duration::from_secs(600);

pub(super) async fn expire_removals(replica: &Replica, term: &Term) {
    loop {
        let now = replica.cluster_time().passed;
        if state::removals::has_expired(&replica.store(), now, replica.consensus().log_time())
            && let Err(error) = replica.command(Command::Removal(RemovalChange::Expire)).await
        {
            tracing::warn!(%error, "failed to expire the records of removed hosts; retrying");
        }
        if !term.sleep(INTERVAL).await {
            return;
        }
    }
}
