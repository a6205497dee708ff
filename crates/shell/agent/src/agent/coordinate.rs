//! Where this node is in the network. An agent without others has nobody to measure, and stays at
//! the coordinate with which every agent begins.

use std::time::Duration;

use model::{Caller, Node, NodeCoordinate, coordinate::Coordinate};
use server::ClusterClient;
use state::{Command, query};

/// Time until the coordinate is told first, as in official builds, and between two looks whether it
/// is still known: it goes when somebody removes the node.
const EVERY: Duration = Duration::from_secs(15);

/// Keeps the coordinate of `node` in the cluster, for ever.
pub(crate) async fn keep(node: &Node, cluster: &ClusterClient) {
    loop {
        tokio::time::sleep(EVERY).await;
        if !is_known(node, cluster)
            && let Err(error) = tell(node, cluster).await
        {
            tracing::debug!(%error, "failed to tell where this node is; it is tried again");
        }
    }
}

fn is_known(node: &Node, cluster: &ClusterClient) -> bool {
    let (partition, node) = (node.partition.clone(), node.node.clone());
    let query = query::NodeCoordinates { partition, node };
    let known = cluster.query_stale(&Caller::Agent, &query);
    known.is_ok_and(|rows| !rows.is_empty())
}

async fn tell(node: &Node, cluster: &ClusterClient) -> Result<(), server::RpcError> {
    let row = NodeCoordinate {
        node: node.node.clone(),
        segment: "".into(),
        partition: node.partition.clone(),
        coord: Coordinate::default(),
    };
    cluster.command(&Caller::Agent, Command::CoordinatesPut(vec![row])).await.map(drop)
}
