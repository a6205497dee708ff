//! Tests the simulation itself by injecting defects that the randomized scenarios must detect.

use crate::scenario::{DEFAULT_STEPS, Scenario};
use crate::simulation::{Defect, Simulation};

const SEEDS: u64 = 200;

/// Runs one scenario. Returns `true` if the invariants hold at the end, together with the number of
/// freshness proofs that failed verification.
fn run_seed(seed: u64, defect: Option<Defect>, with_proofs: bool) -> (bool, usize) {
    let mut sim = Simulation::new(seed);
    sim.with_proofs = with_proofs;
    let outcome = sim.run_scenario(Scenario { steps: DEFAULT_STEPS, defect });
    (outcome.is_ok(), sim.failed_proofs())
}

/// Returns the first seed that violates an invariant with the defect but not without it. Freshness
/// proofs are disabled, so that only the invariant checks can detect the defect.
fn first_violating_seed(defect: Defect) -> Option<u64> {
    (0..SEEDS)
        .find(|seed| !run_seed(*seed, Some(defect), false).0 && run_seed(*seed, None, false).0)
}

#[test]
#[ignore = "release: harness"]
fn detects_dropped_update() {
    assert!(first_violating_seed(Defect::DropUpdate).is_some());
}

#[test]
#[ignore = "release: harness"]
fn detects_list_reordered_before_services() {
    assert!(first_violating_seed(Defect::ListFirst).is_some());
}

#[test]
#[ignore = "release: harness"]
fn detects_skipped_unexport() {
    assert!(first_violating_seed(Defect::SkipUnexport).is_some());
}

/// With freshness proofs enabled, the clusters detect the dropped update themselves, resynchronize
/// and converge.
#[test]
fn proof_repairs_dropped_update() {
    let mut failed = 0;
    for seed in 0..SEEDS / 4 {
        let (invariants_hold, failed_proofs) = run_seed(seed, Some(Defect::DropUpdate), true);
        assert!(invariants_hold, "seed {seed}");
        failed += failed_proofs;
    }
    assert!(failed > 0);
}
