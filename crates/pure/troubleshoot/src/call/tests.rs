//! Tests of the hops, over plans that the planner builds from a real store.

mod cluster;
mod dead_ends;
mod dials;
mod evidence;
mod gateways;
mod hops;
mod ports;
mod routes;
mod sources;
