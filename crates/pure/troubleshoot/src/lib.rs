//! Diagnosis of calls, peerings, proxies and clusters: facts in, findings out.
//!
//! The agent and the servers gather the facts, because that takes queries, sockets and a clock.
//! This crate evaluates them, and describes the cause and the remedy as a [`report::Finding`]. A
//! check that could not be made is [`report::Status::Unknown`], never OK.

mod address;
pub mod authorization;
mod basis;
pub mod call;
pub mod certificates;
pub mod changes;
pub mod clock;
pub mod cluster;
pub mod commands;
pub mod destination;
pub mod doctor;
mod extensions;
pub mod groups;
mod health;
mod links;
pub mod migration;
mod name_list;
pub mod observed;
pub mod pairs;
pub mod peerings;
pub mod ports;
pub mod preview;
pub mod proxies;
pub mod quota;
pub mod removal;
pub mod report;
pub mod terms;
pub mod topology;
pub mod traffic;
pub mod tunnels;
