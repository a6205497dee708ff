//! Seeds with one or two faults of a server's files, memory or clock.
//!
//! The servers use real files, so that they run the product's own recovery. The cluster grows from
//! one server to three, as after `cluster init`, and accepts writes throughout.

mod cluster;
mod faults;
mod verdict;

use std::time::Duration;

use raft::rt::PlantedBug;

use crate::{
    history::{History, Violation},
    plan::{Plan, millis, one_in, pick},
    scenario::{self, Report},
    world::World,
};
use cluster::Cluster;

/// Runs a seed on this thread. `epoch` is the Unix time at which the virtual clocks start.
pub(crate) fn run(seed: u64, planted: Option<PlantedBug>, epoch: Duration) -> Report {
    let simulation = scenario::enter(seed, epoch);
    simulation.set_snapshot_interval(pick(&[2 << 10, 1 << 20]));
    if let Some(bug) = planted {
        simulation.plant(bug);
    }
    let history = History::default();
    let plan = Plan { servers: 3, clients: 1, is_peered: false };
    let result = run_faults(World::new(plan, epoch, history.clone()), seed);
    let counts = history.events().counts.clone();
    Report { violation: result.err(), trace: history.trace(), counts }
}

fn run_faults(world: World, seed: u64) -> Result<(), Violation> {
    let kinds = faults::of_seed(seed);
    let mut cluster = Cluster::grow(world)?;
    let faults = faults::choose_targets(&cluster, &kinds);
    let cut_off = faults::choose_cut_off(&faults).filter(|_| one_in(3));
    if let Some(id) = cut_off {
        cluster.set_cut_off(id, true);
    }
    for fault in &faults {
        // A short pause puts the second fault into the recovery from the first.
        cluster.write_for(if one_in(2) { millis(0..300) } else { millis(300..4_000) })?;
        faults::inject(&mut cluster, *fault, &faults)?;
    }
    cluster.write_for(millis(3_000..6_000))?;
    if let Some(id) = cut_off {
        cluster.set_cut_off(id, false);
        cluster.write_for(millis(1_000..3_000))?;
    }
    verdict::verify(&mut cluster, &faults, cut_off)
}
