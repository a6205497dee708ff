//! Tests of the migration from Consul and back, and of Consul's agents on Proconsul's servers.
mod fleet;

mod aliases;
mod auto_config;
mod check;
mod client_swap;
mod consul_agent_mesh;
mod cutover;
mod export;
mod foreign_keys;
mod quarantine;
mod rpc;
mod settings;
mod standby;
