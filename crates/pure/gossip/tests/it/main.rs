//! Tests of the gossip protocols against recordings, damaged input and a simulated network.

mod detection;
mod dissemination;
mod joining;
mod network;
mod scenario;
mod wire;
