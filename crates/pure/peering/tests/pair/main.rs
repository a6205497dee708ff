//! Deterministic simulation of two peered clusters in virtual time, with real stores and links, a
//! dial loop, and a network that stalls, resets and drops traffic.
//!
//! Each run is determined by its seed. `PAIR_SEED=7 cargo test -p peering --test pair one_seed`
//! runs seed 7 alone and prints its trace. `PAIR_SEEDS=100000` sets the total number of seeds for
//! the `random_scenarios_converge` tests.

mod accept;
mod allow_lists;
mod defects;
mod dial;
mod invariants;
mod limits;
mod operator;
mod process;
mod pump;
mod quotas;
mod resume;
mod rng;
mod scenario;
mod seeds;
mod side;
mod simulation;
mod turn;
mod wire_model;
