//! Watches whether this agent can sync, and tells the leader through a gossip tag, which needs
//! neither RPC nor a token. The leader then marks the node's health as stale, and makes the
//! failed checks critical that the agent's tokens may not write.

use std::time::Duration;

use failures::Failure;
use futures_util::future::join_all;
use model::member::{MemberStatus, check_digest};
use rpc::Lane;
use tokio::time::{Instant, sleep, timeout};
use troubleshoot::cluster::sync::Effect;

use crate::Agent;

const INTERVAL: Duration = Duration::from_secs(1);
const RECONNECT_INTERVAL: Duration = Duration::from_secs(3);
const TEST_TIMEOUT: Duration = Duration::from_millis(1_500);
/// Time for which a problem must last before the agent tags itself as stale. Brief problems are
/// ignored, because each change of the tag is gossiped and causes a Raft write.
const GRACE: Duration = Duration::from_secs(2);
/// Like [`GRACE`], for a failing sync. It is longer, because syncs also fail during an election.
const SYNC_GRACE: Duration = Duration::from_secs(10);

/// Runs until gossip stops.
pub(in crate::agent) async fn run(agent: &Agent) {
    let control = agent.local().sync_control();
    let mut members = agent.pool().serf().members();
    let mut since = None;
    let mut has_warned = false;
    let mut was_connected = true;
    let mut was_stale = false;
    let mut had_leader = false;
    let mut reported = Vec::new();
    // Wait for a second member before polling, so that a lone agent runs no timer.
    while members.wait_for(|members| members.len() > 1 || was_stale).await.is_ok() {
        sleep(if was_stale && !was_connected { RECONNECT_INTERVAL } else { INTERVAL }).await;
        let is_disconnected = test_connection(agent).await;
        let has_leader = agent.cluster().known_status().leader.is_some();
        let is_connected = has_leader && !is_disconnected;
        if is_connected && !was_connected && control.is_failing() {
            control.request_full_sync();
        }
        was_connected = is_connected;
        had_leader |= has_leader;
        let rows = control.blocked_rows();
        let has_no_token = !is_disconnected && is_token_unusable(agent).await;
        let is_blocked = has_no_token
            || rows.iter().any(|row| row.effect == Effect::FalselyHealthy || row.kind == "node");
        // A client agent does not become stale for a sync that fails without a leader: all client
        // agents fail then, and no leader could mark their nodes.
        let is_failing = if agent.server().is_some() {
            control.is_failing() || !has_leader && had_leader
        } else {
            control.is_failing() && (has_leader || was_stale)
        };
        let grace = if is_disconnected || is_blocked { GRACE } else { SYNC_GRACE };
        let has_problem = is_disconnected || is_blocked || is_failing;
        let now = Instant::now();
        since = has_problem.then(|| since.unwrap_or(now));
        let is_stale = since.is_some_and(|since| was_stale || now - since >= grace);
        if std::mem::replace(&mut was_stale, is_stale) != is_stale {
            agent.pool().set_stale(is_stale);
        }
        // Without a usable agent token, a sync can fail before it finds out what is blocked.
        let failed = if has_no_token && control.is_failing() {
            agent.local().failed_checks()
        } else {
            let failed = rows.iter().filter(|row| row.effect == Effect::FalselyHealthy);
            failed.map(|row| row.id.clone()).collect()
        };
        let digests: Vec<u32> =
            failed.iter().filter(|_| is_stale).map(|id| check_digest(id)).collect();
        if digests != reported {
            agent.pool().set_failed_checks(&digests);
            reported = digests;
        }
        let error = control.error().filter(|_| is_stale && !is_disconnected && !is_blocked);
        if error.is_some() != std::mem::replace(&mut has_warned, error.is_some()) {
            match error {
                Some(error) => {
                    failures::raise!(warn, Failure::Sync, "", error, "syncing keeps failing")
                }
                None => Failure::Sync.clear_all(),
            }
        }
    }
}

/// Returns `true` if a client agent's token may not write its node. This is tested separately,
/// because a sync notices the denial only when it has a change to write.
async fn is_token_unusable(agent: &Agent) -> bool {
    if agent.server().is_some() || !agent.cluster().acls_enabled() {
        return false;
    }
    let caller = agent.agent_tokens().agent_caller();
    // Refresh the token. `prepare` contacts a server only if the cached token has expired.
    let _ = timeout(TEST_TIMEOUT, agent.cluster().prepare(&caller)).await;
    matches!(agent.cluster().identify(&caller), Err(server::RpcError::TokenNotFound { .. }))
        || super::local::is_node_denied(agent)
}

/// Returns `true`, and records the error, if this client agent cannot connect to any server
/// although one responds to gossip. Sends nothing while a connection exists.
pub(super) async fn test_connection(agent: &Agent) -> bool {
    let error = if agent.server().is_none() { connection_error(agent).await } else { None };
    let is_disconnected = error.is_some();
    *agent.shared.node.doctor.connection_error.lock() = error;
    is_disconnected
}

async fn connection_error(agent: &Agent) -> Option<String> {
    let rpc = &agent.shared.node.links.rpc;
    let members = agent.pool().members();
    let mut tests = Vec::new();
    for member in members.values() {
        let address = member.server_address().filter(|_| member.status == MemberStatus::Alive);
        let Some(address) = address else { continue };
        if rpc.is_connected(address, Lane::Request) {
            return None;
        }
        tests.push(async move {
            let connect = timeout(TEST_TIMEOUT, rpc.connect(address, Lane::Request));
            let ping = agent.pool().serf().responds(&member.name, TEST_TIMEOUT);
            let (connected, is_running) = tokio::join!(connect, ping);
            let error = match connected {
                Ok(connected) => connected.err()?.to_string(),
                Err(_) => format!("no response from the server at {address}"),
            };
            Some((error, is_running))
        });
    }
    let errors: Option<Vec<_>> = join_all(tests).await.into_iter().collect();
    errors?.into_iter().find(|(_, is_running)| *is_running).map(|(error, _)| error)
}
