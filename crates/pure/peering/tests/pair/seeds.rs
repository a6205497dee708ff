//! Runs the randomized scenario for thousands of seeds.

#![allow(
    clippy::disallowed_methods,
    reason = "the seeds to run are selected through environment variables"
)]
#![allow(clippy::print_stderr, reason = "one_seed prints its trace")]

use crate::scenario::{DEFAULT_STEPS, Scenario};
use crate::simulation::Simulation;

/// Number of seeds that run on every commit.
const FIRST_SEEDS: u64 = 100;
/// Number of seeds that run before a release, unless `PAIR_SEEDS` is set.
const ALL_SEEDS: u64 = 2_000;

fn env_u64(variable: &str) -> Option<u64> {
    std::env::var(variable).ok().and_then(|text| text.parse().ok())
}

/// Returns one of four shards (0 to 3) of the seeds after [`FIRST_SEEDS`].
fn later_seeds(shard: u64) -> impl Iterator<Item = u64> {
    let seeds = FIRST_SEEDS + shard..env_u64("PAIR_SEEDS").unwrap_or(ALL_SEEDS);
    assert!(!seeds.is_empty(), "PAIR_SEEDS leaves no seed for this test");
    seeds.step_by(4)
}

fn run_seeds(seeds: impl Iterator<Item = u64>) {
    for seed in seeds {
        let mut sim = Simulation::new(seed);
        let outcome = sim.run_scenario(Scenario { steps: DEFAULT_STEPS, defect: None });
        let outcome = outcome.and_then(|()| match sim.failed_proofs() {
            0 => Ok(()),
            failed => Err(format!("{failed} streams ended with a proof mismatch")),
        });
        if let Err(problem) = outcome {
            panic!(
                "seed {seed}: {problem}\nreplay it: PAIR_SEED={seed} cargo test -p peering --test pair one_seed -- --nocapture"
            );
        }
    }
}

/// Covers `peering/I-11` and `peering/I-12` in `tests/inventory/peering.md`.
#[test]
fn random_scenarios_converge() {
    run_seeds(0..FIRST_SEEDS);
}

#[test]
#[ignore = "release: seeds"]
fn later_seeds_converge_1() {
    run_seeds(later_seeds(0));
}

#[test]
#[ignore = "release: seeds"]
fn later_seeds_converge_2() {
    run_seeds(later_seeds(1));
}

#[test]
#[ignore = "release: seeds"]
fn later_seeds_converge_3() {
    run_seeds(later_seeds(2));
}

#[test]
#[ignore = "release: seeds"]
fn later_seeds_converge_4() {
    run_seeds(later_seeds(3));
}

#[test]
fn one_seed_is_deterministic() {
    let seed = env_u64("PAIR_SEED");
    let run_traced = |seed| {
        let mut sim = Simulation::new(seed);
        sim.trace = Some(Vec::new());
        let outcome = sim.run_scenario(Scenario { steps: DEFAULT_STEPS, defect: None });
        (sim.trace.unwrap_or_default(), outcome)
    };
    let (trace, outcome) = run_traced(seed.unwrap_or(7));
    if seed.is_some() {
        for line in &trace {
            eprintln!("{line}");
        }
    }
    assert_eq!(outcome, Ok(()));
    assert_eq!(run_traced(seed.unwrap_or(7)).0, trace);
}
