//! Waits until the other servers present certificates of a restored CA. Peers that trust the
//! restored roots would otherwise fail their handshakes just after the restore is acknowledged.

use std::time::Duration;

use futures_util::future::join_all;
use raft::{ServerInfo, rt};

use crate::{RpcError, ca::CaManager, forward::Forwarder, replica::Replica};

/// Method that takes a store index. Only servers may call it.
pub(crate) const SETTLE: &str = "snapshot.settle";

/// Maximum wait for a server, which has to decode the whole restored state.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns a warning that names the servers that did not confirm the store index `index`.
pub(super) async fn settle(replica: &Replica, forwarder: &Forwarder, index: u64) -> Option<String> {
    let unconfirmed = |server: ServerInfo| async move {
        let Some(address) = replica.directory().address_of(&server) else {
            return Some(server.name);
        };
        forwarder.call::<_, ()>(address, SETTLE, &index).await.err().map(|_| server.name)
    };
    let servers = replica.consensus().configuration().into_iter().map(|(server, _)| server);
    let local = replica.consensus().identity().server.raft_id;
    let names = join_all(servers.filter(|server| server.raft_id != local).map(unconfirmed)).await;
    let names: Vec<_> = names.into_iter().flatten().collect();
    (!names.is_empty()).then(|| {
        format!(
            "these servers have not applied the snapshot yet, and serve the previous data and certificate until they catch up: {}",
            names.join(", ")
        )
    })
}

/// Serves [`SETTLE`].
pub(crate) async fn serve_settle(
    replica: &Replica,
    ca: &CaManager,
    index: u64,
) -> Result<(), RpcError> {
    replica.wait_for_store_index(index, rt::now() + SETTLE_TIMEOUT).await?;
    if replica.options().connect && replica.store().ca_state().is_some() {
        // With an existing CA, this only issues the server's certificate.
        ca.initialize_ca().await?;
    }
    Ok(())
}
