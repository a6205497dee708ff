//! Removes the contents of deleted partitions and namespaces in batches.

use model::{Str, Tenancy};
use state::{Accepted, Command, TableId};

use crate::{RpcError, replica::Replica, tasks::Term};

/// Tables whose changes wake the purge task. Peerings are included because a partition can be
/// removed only after its last peering is gone.
const WATCHED_TABLES: [TableId; 3] = [TableId::Partitions, TableId::Namespaces, TableId::Peerings];

/// Purges partitions and namespaces that are marked for deletion, until this server loses
/// leadership.
pub(super) async fn purge_deleted_tenancies(replica: &Replica, term: &Term) {
    let mut changes = replica.consensus().watch_tables(&WATCHED_TABLES);
    loop {
        let purged = purge_pending_tenancies(replica).await;
        if let Err(error) = &purged {
            tracing::warn!(%error, "failed to purge a deleted partition or namespace; retrying");
        }
        if !term.next_change(&mut changes, purged.is_err()).await {
            return;
        }
    }
}

async fn purge_pending_tenancies(replica: &Replica) -> Result<(), RpcError> {
    let store = replica.store();
    let namespaces = state::tenancy::namespaces_pending_deletion(&store);
    let partitions = state::tenancy::partitions_pending_deletion(&store);
    // This version of the store would keep every purged row in memory.
    drop(store);
    for Tenancy { partition, namespace } in namespaces {
        purge_tenancy(replica, partition, Some(namespace)).await?;
    }
    for partition in partitions {
        purge_tenancy(replica, partition, None).await?;
    }
    Ok(())
}

async fn purge_tenancy(
    replica: &Replica,
    partition: Str,
    namespace: Option<Str>,
) -> Result<(), RpcError> {
    let command =
        || Command::TenancyCleanup { partition: partition.clone(), namespace: namespace.clone() };
    while replica.command(command()).await? == Accepted::Bool(true) {}
    Ok(())
}
