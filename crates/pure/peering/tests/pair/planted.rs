//! Injected defects, which the randomized scenarios must detect. This validates the simulation
//! itself.

use crate::storm::{STEPS, Storm};
use crate::world::{Defect, World};

const STORMS: u64 = 200;

/// Runs one scenario. Returns whether the invariants hold at the end, and the number of failed
/// proofs.
fn storm(seed: u64, defect: Option<Defect>, with_proofs: bool) -> (bool, usize) {
    let mut world = World::new(seed);
    world.with_proofs = with_proofs;
    let outcome = world.weather(Storm { steps: STEPS, defect });
    (outcome.is_ok(), world.failed_proofs())
}

/// Returns the first seed that violates an invariant with the defect but not without it. Proofs are
/// disabled, so only the invariant checks can detect it.
fn found_by_law(defect: Defect) -> Option<u64> {
    (0..STORMS).find(|seed| !storm(*seed, Some(defect), false).0 && storm(*seed, None, false).0)
}

#[test]
fn detects_dropped_update() {
    assert!(found_by_law(Defect::DropUpdate).is_some());
}

#[test]
fn detects_list_reordered_before_services() {
    assert!(found_by_law(Defect::ListFirst).is_some());
}

#[test]
fn detects_skipped_unexport() {
    assert!(found_by_law(Defect::SkipUnexport).is_some());
}

/// With proofs enabled, the clusters detect the loss themselves, resynchronize and converge.
#[test]
fn proof_repairs_dropped_update() {
    let mut failed = 0;
    for seed in 0..STORMS / 4 {
        let (holds, proofs) = storm(seed, Some(Defect::DropUpdate), true);
        assert!(holds, "seed {seed}");
        failed += proofs;
    }
    assert!(failed > 0);
}
