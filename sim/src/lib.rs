//! Deterministic simulation of whole clusters (docs/internals/testing.md, "Cluster simulation").
//!
//! One seed decides a topology, a client load and a schedule of faults. [`run`] executes them with
//! the real servers, cluster clients and RPC transport on one thread in virtual time, and checks
//! the responses that the clients saw and the state in which the clusters end.
//!
//! | Modules | Role |
//! |---|---|
//! | `network`, `process`, `gossip`, `files` | the simulated environment |
//! | `plan`, `agent`, `world` | the topology, the software of each agent, and the event loop |
//! | `faults` | the faults and their repair |
//! | `register`, `load`, `watches`, `sessions`, `peering` | the clients |
//! | `history`, `checks`, `linearizability` | the record of requests, and its verification |
//! | `comparison` | the servers' own comparison of their state |
//! | `scenario`, `runner` | the phases of one seed, and its thread |
//! | `operator` | seeds with an operator's actions in place of faults |
//! | `storage` | seeds with faults of files, memory and clocks |
//! | `deltas` | seeds that compare patched results with full reads |
//! | [`migration`] | a separate model of the cutover from Consul and of the rollback |
#![allow(unexpected_cfgs, reason = "`cargo xtask sim` sets `tokio_unstable`")]

mod files;
mod gossip;
mod network;
mod process;

mod agent;
mod faults;
mod plan;
mod world;

mod load;
mod peering;
mod register;
mod sessions;
mod watches;

mod checks;
mod comparison;
mod history;
mod linearizability;

mod deltas;
pub mod migration;
mod operator;
mod runner;
mod scenario;
mod storage;

pub use history::{Check, Counts, Violation};
pub use raft::rt::PlantedBug;
pub use runner::{IS_REPLAYABLE, PLANTED_BUGS, Scenario, Settings, catch, run};
pub use scenario::Report;

#[cfg(test)]
mod tests;
