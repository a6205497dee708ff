//! Packet-level DNS tests against a real state store.

mod addresses;
mod authority;
mod fixture;
mod forms;
mod golden;
mod messages;
mod named_ports;
mod node_ids;
mod packets;
mod queries;
mod recursion;
mod reply;
mod sameness_groups;
mod sampling;
mod services;
mod size;
mod tenancy;
