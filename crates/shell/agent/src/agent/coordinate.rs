//! Sends this node's network coordinate to the servers.

use std::time::Duration;

use model::{Caller, NodeCoordinate};
use server::UpdateCoordinate;
use state::query;

use super::Agent;

/// Minimum interval between updates, and the delay before the first, as in Consul.
const MIN_INTERVAL: Duration = Duration::from_secs(15);
/// Number of updates per second that all members together may send, as in Consul.
const TARGET_RATE: u32 = 64;

/// Sends the coordinate periodically. Never returns.
pub(super) async fn run(agent: &Agent) {
    let node = agent.local().node();
    loop {
        tokio::time::sleep(interval(agent.pool().members().len(), rand::random())).await;
        let Some(coord) = agent.pool().serf().coordinate() else { return };
        let partition = node.partition.clone();
        let node = node.node.clone();
        let row = NodeCoordinate { node, segment: "".into(), partition, coord };
        if is_stored(agent, &row) {
            continue;
        }
        match agent.cluster().operate(&agent.own_caller(), UpdateCoordinate(row)).await {
            Ok(()) => {}
            Err(server::RpcError::PermissionDenied(_)) => failures::notice!(
                warn,
                "Coordinate update blocked by ACLs; give the agent token write permission on this \
                 node"
            ),
            Err(error) => {
                tracing::debug!(%error, "failed to update the node coordinate; will retry")
            }
        }
    }
}

/// Returns the time until the next update. `jitter`, from 0 to 1, spreads the members' updates.
fn interval(members: usize, jitter: f64) -> Duration {
    let count = u32::try_from(members).unwrap_or(u32::MAX);
    let base = MIN_INTERVAL.max(Duration::from_secs(1) * count / TARGET_RATE);
    if members > 1 { base.mul_f64(1.0 + jitter) } else { base }
}

/// Returns `true` if this server's store has the row. A lone server measures nothing, so it writes
/// its coordinate only if the row was deleted.
fn is_stored(agent: &Agent, row: &NodeCoordinate) -> bool {
    let query = query::NodeCoordinates { partition: row.partition.clone(), node: row.node.clone() };
    let stored = agent.server().map(|_| agent.cluster().query_stale(&Caller::Agent, &query));
    stored.and_then(Result::ok).is_some_and(|rows| rows.iter().any(|stored| **stored == *row))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interval_grows_with_the_pool() {
        let seconds = |members, jitter| interval(members, jitter).as_secs();
        assert_eq!([seconds(1, 0.9), seconds(3, 0.0), seconds(3, 1.0)], [15, 15, 30]);
        assert_eq!(seconds(6_400, 0.0), 100);
    }
}
