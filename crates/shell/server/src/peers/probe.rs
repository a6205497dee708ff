//! Looking whether a peer is there now, instead of waiting for its next heartbeat or dial.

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

/// How long a peer may take to say anything on its stream once it was asked.
const ANSWER: Duration = Duration::from_secs(5);
/// Longest time for dialing all addresses of a peer.
const DIALING: Duration = Duration::from_secs(25);
/// Pause before a server is dialed again that has just started.
const STARTING: Duration = Duration::from_millis(500);

/// Asks a peer for a sign of life on its stream. Official peers give one every 15 seconds, and
/// none for the asking: of those it is enough to have been heard of late.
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

/// Has the peering dialed now, at each address once; whether there is a stream then, or nothing
/// left to dial because the peer has ended the peering.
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
        // A server that has just started is there in a moment.
        rt::sleep(STARTING).await;
        enough = peerings.streams.failed_dials(id).saturating_add(attempts);
        peerings.streams.redial(id).notify_one();
    }
}

/// Connects to each address of a peer beside the stream that there is, and hangs up again. What
/// stopped it; nothing if an address can be reached.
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
