//! Publishes this node's network coordinate. A single agent has no round-trip times to measure, so
//! its coordinate keeps the initial value.

use std::time::Duration;

use model::{Caller, Node, NodeCoordinate, coordinate::Coordinate};
use server::ClusterClient;
use state::{Command, query};

/// Interval between checks that the node's coordinate is still stored, and the delay before the
/// first update, as in Consul. The check is needed because deregistering a node deletes its
/// coordinate.
const UPDATE_INTERVAL: Duration = Duration::from_secs(15);

/// Republishes the coordinate of `node` whenever it is missing. Never returns.
pub(crate) async fn run(node: &Node, cluster: &ClusterClient) {
    loop {
        tokio::time::sleep(UPDATE_INTERVAL).await;
        if !is_published(node, cluster)
            && let Err(error) = publish(node, cluster).await
        {
            tracing::debug!(%error, "failed to update the node coordinate; will retry");
        }
    }
}

fn is_published(node: &Node, cluster: &ClusterClient) -> bool {
    let (partition, node) = (node.partition.clone(), node.node.clone());
    let query = query::NodeCoordinates { partition, node };
    let result = cluster.query_stale(&Caller::Agent, &query);
    result.is_ok_and(|rows| !rows.is_empty())
}

async fn publish(node: &Node, cluster: &ClusterClient) -> Result<(), server::RpcError> {
    let row = NodeCoordinate {
        node: node.node.clone(),
        segment: "".into(),
        partition: node.partition.clone(),
        coord: Coordinate::default(),
    };
    cluster.command(&Caller::Agent, Command::CoordinatesPut(vec![row])).await.map(drop)
}
