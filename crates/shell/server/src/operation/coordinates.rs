//! Batches the agents' coordinate updates on the leader, so that a pool of any size adds one Raft
//! entry per period.

use std::{collections::BTreeMap, time::Duration};

use model::{
    NodeCoordinate, NodeName, Str, Tenancy,
    acl::{Access::Write, Permission, Required, Resource},
};
use parking_lot::Mutex;
use raft::rt;
use serde::{Deserialize, Serialize};
use state::{Command, RequestId};

use crate::{RpcError, replica::Replica};

/// Minimum time between two batches, as in Consul.
const PERIOD: Duration = Duration::from_secs(5);
/// Maximum number of rows in a batch: twice the rate that the agents aim for.
const MAX_BATCH_ROWS: usize = 640;

/// An agent's periodic report of its coordinate. Success means that the row is queued.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct UpdateCoordinate(pub NodeCoordinate);

impl UpdateCoordinate {
    pub(super) fn required_permissions(&self) -> Required {
        let tenancy = Tenancy::of_partition(&self.0.partition);
        Permission::named(Resource::Node, Write, &tenancy, self.0.node.as_shared())
    }
}

/// The rows of the next batch. The first request of a period waits for its end and commits them,
/// so there is no background task. If that request is cancelled, the next one takes over.
#[derive(Debug, Default)]
pub(crate) struct CoordinateBatcher {
    /// Rows by partition and node.
    pending: Mutex<BTreeMap<(Str, NodeName), NodeCoordinate>>,
    /// Earliest time of the next batch. The request that will commit it holds the lock.
    next_batch: tokio::sync::Mutex<Option<rt::Instant>>,
}

impl CoordinateBatcher {
    pub(super) async fn update(
        &self,
        replica: &Replica,
        request: RequestId,
        UpdateCoordinate(row): UpdateCoordinate,
    ) -> Result<(), RpcError> {
        row.coord.validate().map_err(|error| RpcError::InvalidRequest(error.to_string()))?;
        replica.wait_ready().await?;
        if let Some(rows) = self.enqueue(row).await? {
            replica.commit(request, Command::CoordinatesPut(rows)).await?;
        }
        Ok(())
    }

    /// Returns the batch if the caller must commit it.
    async fn enqueue(&self, row: NodeCoordinate) -> Result<Option<Vec<NodeCoordinate>>, RpcError> {
        let is_full = {
            let mut pending = self.pending.lock();
            let is_full = pending.len() >= MAX_BATCH_ROWS;
            pending.extend((!is_full).then(|| ((row.partition.clone(), row.node.clone()), row)));
            is_full
        };
        let Ok(mut next_batch) = self.next_batch.try_lock() else {
            return if is_full {
                Err(RpcError::Unavailable("too many coordinate updates; retry later".into()))
            } else {
                Ok(None)
            };
        };
        if let Some(due) = *next_batch {
            rt::sleep(due.saturating_duration_since(rt::now())).await;
        }
        *next_batch = Some(rt::now() + PERIOD);
        Ok(Some(std::mem::take(&mut *self.pending.lock()).into_values().collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn updates_within_a_period_share_one_batch() {
        let batcher = CoordinateBatcher::default();
        let update = async |node: &str| {
            let (node, segment, partition) = (node.into(), "".into(), "default".into());
            let row = NodeCoordinate { node, segment, partition, coord: Default::default() };
            batcher.enqueue(row).await.unwrap().map(|rows| rows.len())
        };
        assert_eq!(update("a").await, Some(1));
        assert_eq!(tokio::join!(update("b"), update("c"), update("b")), (Some(2), None, None));
    }
}
