//! Tests of bad input and faults against the running binary. tests/inventory/fault.md lists
//! each test with the defense it covers.
//!
//! The HTTP, DNS and startup tests use the fixture in the `subject` module, and the peering tests
//! use the fixture in `guarded`. Each fixture records the server's state before the test.
//! Afterwards, it asserts that the state is unchanged and that memory usage stayed bounded.

mod memory;
mod sockets;
mod startup_errors;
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

// Fixtures for the peering tests: mock peers and the cluster under test.
mod canary;
mod fake_acceptor;
mod fake_dialer;
mod guarded;
mod oversized;
mod payload;
mod session;

mod admission;
mod certificates;
mod claims;
mod inquiries;
mod kill_sync;
mod misled;
mod slow_peer;
mod stream;
mod tokens;

use std::path::PathBuf;

use product_tests::binary::{self, Build};

/// Returns the path of the binary under test, built with default features.
fn consul_binary() -> PathBuf {
    binary::path(Build::Plain).unwrap_or_else(|error| panic!("{error}"))
}
