//! On-demand liveness probes of a peer, which do not wait for the next heartbeat or dial.

use std::time::Duration;

use futures_util::future::join_all;
use model::{
    Str,
    peering::{Finding, StoredPeering},
};
use peering::reported_state::FRESH_MS;
use raft::rt;

use super::{
    PeeringManager,
    channel::{self, Target},
};

/// Timeout for any message from the peer after a probe.
const ANSWER: Duration = Duration::from_secs(5);
/// Timeout for dialing all addresses of a peer.
const DIALING: Duration = Duration::from_secs(25);
/// Delay before redialing a server that is still starting.
const STARTING: Duration = Duration::from_millis(500);

/// Probes a peer on its stream. Consul peers ignore probes and send a heartbeat every 15 seconds,
/// so for them a recent message suffices.
pub(super) async fn is_answered(peerings: &PeeringManager, id: &Str) -> bool {
    let asked = peerings.replica.clock().millis();
    peerings.streams.ask(id);
    let deadline = rt::now() + ANSWER;
    loop {
        let seen = peerings.streams.seen();
        let record = peerings.streams.record(id).filter(|record| record.connected);
        let Some(link) = record.and_then(|record| record.link) else { return false };
        let is_heard = link.last_heard_any.is_some_and(|heard| {
            heard >= asked || (!link.proves && asked.saturating_sub(heard) <= FRESH_MS)
        });
        if is_heard || rt::timeout_at(deadline, seen.changed()).await.is_err() {
            return is_heard;
        }
    }
}

/// Triggers an immediate dial of each address. Returns `true` if a stream opens or the peering has
/// ended.
pub(super) async fn dial_now(peerings: &PeeringManager, row: &StoredPeering) -> bool {
    let id = &row.peering.id;
    let attempts = u64::try_from(row.dial_addresses().len()).unwrap_or(u64::MAX);
    let mut enough = peerings.streams.failed_dials(id).saturating_add(attempts);
    peerings.streams.redial(id).notify_one();
    let deadline = rt::now() + DIALING;
    loop {
        let seen = peerings.streams.seen();
        let record = peerings.streams.record(id).filter(|record| record.connected);
        let is_heard =
            record.and_then(|record| record.link).is_some_and(|link| link.last_heard_any.is_some());
        if is_heard || !peerings.is_live(id) {
            return true;
        }
        if peerings.streams.failed_dials(id) < enough {
            if rt::timeout_at(deadline, seen.changed()).await.is_err() {
                return false;
            }
            continue;
        }
        let failures = peerings.streams.dial_failures(id);
        let is_starting =
            failures.iter().any(|one| matches!(one.finding, Finding::Starting { .. }));
        if !is_starting || rt::now() + STARTING >= deadline {
            return false;
        }
        // A starting server will be ready shortly.
        rt::sleep(STARTING).await;
        enough = peerings.streams.failed_dials(id).saturating_add(attempts);
        peerings.streams.redial(id).notify_one();
    }
}

/// Opens and closes a test connection to each address of a peer. Returns the failures, or nothing
/// if any address is reachable.
pub(super) async fn knock(row: &StoredPeering) -> Vec<Finding> {
    let peering = &row.peering;
    let target = |address: &Str| Target {
        address: address.to_string(),
        server_name: peering.peer_server_name.to_string(),
        ca_pems: peering.peer_ca_pems.clone(),
    };
    let targets: Vec<Target> = row.dial_addresses().iter().map(target).collect();
    let reached = join_all(targets.iter().map(channel::reach)).await;
    let mut stops = Vec::new();
    for attempt in reached {
        match attempt {
            Ok(_) => return Vec::new(),
            Err(error) => stops.push(error.finding),
        }
    }
    stops
}
