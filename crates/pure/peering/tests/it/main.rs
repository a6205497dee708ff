//! Integration tests that run links against each other, scripted peers, and recordings of Consul
//! servers.

mod catalog;
mod delta_exports;
mod ending;
mod flow;
mod inquiries;
mod lists;
mod named_ports;
mod namespaces;
mod odd_members;
mod oversized;
mod proofs;
mod random;
mod regressions;
mod removals;
mod rules;
mod scripted;
mod simulation;
mod store;
mod store_pair;
mod sync;
mod terms;
mod transcript;
mod tunnels;
