//! Delete a peering, and wait until it is gone: whoever asked does not expect to find it again.

use std::time::Duration;

use model::Str;
use raft::rt;
use serde::{Deserialize, Serialize};
use state::{Command, RequestId, query};

use crate::{RpcError, peers::PeeringManager};

/// How long the removal is waited for. A large one goes on by itself, and shows as `DELETING`.
const PATIENCE: Duration = Duration::from_secs(5);

/// A request to delete a peering.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DeletePeering {
    /// Our partition.
    pub partition: Str,
    /// Our name for the peer.
    pub name: Str,
}

/// Deletes a peering; deleting one that is not there succeeds.
///
/// # Errors
/// When the deletion cannot be written.
pub(crate) async fn delete_peering(
    peerings: &PeeringManager,
    request: RequestId,
    wanted: DeletePeering,
) -> Result<(), RpcError> {
    peerings.require_peering()?;
    let DeletePeering { partition, name } = wanted;
    let mut changes = peerings.replica.consensus().subscribe();
    let query = query::PeeringGet { partition: partition.clone(), name: name.clone() };
    let command = Command::PeeringDelete { partition, name: name.clone() };
    if !peerings.replica.commit(request, command).await?.is_done() {
        return Ok(());
    }
    tracing::info!("the peering with {name} was deleted here");
    let deadline = rt::now() + PATIENCE;
    let is_there = || match peerings.replica.store().query(&query) {
        Some(row) => !row.peering.state.is_live(),
        None => false,
    };
    while is_there() {
        match rt::timeout_at(deadline, changes.next()).await {
            Ok(Some(_)) => {}
            // Out of patience, or the server stops.
            Ok(None) | Err(_) => break,
        }
    }
    Ok(())
}
