//! Integration tests that run complete agents in one process.

mod acl;
mod metrics;
mod partitions;
mod peering;
mod reload;
mod shared_results;
mod silent_clients;
mod tenancy;
mod tokens;
mod tombstones;
mod tunnels;
