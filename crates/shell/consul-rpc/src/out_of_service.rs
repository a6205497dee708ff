//! Calls that reach a standby, or a server after a rollback has exported its data.
//!
//! An agent stays with a server until a call fails, and then moves to the next one, even if that is
//! restarting. It retries a call after "No cluster leader", but not after a refused connection. A
//! server that stays up therefore keeps its agents: it answers stale reads, on which DNS depends,
//! and holds the other calls. A server that is about to restart rejects every call instead.

use std::{future::ready, time::Duration};

use agent::ConsulRelay;
use futures_util::future::BoxFuture;
use server::{Consistency, RpcError, Standby};
use tokio::time::timeout;

use crate::{
    call::Call,
    error::Error,
    method::{Kind, Method},
    reply::Reply,
};

/// Maximum time for which a call is held. Consul's client agents give up after 60 s.
const MAX_HOLD: Duration = Duration::from_secs(45);

/// Returns `true` for a stale read that does not block.
pub(crate) fn is_stale_read(method: &Method, call: &Call) -> bool {
    allows_stale(method, call) && call.options.min_index == 0
}

fn allows_stale(method: &Method, call: &Call) -> bool {
    method.kind == Kind::Read && call.options.consistency == Consistency::Stale
}

/// Has one of Consul's servers answer a call for which [`is_stale_read`] holds.
pub(crate) async fn on_standby(
    relay: &ConsulRelay,
    method: &'static str,
    call: &Call,
) -> Result<Reply, Error> {
    let response = relay.read_stale(method, call.bytes.to_vec()).await;
    response.map(Reply::value).ok_or_else(|| RpcError::NoLeader.into())
}

pub(crate) fn after_export<'c>(
    standby: &Standby,
    relay: &'c ConsulRelay,
    method: &Method,
    call: &'c Call,
) -> BoxFuture<'c, Result<Reply, Error>> {
    let is_stale = allows_stale(method, call);
    if standby.is_draining() || is_stale && !standby.is_readable() {
        Box::pin(ready(Err(Error::from(RpcError::NoLeader))))
    } else if is_stale {
        (method.handler)(call)
    } else {
        Box::pin(hold(relay, method.name, call))
    }
}

/// Holds a call until Consul has a leader. Then relays session renewals and the reads that monitor
/// locks to that leader, and rejects the other calls.
async fn hold(relay: &ConsulRelay, method: &'static str, call: &Call) -> Result<Reply, Error> {
    let is_lock_monitor = matches!(method, "KVS.Get" | "KVS.List")
        && call.options.consistency == Consistency::Consistent
        && call.options.min_index == 0;
    let response = timeout(MAX_HOLD, async {
        let leader = relay.leader().await;
        // These calls are idempotent, so the agent may repeat one whose outcome is unknown.
        if method == "Session.Renew" || is_lock_monitor {
            relay.relay(leader, method, call.bytes.to_vec()).await
        } else {
            None
        }
    });
    response.await.ok().flatten().map(Reply::value).ok_or_else(|| RpcError::NoLeader.into())
}
