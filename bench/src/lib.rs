//! Side-by-side benchmarks of `consul` binaries under the same configuration and load.
//!
//! `arguments` parses the plan, and `rounds` runs each of the `cases` on each binary in rotation so
//! that background noise affects all equally. A case starts fresh servers, drives them with the
//! single-threaded generator in `load`, and reads CPU and memory usage from `/proc`. Responses are
//! verified, so that a fast but wrong server fails the case.
//!
//! `baseline` is a server with no application logic, which shows the best result achievable on the
//! machine; its column is named "limit". `results` prints medians and ratios against the goals in
//! `metric`, and `profile` runs one case under `perf`. `instructions` counts the work of single
//! operations in Valgrind, and compares it with stored counts.

pub mod statistics;

pub mod arguments;
pub mod case;
pub mod metric;

pub mod load;
mod raft_log;
mod tcp_relay;
pub mod usage;

pub mod sampler;
pub mod server;

pub mod catalog;
mod envoy;
pub mod harness;
pub mod sidecars;

pub mod cluster;
mod fleet;
mod meter;

pub mod baseline;
pub mod cases;
pub mod instructions;
pub mod profile;

pub mod results;
pub mod rounds;
