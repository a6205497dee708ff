//! Tests of plans and authorization against a real state store.

mod calls;
mod cluster;
mod plans;
mod upstreams;
