//! Tests auto-join and Vault against mocks on loopback. No test may reach a real endpoint.

mod aws;
mod kubernetes;
mod mock;
mod vault;
