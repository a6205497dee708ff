//! Tracks the partitions in which this node is registered, one per line in
//! `<data_dir>/node-partitions`. An agent that is moved to another partition deregisters itself
//! from the previous one, because nothing else would remove it.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use local_state::leave_partition_commands;
use model::{Caller, Node, Scope, Str, catalog::Deregistration, tenancy::default_name};
use server::{ClusterClient, RpcError};
use state::Command;

use crate::{AgentTokens, StartError, cluster_catalog::read_node_rows, storage::small_file};

/// Delay between deregistration attempts.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Partitions that this node was previously registered in and has yet to deregister from.
#[derive(Debug, Default)]
pub(crate) struct FormerPartitions {
    partitions: Vec<Str>,
    file: Option<PathBuf>,
}

impl FormerPartitions {
    /// Loads the partitions that this node was previously registered in, and records `current` in
    /// the file before anything is registered there. As a result, an agent that is moved twice in
    /// quick succession still deregisters from both previous partitions.
    pub(crate) fn load(current: &str, data_dir: Option<&Path>) -> Result<Self, StartError> {
        let Some(directory) = data_dir else { return Ok(Self::default()) };
        let path = directory.join("node-partitions");
        let text = small_file::read(&path)?;
        let mut partitions: Vec<&str> = text.lines().map(str::trim).collect();
        partitions.retain(|line| !line.is_empty());
        if !partitions.contains(&current) {
            partitions.push(current);
            small_file::replace(&path, &partitions.join("\n"))?;
        }
        partitions.retain(|partition| *partition != current);
        Ok(Self { partitions: partitions.into_iter().map(Str::from).collect(), file: Some(path) })
    }

    /// Deregisters `node` from its previous partitions once there is a leader. The `partition`
    /// field of `node` already holds the new partition.
    pub(crate) async fn leave(self, node: &Node, cluster: &ClusterClient, tokens: &AgentTokens) {
        let Some(file) = self.file.filter(|_| !self.partitions.is_empty()) else { return };
        let mut has_warned = false;
        for partition in &self.partitions {
            while let Err(error) = leave(partition, node, cluster, &tokens.own_caller()).await {
                if error.is_denial() {
                    tracing::warn!(%error, %partition, "the agent token cannot deregister this node from its former partition; remove the node with /v1/catalog/deregister, or it is tried again at the next start");
                    return;
                }
                if !std::mem::replace(&mut has_warned, true) {
                    tracing::warn!(%error, %partition, "failed to deregister this node from its former partition; retrying");
                }
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            tracing::info!(%partition, "deregistered this node from its former partition");
        }
        if let Err(error) = small_file::replace(&file, &node.partition) {
            tracing::warn!(%error, "failed to update node-partitions; former partitions will be checked again at the next start");
        }
    }
}

async fn leave(
    partition: &Str,
    node: &Node,
    cluster: &ClusterClient,
    caller: &Caller,
) -> Result<(), RpcError> {
    let rows = read_node_rows(cluster, caller, partition, &node.node).await?;
    let commands = match &rows.node {
        None if rows.is_partial => {
            return Err(RpcError::PermissionDenied("Permission denied: node:read".to_owned()));
        }
        // Only a server keeps a node in the default partition.
        Some(stored) if *caller != Caller::Agent && stored.id == node.id => {
            vec![Command::Deregister(Deregistration {
                scope: Scope::local(partition),
                node: node.node.clone(),
                namespace: default_name(),
                service_id: "".into(),
                check_id: "".into(),
            })]
        }
        _ => leave_partition_commands(node, partition, &rows),
    };
    for command in commands {
        cluster.command(caller, command).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn tracks_partitions_until_they_are_left() {
        let directory = tempfile::tempdir().unwrap();
        let load = |current: &str| {
            FormerPartitions::load(current, Some(directory.path())).unwrap().partitions
        };
        assert_eq!(load("ops"), [""; 0].map(Str::from));
        assert_eq!(load("ops"), [""; 0].map(Str::from));
        assert_eq!(load("dev"), ["ops"].map(Str::from));
        assert_eq!(load("default"), ["ops", "dev"].map(Str::from));
        assert_eq!(load("ops"), ["dev", "default"].map(Str::from));
        let text = fs::read_to_string(directory.path().join("node-partitions")).unwrap();
        assert_eq!(text, "ops\ndev\ndefault");
        let in_memory = FormerPartitions::load("ops", None).unwrap();
        assert!(in_memory.partitions.is_empty() && in_memory.file.is_none());
    }
}
