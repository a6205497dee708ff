//! Removes nodes whose agents have not rejoined within the grace period that follows a restore or
//! a restart of the whole cluster.

use std::time::Duration;

use model::NodeName;
use raft::rt;
use state::{Accepted, Command, TableId};

use crate::{RpcError, replica::Replica, tasks::Term};

/// Minimum interval between checks for overdue nodes. Prevents a busy loop if the local clock lags
/// behind the store's time.
const MIN_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum interval between checks for overdue nodes, in milliseconds. Bounds the delay if the
/// machine is suspended during a sleep.
const MAX_CHECK_INTERVAL_MS: u64 = 3_600_000;

/// Maximum number of node names in one log line.
const MAX_LOGGED_NODES: usize = 20;

/// Removes restored nodes as their rejoin deadlines pass, until this server loses leadership.
pub(super) async fn expire_awaited_nodes(replica: &Replica, term: &Term) {
    let mut changes = replica.consensus().watch_tables(&[TableId::AwaitedNodes]);
    loop {
        let expired = remove_overdue_nodes(replica).await;
        if let Err(error) = &expired {
            tracing::warn!(%error, "failed to remove nodes whose agents did not join; retrying");
        }
        if !term.sleep(MIN_CHECK_INTERVAL).await {
            return;
        }
        let deadline =
            state::awaited_nodes::next_node_deadline(&replica.store()).unwrap_or(u64::MAX);
        let remaining =
            deadline.saturating_sub(replica.consensus().log_time()).min(MAX_CHECK_INTERVAL_MS);
        let next = rt::now() + Duration::from_millis(remaining);
        tokio::select! {
            is_leader = term.next_change(&mut changes, expired.is_err()) => {
                if !is_leader {
                    return;
                }
            }
            () = rt::sleep_until(next) => {}
        }
    }
}

async fn remove_overdue_nodes(replica: &Replica) -> Result<(), RpcError> {
    let now = replica.consensus().log_time();
    let overdue = state::awaited_nodes::overdue_nodes(&replica.store(), now);
    if overdue.is_empty() {
        return Ok(());
    }
    tracing::warn!(
        "removing nodes with their services and sessions, because their agents did not rejoin in time: {}",
        format_node_names(&overdue)
    );
    while replica.command(Command::NodesExpire).await? == Accepted::Bool(true) {}
    Ok(())
}

/// Formats node names for a log line, truncating a long list.
fn format_node_names(nodes: &[NodeName]) -> String {
    let names: Vec<&str> = nodes.iter().take(MAX_LOGGED_NODES).map(|name| &**name).collect();
    match nodes.len().saturating_sub(MAX_LOGGED_NODES) {
        0 => names.join(", "),
        others => format!("{} and {others} more nodes", names.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncates_long_node_list() {
        let nodes: Vec<NodeName> = (1..=23).map(|number| format!("n{number}").into()).collect();
        assert_eq!(format_node_names(&nodes[..2]), "n1, n2");
        assert!(format_node_names(&nodes).ends_with("n19, n20 and 3 more nodes"));
    }
}
