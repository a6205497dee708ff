//! Starts a cluster from an existing state, which becomes the snapshot of entry 1.
//!
//! Only one server does this. The other voters have no configuration, so they cannot be elected
//! before Raft has sent them that snapshot, and the cluster never has an empty state.

use std::{collections::BTreeMap, path::Path, sync::Arc};

use futures_util::future::BoxFuture;
use openraft::{Membership, alias::SnapshotOf};
use state::Store;

use super::Consensus;
use crate::{
    adoption::OPERATOR,
    identity::{ClusterId, ServerInfo},
    rt,
    types::{StoredMembership, TypeConfig, Vote, log_id},
    version::StoreVersion,
};

/// A failure of [`Consensus::seed`].
#[derive(Debug, thiserror::Error)]
pub enum SeedError {
    /// The attempt failed before it changed the log.
    #[error("{0}")]
    Unchanged(String),
    /// The outcome is unknown. The cluster exists if the server has a snapshot at its next start.
    #[error("{0}; fix the cause and restart this server")]
    Unknown(String),
}

impl Consensus {
    /// Tells an empty log that its directory has been renamed.
    pub fn log_moved_to(&self, directory: &Path) {
        self.inner.log.moved_to(&directory.join("raft.db"));
    }

    /// Durably makes `store` the state of a new cluster of `voters`, and starts an election.
    pub fn seed(
        &self,
        store: Store,
        voters: Vec<ServerInfo>,
    ) -> BoxFuture<'_, Result<(), SeedError>> {
        Box::pin(async move {
            let unchanged = |error: &dyn ToString| SeedError::Unchanged(error.to_string());
            let unknown = |error: &dyn ToString| SeedError::Unknown(error.to_string());
            let node = &self.inner;
            let voters: BTreeMap<_, _> = voters.into_iter().map(|it| (it.raft_id, it)).collect();
            let membership = Membership::new(vec![voters.keys().copied().collect()], voters);
            let membership = membership.map_err(|it| unchanged(&it))?;
            let applied = Some(log_id(1, 1));
            let membership = StoredMembership::new(applied, membership);
            let history = Arc::default();
            let version = StoreVersion { store: Arc::new(store), applied, membership, history };
            let (meta, snapshots) = (version.meta(), node.machine.snapshots().clone());
            let staged = rt::run_blocking(move || snapshots.stage(version)).await;
            let snapshot = staged.map_err(|it| unchanged(&it))?.map_err(|it| unchanged(&it))?;
            let (cluster, vote) = (ClusterId::random(), Vote::new_committed(1, OPERATOR));
            if node.inbound.join(cluster).await.map_err(SeedError::Unknown)? != cluster {
                return Err(unknown(&"this server has joined another cluster"));
            }
            // Save a vote before the snapshot, because at startup a snapshot without a vote means
            // that the log was lost.
            let saved = node.log.save_cluster_id_with_vote(cluster, Some(vote)).await;
            saved.map_err(|it| unknown(&it))?;
            // The snapshot must be durable before any other server hears of this cluster.
            let (snapshots, file) = (node.machine.snapshots().clone(), snapshot.clone());
            let position = meta.clone();
            let installed = rt::run_blocking(move || snapshots.install(&position, file)).await;
            installed.map_err(|it| unknown(&it))?.map_err(|it| unknown(&it))?;
            let snapshot = SnapshotOf::<TypeConfig, _> { meta, snapshot };
            node.raft.install_full_snapshot(vote, snapshot).await.map_err(|it| unknown(&it))?;
            node.raft.trigger().elect(false).await.map_err(|it| unknown(&it))
        })
    }
}
