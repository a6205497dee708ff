//! Clusters of several servers and client agents.

mod admission;
mod cache_sizes;
mod changes;
mod client_agents;
mod client_reads;
mod consul;
mod damaged_files;
mod diagnosis;
mod differences;
mod failover;
mod forwarding;
mod gossip;
mod membership;
mod operators;
mod peering;
pub(crate) mod recovery_manual;
mod shared_ports;
mod state_comparison;
mod tls;
