//! The loss of the quorum, and its recovery with a `peers.json` that lists only some survivors and
//! reaches only some of those. The others keep running.

use std::time::Duration;

use raft::recovery::{Peer, apply_to_simulated_disk};

use super::{fleet::Fleet, invariants::running_servers};
use crate::{
    history::{Check, Outcome, Violation},
    network::RPC_PORT,
    plan::{AgentId, below, millis, one_in},
};

/// Time in which the last messages of the stopped servers are processed.
const DRAIN_TIME: Duration = Duration::from_millis(100);

/// Returns `false` if there are too few servers.
pub(super) fn lose_quorum_and_recover(fleet: &mut Fleet) -> Result<bool, Violation> {
    let mut order = running_servers(&fleet.world);
    if order.len() < 2 {
        return Ok(false);
    }
    fleet.settle()?;
    order.sort_by_cached_key(|_| raft::rt::random());
    // With an odd number, the quorum may last until the first survivor stops for its file.
    let lost = order.split_off(order.len().div_ceil(2));
    let listed = &order[..=below(order.len())];
    let with_file = &listed[..=below(listed.len())];

    // A survivor that stops early misses the last writes.
    let lags = one_in(3) && fleet.stop_if_spare(listed[0])?;
    fleet.write();
    fleet.world.run_for(millis(0..150))?;
    lost.iter().for_each(|id| fleet.stop(*id));
    if lags {
        // It may be catching up when it stops again, and must have stored what it reports.
        fleet.world.agents[&listed[0]].machine.disk.set_commit_delay(Duration::ZERO);
        fleet.resume(listed[0])?;
    }
    fleet.world.run_for(DRAIN_TIME)?;
    allow_for_losses(fleet, listed);

    let peer = |id: &AgentId| Peer {
        id: id.node_id().to_string(),
        address: format!("{}:{RPC_PORT}", id.ip()),
        non_voter: false,
    };
    let peers: Vec<Peer> = listed.iter().map(peer).collect();
    for id in with_file {
        fleet.stop(*id);
        tracing::warn!("operator: gives {id} a peers.json with {peers:?}");
        let data_dir = fleet.world.agents[id].machine.mount_disk();
        apply_to_simulated_disk(&data_dir, &id.node_id(), &peers)
            .map_err(|error| Violation::new(Check::Membership, format!("{id}: {error}")))?;
        fleet.resume(*id)?;
        fleet.world.run_for(millis(400..1_200))?;
    }
    if with_file.len() < order.len() {
        fleet.world.history.note("recoveries with survivors that kept running", order.len());
    }
    fleet.has_recovered = true;
    fleet.gather().map(|()| true)
}

/// Exempts from the checks what the `listed` servers cannot guarantee: any majority of them can
/// elect the first leader.
fn allow_for_losses(fleet: &mut Fleet, listed: &[AgentId]) {
    let world = &fleet.world;
    let raft = |id: &AgentId| world.agents[id].status().map(|status| status.raft);
    let shortest = listed.iter().filter_map(raft).map(|it| it.last_log_index).min();
    for id in world.servers(1) {
        let committed = raft(&id).map(|it| it.commit_index);
        if committed.or_else(|| fleet.stopped.get(&id).copied()) > shortest {
            fleet.ahead.insert(id);
        }
    }
    let stores: Vec<_> = listed.iter().filter_map(|id| world.agents[id].store()).collect();
    for write in &mut world.history.events().writes {
        let query = write.register.key_query();
        let missing = stores.iter().filter(|store| store.query(&query).is_none()).count();
        if matches!(write.outcome, Outcome::Applied(_)) && missing > listed.len() / 2 {
            write.outcome = Outcome::Unknown;
        }
    }
}
