//! The partitions in which this node has rows: `<data_dir>/node-partitions`, one a line. An agent
//! that was moved to another partition removes its rows from the former one, because nobody else
//! would.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use model::{Caller, Node, Str};
use server::{ClusterClient, RpcError};

use crate::{
    StartError,
    local::{Catalog, cluster_catalog::ClusterCatalog, departure},
    storage::small_file,
};

/// Time between two attempts to leave a partition.
const RETRY: Duration = Duration::from_secs(1);

/// The partitions that an agent was in before.
#[derive(Debug, Default)]
pub(crate) struct Former {
    partitions: Vec<Str>,
    file: Option<PathBuf>,
}

impl Former {
    /// Reads the file, and adds `own` to it before anything is registered there. So an agent that
    /// is moved twice before it could leave the first partition leaves both.
    ///
    /// # Errors
    /// When the file cannot be read or written.
    pub(crate) fn settle(own: &str, data_dir: Option<&Path>) -> Result<Self, StartError> {
        let Some(directory) = data_dir else { return Ok(Self::default()) };
        let path = directory.join("node-partitions");
        let text = small_file::read(&path)?;
        let mut known: Vec<&str> = text.lines().map(str::trim).collect();
        known.retain(|line| !line.is_empty());
        if !known.contains(&own) {
            known.push(own);
            small_file::replace(&path, &known.join("\n"))?;
        }
        known.retain(|partition| *partition != own);
        Ok(Self { partitions: known.into_iter().map(Str::from).collect(), file: Some(path) })
    }

    /// Removes the rows of `node` from its former partitions, as soon as there is a leader. The
    /// node is in its new partition already.
    pub(crate) async fn leave(self, node: &Node, cluster: &ClusterClient) {
        let Some(file) = self.file.filter(|_| !self.partitions.is_empty()) else { return };
        let mut is_told = false;
        for partition in &self.partitions {
            while let Err(error) = leave(partition, node, cluster).await {
                if !std::mem::replace(&mut is_told, true) {
                    tracing::warn!(%error, %partition, "this node is still registered in its former partition; leaving it is tried again");
                }
                tokio::time::sleep(RETRY).await;
            }
            tracing::info!(%partition, "this node has left its former partition");
        }
        if let Err(error) = small_file::replace(&file, &node.partition) {
            tracing::warn!(%error, "the former partitions will be looked through at the next start, too");
        }
    }
}

async fn leave(partition: &Str, node: &Node, cluster: &ClusterClient) -> Result<(), RpcError> {
    // Until the server is ready, its store may lack the newest rows.
    cluster.ready().await?;
    let catalog = ClusterCatalog { cluster: cluster.clone(), partition: partition.clone() };
    let rows = catalog.node_rows(&node.node).await.map_err(RpcError::Internal)?;
    for command in departure(node, partition, &rows) {
        cluster.command(&Caller::Agent, command).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn partitions_are_known_until_they_are_left() {
        let directory = tempfile::tempdir().unwrap();
        let settle = |own: &str| Former::settle(own, Some(directory.path())).unwrap().partitions;
        assert_eq!(settle("ops"), [""; 0].map(Str::from));
        assert_eq!(settle("ops"), [""; 0].map(Str::from));
        assert_eq!(settle("dev"), ["ops"].map(Str::from));
        assert_eq!(settle("default"), ["ops", "dev"].map(Str::from));
        assert_eq!(settle("ops"), ["dev", "default"].map(Str::from));
        let text = fs::read_to_string(directory.path().join("node-partitions")).unwrap();
        assert_eq!(text, "ops\ndev\ndefault");
        let nowhere = Former::settle("ops", None).unwrap();
        assert!(nowhere.partitions.is_empty() && nowhere.file.is_none());
    }
}
