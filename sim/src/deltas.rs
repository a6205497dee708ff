//! Seeds that compare every result that was built from deltas with a full read.
//!
//! One cluster exports to another. The first cluster, which may be either, has ACLs and a client
//! agent. Catalog changes alternate with disruptions, and after each disruption all consumers must
//! catch up. Every version of both stores is kept, so each intermediate result is checked too.

mod changes;
mod disruptions;
mod imports;
mod pair;
mod subscriptions;
mod versions;

use std::time::Duration;

use raft::rt::PlantedBug;

use crate::{
    comparison,
    history::{Check, History, Violation},
    peering,
    plan::{below, pick},
    scenario::{self, Report},
};
use pair::{PEER_REPAIRS, Pair};

const DISRUPTIONS: usize = 2;
/// One in this many seeds has a staged import, which is expensive. Coprime to the number of
/// topologies.
const STAGED_IMPORT_PERIOD: u64 = 21;
/// The counters of applied deltas, with their names in the report.
const DELTA_COUNTERS: [(&str, &str); 2] = [
    ("client.rpc.delta", "deltas to the client agent"),
    ("peering.deltas_received", "deltas to the peer"),
];

/// Runs a seed on this thread. `epoch` is the Unix time at which the virtual clocks start.
pub(crate) fn run(seed: u64, planted: Option<PlantedBug>, epoch: Duration) -> Report {
    let simulation = scenario::enter(seed, epoch);
    simulation.set_snapshot_interval(pick(&[16 << 10, 1 << 20, 1 << 20]));
    let history = History::default();
    let result = Pair::start(seed, epoch, history.clone()).and_then(|mut pair| {
        // After the first sync, so that the bug loses a delta and not the initial state.
        if let Some(bug) = planted {
            simulation.plant(bug);
        }
        if seed.is_multiple_of(STAGED_IMPORT_PERIOD) {
            disruptions::elect_during_staged_import(&mut pair)?;
        }
        for _ in 0..DISRUPTIONS {
            pair.change(2 + below(4))?;
            disruptions::perform_any(&mut pair)?;
            pair.change(1 + below(3))?;
            pair.settle()?;
        }
        require_deltas(&mut pair)?;
        comparison::verify(&mut pair.world)
    });
    let counts = history.events().counts.clone();
    Report { violation: result.err(), trace: history.trace(), counts }
}

/// Checks that a change still travels as a delta. Consumers that had fallen back to full results
/// would pass every comparison.
fn require_deltas(pair: &mut Pair) -> Result<(), Violation> {
    pair.set_rules("")?;
    // The first change waits for the stream, which may send the whole service when it reconnects.
    pair.commit(vec![peering::export(&changes::SERVICES), changes::move_permanent_instance(443)])?;
    pair.settle()?;
    let before = DELTA_COUNTERS.map(|(counter, _)| pair.total(counter));
    pair.commit(vec![changes::move_permanent_instance(444)])?;
    pair.settle()?;
    for ((counter, name), before) in DELTA_COUNTERS.into_iter().zip(before) {
        let total = pair.wait_until(Check::DeltaUse, |pair| {
            let total = pair.total(counter);
            (total > before).then_some(total).ok_or_else(|| format!("a change caused no {name}"))
        })?;
        pair.world.history.events().counts.0.insert(name.to_owned(), total);
    }
    let repairs = pair.total(PEER_REPAIRS);
    pair.world.history.events().counts.0.insert("repairs of shared rows".to_owned(), repairs);
    Ok(())
}
