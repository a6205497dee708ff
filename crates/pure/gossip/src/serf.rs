//! Serf, the layer that Consul runs on memberlist.
//!
//! It gives members tags, tells leaving from failing, keeps departed members for a while and
//! reconnects to the failed ones, and carries user events, queries and network coordinates. Three
//! Lamport clocks order intents, events and queries.

pub(crate) mod admission;
pub(crate) mod exchange;
pub(crate) mod interface;
pub(crate) mod keys;
mod lamport;
mod message;
pub(crate) mod pool;
pub(crate) mod queries;
mod roster;
mod tags;
mod vivaldi;
