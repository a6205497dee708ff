//! The plan and its decisions, from a store that commands made.

mod calls;
mod cluster;
mod plans;
mod upstreams;
