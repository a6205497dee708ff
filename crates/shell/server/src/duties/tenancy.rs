//! Removes the content of deleted partitions and namespaces, step by step.

use model::{Str, Tenancy};
use state::{Accepted, Command, TableId};
use tokio_util::sync::CancellationToken;

use crate::{RpcError, Server};

/// What may call for this duty. Peerings do, because a partition can go only after its last
/// peering.
const CONCERNED: [TableId; 3] = [TableId::Partitions, TableId::Namespaces, TableId::Peerings];

impl Server {
    /// Runs for as long as this server leads.
    pub(super) async fn empty_deleted_tenancies(&self, term: &CancellationToken) {
        let mut changes = self.consensus().subscribe_to(&CONCERNED);
        loop {
            let emptied = self.empty_marked().await;
            if let Err(error) = &emptied {
                tracing::warn!(%error, "emptying a deleted partition or namespace failed; it is tried again");
            }
            if !self.called_for(&mut changes, emptied.is_err(), term).await {
                return;
            }
        }
    }

    async fn empty_marked(&self) -> Result<(), RpcError> {
        let store = self.store();
        for Tenancy { partition, namespace } in store.marked_namespaces() {
            self.empty(partition, Some(namespace)).await?;
        }
        for partition in store.marked_partitions() {
            self.empty(partition, None).await?;
        }
        Ok(())
    }

    async fn empty(&self, partition: Str, namespace: Option<Str>) -> Result<(), RpcError> {
        let command = || Command::TenancyCleanup {
            partition: partition.clone(),
            namespace: namespace.clone(),
        };
        while self.command(command()).await? == Accepted::Bool(true) {}
        Ok(())
    }
}
