//! Calls that reach a server after a rollback has exported its data.
//!
//! The other servers refuse connections while they restart, so an agent that moved to them would
//! soon use up the retries of a lock holder. An agent stays with a server until a call fails, so
//! this server holds the calls until Consul has a leader. This server then relays session renewals
//! and the reads that monitor locks to that leader, and rejects the other calls.

use std::time::Duration;

use agent::Successor;
use server::{Consistency, RpcError};
use tokio::time::timeout;

use crate::{call::Call, error::Error, reply::Reply};

/// Maximum time for which a call is held. Consul's client agents give up after 60 s.
const MAX_HOLD: Duration = Duration::from_secs(45);

pub(crate) async fn hold(
    successor: &Successor,
    method: &'static str,
    call: &Call,
) -> Result<Reply, Error> {
    let is_lock_monitor = matches!(method, "KVS.Get" | "KVS.List")
        && call.options.consistency == Consistency::Consistent
        && call.options.min_index == 0;
    let response = timeout(MAX_HOLD, async {
        let leader = successor.leader().await;
        // These calls are idempotent, so the agent may repeat one whose outcome is unknown.
        if method == "Session.Renew" || is_lock_monitor {
            successor.relay(leader, method, call.bytes.to_vec()).await
        } else {
            None
        }
    });
    response.await.ok().flatten().map(Reply::value).ok_or_else(|| RpcError::NoLeader.into())
}
