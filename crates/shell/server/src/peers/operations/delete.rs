//! Deletes a peering and waits for its removal, so that a subsequent read does not find it.

use std::time::Duration;

use model::{PeerName, Str};
use raft::rt;
use serde::{Deserialize, Serialize};
use state::{Command, RequestId, query};

use crate::{RpcError, peers::PeeringManager};

/// Maximum time to wait for a deleted peering to be removed. After the timeout, the peering stays
/// in state `DELETING` while removal continues in the background.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(5);

/// A request to delete a peering.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DeletePeering {
    pub partition: Str,
    /// Local name of the peer.
    pub name: PeerName,
}

/// Deletes a peering. Deleting a peering that does not exist succeeds.
///
/// # Errors
/// Fails if peering is disabled or the commit fails.
pub(crate) async fn delete_peering(
    peerings: &PeeringManager,
    request: RequestId,
    params: DeletePeering,
) -> Result<(), RpcError> {
    peerings.require_peering()?;
    let DeletePeering { partition, name } = params;
    let mut changes = peerings.replica.consensus().subscribe();
    let query = query::PeeringGet { partition: partition.clone(), name: name.clone() };
    let command = Command::PeeringDelete { partition, name: name.clone() };
    if !peerings.replica.commit(request, command).await?.is_success() {
        return Ok(());
    }
    tracing::info!("deleted the peering with {name}");
    let deadline = rt::now() + REMOVAL_TIMEOUT;
    let exists = || match peerings.replica.store().query(&query) {
        Some(row) => !row.peering.state.is_live(),
        None => false,
    };
    while exists() {
        match rt::timeout_at(deadline, changes.next()).await {
            Ok(Some(_)) => {}
            // The wait timed out, or the server is stopping.
            Ok(None) | Err(_) => break,
        }
    }
    Ok(())
}
