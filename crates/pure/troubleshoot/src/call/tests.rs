//! Tests of the hops, over plans that the planner builds from a real store.

mod cluster;
mod dials;
mod hops;
mod routes;
