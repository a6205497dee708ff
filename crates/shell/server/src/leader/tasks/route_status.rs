//! Checks the API gateway routes that a write left pending, without delaying other writes.

use raft::rt;
use state::{TableId, route_status};

use crate::{RpcError, replica::Replica, tasks::Term};

pub(super) async fn check_pending_routes(replica: &Replica, term: &Term) {
    let mut changes = replica.consensus().watch_tables(&[TableId::Config]);
    loop {
        let checked = check(replica).await;
        if let Err(error) = &checked {
            tracing::warn!(%error, "failed to update the status of a route; retrying");
        }
        if !term.next_change(&mut changes, checked.is_err()).await {
            return;
        }
    }
}

async fn check(replica: &Replica) -> Result<(), RpcError> {
    let store = replica.store();
    if !route_status::has_pending_routes(&store) {
        return Ok(());
    }
    let commands = rt::run_blocking(move || route_status::check_pending_routes(&store)).await;
    for command in commands.map_err(|error| RpcError::internal(&error))? {
        // The store ignores a verdict on a route that has changed since the check. No retry is
        // needed, because that change wakes this task again.
        replica.command(command).await?;
    }
    Ok(())
}
