//! The checks at the end of a storage seed.

use std::{fs::File, sync::Arc, time::Duration};

use model::comparison::ComparisonState;
use server::Bootstrap;
use state::Store;

use super::{
    cluster::{ACCOUNT, BALANCE, Cluster, SERVERS, SETTLE_TIMEOUT},
    faults::{Fault, Kind},
};
use crate::{
    comparison,
    history::{Check, Outcome, Violation},
    operator::invariants,
    plan::AgentId,
    scenario,
    world::World,
};

/// Time in which a simulated server verifies and rewrites its files.
const SCRUB_TIME: Duration = Duration::from_secs(25);
/// Time that a cluster which may need an operator gets for further snapshots and repairs.
const AFTERMATH: Duration = Duration::from_secs(8);

pub(super) fn verify(
    cluster: &mut Cluster,
    faults: &[Fault],
    cut_off: Option<AgentId>,
) -> Result<(), Violation> {
    let count = |kind: Kind| faults.iter().filter(|fault| fault.kind == kind).count();
    let must_heal = must_heal(faults, cut_off);
    if must_heal {
        cluster.world.history.note("seeds that must heal", ());
        heal(cluster, count(Kind::BadBit) > 0)?;
    } else {
        cluster.write_for(AFTERMATH)?;
        drop(comparison::compare(&mut cluster.world, 1));
        cluster.write_for(AFTERMATH / 2)?;
    }
    let world = &cluster.world;
    let stores: Vec<_> = SERVERS.iter().filter_map(|id| world.agents[id].store()).collect();
    if !stores.iter().any(|store| ACCOUNT.stored(store).value == BALANCE) {
        return Err(Violation::new(Check::LastCopy, "a wrong value has replaced the right one"));
    }
    let has_token = stores.iter().any(|store| store.acl_tokens_by_expiration().next().is_some());
    // A sole voter has no other clock, but its state does not replace the cluster's.
    if !has_token && count(Kind::WrongClock) < 2 {
        return Err(Violation::new(Check::LastCopy, "a token was deleted before its expiry"));
    }
    // Only an image that cannot know of the other servers may have served alone.
    let expects_others = world.agents[&SERVERS[0]].machine.bootstrap == Bootstrap::Expect(3);
    let may_serve_alone = count(Kind::SoleVoterImage) > 0 && (cut_off.is_some() || !expects_others);
    let saved = if may_serve_alone || faults.len() > 1 { saved_states(world) } else { Vec::new() };
    let writes = world.history.events().writes.clone();
    for write in writes.iter().filter(|write| matches!(write.outcome, Outcome::Applied(_))) {
        let holds = |store: &Arc<Store>| write.register.stored(store).value == write.value;
        if stores.iter().any(holds) {
            continue;
        }
        if !saved.iter().any(holds) {
            let description = format!("{write:?} is in no state and in no reported file");
            return Err(Violation::new(Check::LastCopy, description));
        }
        world.history.note("writes that are only in a reported file", ());
    }
    Ok(())
}

/// Returns `true` if a majority of the servers keeps the right state in memory and stays connected.
fn must_heal(faults: &[Fault], cut_off: Option<AgentId>) -> bool {
    let stopped = faults.iter().filter(|it| it.kind.loses_data()).map(|it| it.target);
    let mut affected: Vec<AgentId> = stopped.chain(cut_off).collect();
    affected.dedup();
    // A differing state can spread through the snapshot that another fault calls for.
    let may_spread = faults.len() > 1 && faults.iter().any(|it| it.kind == Kind::DivergedState);
    affected.len() <= 1 && !may_spread
}

fn heal(cluster: &mut Cluster, has_bad_bit: bool) -> Result<(), Violation> {
    cluster.settle()?;
    // This stands for the hourly comparison.
    drop(comparison::compare(&mut cluster.world, 1)?);
    if has_bad_bit {
        cluster.world.run_for(SCRUB_TIME)?;
        let damage = |world: &World| SERVERS.map(|id| state_of(world, id).damaged_files);
        let reported = damage(&cluster.world);
        cluster.restart_servers()?;
        if damage(&cluster.world) != reported {
            return Err(Violation::new(Check::Recovery, "damage was found only at a restart"));
        }
    }
    cluster.settle()?;
    let world = &mut cluster.world;
    for id in world.agents.keys().copied().collect::<Vec<_>>() {
        world.complete(id, scenario::write_eventually)?;
    }
    world.wait_until(Check::Recovery, SETTLE_TIMEOUT, invariants::equal_stores).map(drop)
}

fn state_of(world: &World, id: AgentId) -> ComparisonState {
    let state = world.agents[&id].with(|it| Some(it.server.as_ref()?.comparisons().state()));
    state.flatten().unwrap_or_default()
}

/// Reads the files that `doctor` would report.
fn saved_states(world: &World) -> Vec<Arc<Store>> {
    let paths = SERVERS.into_iter().flat_map(|id| state_of(world, id).saved_states);
    paths
        .filter_map(|path| Some(raft::read_snapshot_file(&File::open(path).ok()?).ok()??.0))
        .collect()
}
