//! Seeds in which an operator adds, stops, replaces, wipes, restores and recovers servers.
//!
//! The actions come in random order, and most do not wait for autopilot to finish with the previous
//! one. The operator takes a server away only if the others keep a quorum, except to provoke a
//! recovery. There are no network faults and few requests, so these seeds are cheap.

mod actions;
mod fleet;
pub(crate) mod invariants;
mod recovery;

use std::time::Duration;

use raft::rt::PlantedBug;

use crate::{
    checks, comparison,
    history::{Check, History, Violation},
    plan::{Plan, below, millis, pick},
    scenario::{self, Report},
    world::World,
};
use fleet::{Fleet, SETTLE_TIMEOUT};

/// Runs a seed on this thread. `epoch` is the Unix time at which the virtual clocks start.
pub(crate) fn run(seed: u64, planted: Option<PlantedBug>, epoch: Duration) -> Report {
    let simulation = scenario::enter(seed, epoch);
    // A server can follow a recovery only until the recovery's entry is purged.
    let purges_log = seed.is_multiple_of(4);
    simulation.set_snapshot_interval(if purges_log { 2 << 10 } else { 1 << 20 });
    if let Some(bug) = planted {
        simulation.plant(bug);
    }
    let history = History::default();
    let plan = Plan { servers: pick(&[3, 3, 5]), clients: 1, is_peered: false };
    let result = operate(World::new(plan, epoch, history.clone()), purges_log);
    let counts = history.events().counts.clone();
    Report { violation: result.err(), trace: history.trace(), counts }
}

fn operate(world: World, purges_log: bool) -> Result<(), Violation> {
    let mut fleet = Fleet::start(world)?;
    for _ in 0..3 + below(3) {
        fleet.write();
        fleet.world.run_for(millis(0..1_000))?;
        actions::perform_any(&mut fleet, !purges_log)?;
    }
    fleet.settle()?;
    let world = &mut fleet.world;
    let running = world.agents.iter().filter(|(_, agent)| agent.is_running());
    for id in running.map(|(id, _)| *id).collect::<Vec<_>>() {
        world.complete(id, scenario::write_eventually)?;
    }
    let store = world.wait_until(Check::Convergence, SETTLE_TIMEOUT, invariants::equal_stores)?;
    checks::verify(&world.history.events(), &store)?;
    comparison::verify(world)
}
