//! Removes nodes that a restore brought, once their agents have had time enough to join.

use std::time::Duration;

use model::Str;
use raft::rt;
use state::{Accepted, Command, TableId};

use crate::{RpcError, replica::Replica, tasks::Term};

/// Pause after each look, so that a clock that is a little behind that of the store causes no storm
/// of looks.
const PACE: Duration = Duration::from_secs(1);
/// The longest time between two looks, in milliseconds: the machine may sleep meanwhile.
const LONGEST: u64 = 3_600_000;

/// Number of nodes that one line of the log names.
const NAMED: usize = 20;

/// Runs for as long as this server leads.
pub(super) async fn expire_awaited_nodes(replica: &Replica, term: &Term) {
    let mut changes = replica.consensus().subscribe_to(&[TableId::AwaitedNodes]);
    loop {
        let expired = remove_overdue_nodes(replica).await;
        if let Err(error) = &expired {
            tracing::warn!(%error, "nodes whose agents did not join after the restore could not be removed; it is tried again");
        }
        if !term.sleep(PACE).await {
            return;
        }
        let end = state::awaited_nodes::next_node_end(&replica.store()).unwrap_or(u64::MAX);
        let left = end.saturating_sub(replica.consensus().log_time()).min(LONGEST);
        let next = rt::now() + Duration::from_millis(left);
        tokio::select! {
            goes_on = term.next_change(&mut changes, expired.is_err()) => {
                if !goes_on {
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
        "the agents of {} did not join in time after the restore: removed with their services and sessions",
        listed(&overdue)
    );
    while replica.command(Command::NodesExpire).await? == Accepted::Bool(true) {}
    Ok(())
}

/// The names of nodes, of which there may be thousands.
fn listed(nodes: &[Str]) -> String {
    let names: Vec<&str> = nodes.iter().take(NAMED).map(|name| &**name).collect();
    match nodes.len().saturating_sub(NAMED) {
        0 => names.join(", "),
        others => format!("{} and {others} more nodes", names.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_are_named_as_far_as_a_line_can_take_them() {
        let nodes: Vec<Str> = (1..=23).map(|number| format!("n{number}").into()).collect();
        assert_eq!(listed(&nodes[..2]), "n1, n2");
        assert!(listed(&nodes).ends_with("n19, n20 and 3 more nodes"));
    }
}
