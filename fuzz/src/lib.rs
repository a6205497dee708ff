//! Fuzz targets for parsers that read untrusted input (see README.md).
//!
//! A target is a `fn(&[u8])` that panics when an invariant is violated, such as a failed round trip
//! or an unbounded error message. [`TARGETS`] lists them all.
//!
//! `tests/replay.rs` runs each target on its committed corpus and on deterministic mutations of it.
//! `tests/growth.rs` checks that run time is linear in input size. `libfuzzer/` has the entry
//! points for coverage-guided fuzzing.

mod invariant;

pub mod targets;

mod target;

pub mod corpus;
pub mod mutation;

pub use target::{TARGETS, Target};
