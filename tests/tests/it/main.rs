//! End-to-end tests that run the real binary and observe it from outside.

mod acl_policies;
mod calls;
mod cluster;
mod command_decoys;
mod containment;
mod daemon;
mod differences;
mod dig;
mod dns_metrics;
mod doctor;
mod exec;
mod hardening;
mod https;
mod import_quota;
mod interop;
mod locks;
mod logins;
mod oversized_export;
mod packaging;
mod partition_shares;
mod profiles;
mod regexps;
mod released;
mod released_programs;
mod restrictions;
mod secrets;
mod setup;
mod skipped_entry;
mod snapshots;
mod storm;
mod surface;
mod terms;
mod upgrade;
mod walkthrough;
mod write_cost;

use std::path::PathBuf;

use product_tests::binary::{self, Build};
use product_tests::peers;

/// Returns the path of the binary under test, built with default features.
fn consul_binary() -> PathBuf {
    binary::path(Build::Plain).unwrap_or_else(|error| panic!("{error}"))
}
