//! Tests of links against each other, against scripted peers, and against recordings of Consul
//! servers.

mod catalog;
mod ending;
mod flow;
mod leftovers;
mod lists;
mod namespaces;
mod oversized;
mod proofs;
mod random;
mod rules;
mod scripted;
mod simulation;
mod sync;
mod transcript;
