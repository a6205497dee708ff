//! Tests of links against each other, against scripted peers, and against recordings of Consul
//! servers.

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
mod shop;
mod sync;
mod transcript;
mod world;
