//! Bad input and faults, against the running binary. Every test stands in a row of
//! docs/internals/fault-tests.md, with the defence that it is a test of.

mod memory;
mod sockets;
mod starts;
mod subject;
mod tls_files;

mod bad_config;
mod bad_names;
mod bad_requests;
mod data_dir;
mod full_disk;
mod idle;
mod large_bodies;
mod lost_files;
mod ports;
mod request_heads;

// The peering half: peers that a test speaks for, and a cluster that they must not disturb.
mod fake_acceptor;
mod fake_dialer;
mod guarded;
mod payload;
mod pulse;
mod session;

mod certificates;
mod claims;
mod door;
mod kill_sync;
mod misled;
mod slow_peer;
mod stream;
mod tokens;

use std::path::PathBuf;

use product_tests::binary::{self, Build};
use product_tests::tell;

/// The binary that users get.
fn consul() -> PathBuf {
    binary::path(Build::Plain).unwrap_or_else(|why| panic!("{why}"))
}

/// Tells whoever runs the tests what this machine does not allow.
fn skipped(what: &str) {
    tell(&format!("skipped: {what}"));
}
