//! A new stream sends only the services that differ from the importer's rows.

use crate::scenario::{DEFAULT_STEPS, Scenario};
use crate::simulation::Simulation;

#[test]
fn restart_of_either_side_resends_no_unchanged_service() {
    restart_each_side(20);
}

#[test]
#[ignore = "release: seeds"]
fn restarts_of_more_seeds_resend_no_unchanged_service() {
    restart_each_side(200);
}

fn restart_each_side(seeds: usize) {
    let mut resumed_imports = 0;
    for seed in 0..seeds as u64 {
        let mut sim = Simulation::new(seed);
        sim.run_scenario(Scenario { steps: DEFAULT_STEPS, defect: None }).unwrap();
        for side in 0..2 {
            let (payloads, dials) = (sim.service_payloads, sim.dialed_at.len());
            sim.crash(side, sim.now + 1_000, false);
            sim.run_until(sim.now + 2_000);
            sim.run_until_quiet(1_200_000).unwrap();
            sim.check_invariants().unwrap();
            assert_eq!(
                (sim.service_payloads - payloads, sim.failed_proofs()),
                (0, 0),
                "seed {seed}"
            );
            if sim.dialed_at.len() > dials {
                let side = &sim.sides[side];
                resumed_imports +=
                    side.store.imported_names(&side.partition, &side.peer_name).len();
            }
        }
    }
    assert!(resumed_imports > seeds, "the scenarios import too little: {resumed_imports}");
}
