//! Whole agents in one process.

mod farewells;
mod metrics;
mod partitions;
mod peering;
mod reload;
mod rights;
mod shared_answers;
mod silent_clients;
mod tenancy;
mod tokens;
